//! The Services screen: the services of the catalog, the instances of the selected one, and all checks.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::health::Health;

use super::kind::{SERVICES, needs_instances};
use super::layout;
use crate::messages::KindId;
use crate::messages::{PollError, Source};
use crate::model::Model;
use crate::model::kind::groups;
use crate::model::pane_layout::Layout;
use crate::model::scene::Scene;
use crate::panes::{filter_line, list, placeholder};
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::instances;
use crate::subjects::instances::kind::INSTANCES;
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece, row};

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let height = layout::checks_height(scene.model).min(area.height);
    checks(scene, Rect { y: area.bottom() - height, height, ..area }, buf);
    let area = Rect { height: area.height - height, ..area };
    if area.height == 0 {
        return;
    }
    let rest = filter_and_summary(scene, area, buf);
    if scene.model.layout() == Layout::Wide {
        let width = layout::services_width(area.width, scene.model.cluster.services.name_width);
        list(scene, Rect { width, ..rest }, buf);
        instances::view::draw(scene, Rect { x: rest.x + width, width: rest.width - width, ..rest }, buf);
    } else {
        let height = layout::stacked_height(scene.model).min(rest.height);
        list(scene, Rect { height, ..rest }, buf);
        instances::view::draw(scene, Rect { y: rest.y + height, height: rest.height - height, ..rest }, buf);
    }
}

/// Draws the filter line, and returns the remaining area.
fn filter_and_summary(scene: Scene<'_>, area: Rect, buf: &mut Buffer) -> Rect {
    let model = scene.model;
    let kind = if model.focused() == &INSTANCES { &INSTANCES } else { &SERVICES };
    filter_line::draw(scene, row(area, 0), buf, kind, &summary(scene, area.width));
    Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area }
}

/// The summary beside the filter: a warning about outdated data, and the check counts. The counts are left out if both
/// do not fit.
fn summary(scene: Scene<'_>, width: u16) -> Vec<Piece<'static>> {
    let mut pieces = outdated(scene);
    let counts = counts(scene);
    let columns = |pieces: &[Piece<'_>]| pieces.iter().map(|(text, _)| text_width::of(text)).sum::<usize>();
    if pieces.is_empty() || columns(&pieces) + columns(&counts) + 5 <= usize::from(width) {
        pieces.extend(counts);
    }
    pieces
}

/// `▲ instances, checks outdated: no answer`: data that the connected agent no longer provides. While it is
/// disconnected, the banner says so for all data.
fn outdated(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    let drawn = [
        (Source::Services, t!("services"), model.cluster.services.known),
        (Source::AllInstances, t!("counts"), model.cluster.services.known),
        (Source::Instances, t!("instances"), model.cluster.instances.known),
        (Source::Checks, t!("checks"), model.cluster.checks.known),
    ];
    let refusal = |source: &Source| model.cluster.poll_errors.get(source);
    let words: Vec<&str> =
        drawn.iter().filter(|(source, _, known)| *known && refusal(source).is_some()).map(|it| it.1).collect();
    let text = if model.cluster.is_stale() && model.cluster.services.known {
        t!("{data} outdated: {why}", data = t!("services"), why = t!("the agent has no leader"))
    } else if model.cluster.is_live() && !words.is_empty() {
        let is_forbidden = drawn.iter().any(|(source, ..)| refusal(source) == Some(&PollError::Forbidden));
        let why = if is_forbidden { "403" } else { t!("no answer") };
        t!("{data} outdated: {why}", data = words.join(", "), why)
    } else {
        return Vec::new();
    };
    vec![piece(format!("{} {text}   ", theme.glyph(Mark::Warning)), theme.mark(Mark::Warning))]
}

/// The counts of checks by status, such as `checks  12 passing  1 warning  2 critical`.
fn counts(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let model = scene.model;
    let theme = scene.theme;
    if !model.cluster.checks.known {
        return Vec::new();
    }
    let mut pieces = vec![piece(t!("checks"), theme.part(Part::Faint))];
    if model.cluster.is_catalog_frozen() {
        pieces.push(piece(format!("  {}", t!("unknown without a leader")), theme.mark(Mark::Warning)));
        return pieces;
    }
    if model.cluster.sees_no_checks() {
        pieces.push(piece("  ?", theme.part(Part::Text)));
        return pieces;
    }
    for health in counted_healths(model) {
        let count = model.cluster.checks.count(health);
        let style = if count > 0 { theme.mark(wording::health_mark(health)) } else { theme.part(Part::Faint) };
        pieces.push(piece("  ", theme.part(Part::Text)));
        pieces.push(piece(format!("{count} {}", health.word()), style));
    }
    pieces
}

/// The statuses whose checks are counted in titles: the usual three, and the others only if a check has one.
fn counted_healths(model: &Model) -> impl Iterator<Item = Health> {
    let other = (model.cluster.checks.count(Health::Other) > 0).then_some(Health::Other);
    [Health::Passing, Health::Warning, Health::Critical].into_iter().chain(other)
}

fn list(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let services = &model.cluster.services;
    let focused = scene.focused(&SERVICES);
    let is_hidden = model.cluster.sees_no_services();
    let count = if is_hidden {
        "?".to_owned()
    } else if services.shown() == services.count() {
        services.count().to_string()
    } else {
        t!("{shown} of {count}", shown = services.shown(), count = services.count())
    };
    let count = if services.known { format!(" {count}") } else { String::new() };
    let mut title = vec![piece(t!("Services"), theme.part(Part::Strong)), piece(count, theme.part(Part::Text))];
    title.extend(list::order(scene, &SERVICES));
    let hint = if focused { list::hint(scene, &SERVICES, t!("enter instances  / filter  s sort")) } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if groups::line_count(model, &SERVICES) == 0 {
        let is_filtered = services.table.settings.filter.is_active();
        let lacks_instances = needs_instances(model) && !model.cluster.resources.is_known(KindId::AllInstances);
        let text = if lacks_instances {
            placeholder::reason(scene, Source::List(KindId::AllInstances), false, is_filtered, "")
        } else if is_hidden && services.known {
            t!("none that your token may read").to_owned()
        } else {
            placeholder::reason(scene, Source::Services, services.known, is_filtered, t!("no services"))
        };
        return placeholder::draw(scene, inner, &text, buf);
    }
    list::draw(scene, &SERVICES, inner, buf);
}

pub(crate) fn checks(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let focused = scene.focused(&CHECKS);
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let mut title = vec![piece(t!("Checks"), theme.part(Part::Strong))];
    title.extend(list::order(scene, &CHECKS));
    let rows = model.cluster.checks.rows();
    let is_hidden = model.cluster.sees_no_checks();
    // An active filter takes the room of the counts.
    let is_filtered = model.cluster.checks.table.settings.filter.is_active();
    if is_hidden || model.cluster.is_catalog_frozen() {
        title.push(piece("  ?", text));
    } else if model.cluster.checks.known && !is_filtered {
        for health in counted_healths(model) {
            let count = model.cluster.checks.count(health);
            let style = if count > 0 { theme.mark(wording::health_mark(health)) } else { faint };
            title.push(piece("  ", text));
            title.push(piece(format!("{count} {}", health.word()), style));
        }
    }
    let inner = Panel { title, note: Vec::new(), hint: "", focused }.draw(theme, area, buf);
    if rows.is_empty() {
        let words = if is_hidden {
            t!("none that your token may read").to_owned()
        } else if model.cluster.checks.known {
            t!("no checks").to_owned()
        } else {
            placeholder::waiting(scene)
        };
        return placeholder::draw(scene, inner, &words, buf);
    }
    list::draw(scene, &CHECKS, inner, buf);
}

/// Draws the services on the whole body.
pub(super) fn services_alone(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let rest = filter_and_summary(scene, area, buf);
    list(scene, rest, buf);
}

/// Draws the instances on the whole body.
pub(crate) fn instances_alone(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let rest = filter_and_summary(scene, area, buf);
    instances::view::draw(scene, rest, buf);
}
