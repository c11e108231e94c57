//! The instances of one service: address, status and checks of each, and the details of the selected one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::check_output;
use shared_lists::health::is_maintenance;
use shared_lists::shown;
use shared_text::format;

use super::detail;
use super::kind::INSTANCES;
use crate::keymap::TABLE;
use crate::messages::Source;
use crate::messages::instance::{Instance, InstanceCheck};
use crate::model::kind::groups;
use crate::model::scene::Scene;
use crate::panes::{list, placeholder};
use crate::subjects::checks::detail::policy;
use crate::subjects::services::layout;
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{line, piece, row};

const LABEL_WIDTH: usize = 8;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let instances = &model.cluster.instances;
    let focused = scene.focused(&INSTANCES);
    // A service in the catalog has at least one instance, so an empty list means that ACLs hide them.
    let is_listed = model.cluster.services.find(&instances.service).is_some();
    let is_hidden = instances.count() == 0 && is_listed && model.cluster.may_hide_catalog();
    let mut title = vec![piece(t!("Instances"), theme.part(Part::Strong))];
    if !instances.service.is_empty() {
        let count = match (instances.known, instances.shown() == instances.count()) {
            (false, _) => String::new(),
            _ if is_hidden => "  ?".to_owned(),
            (true, true) => format!("  {}", instances.count()),
            (true, false) => {
                format!("  {}", t!("{shown} of {count}", shown = instances.shown(), count = instances.count()))
            }
        };
        title.push(piece(t!(" of "), theme.part(Part::Text)));
        title.push(piece(shown::name(&instances.service), theme.part(Part::Strong)));
        title.push(piece(count, theme.part(Part::Text)));
        title.extend(list::order(scene, &INSTANCES));
    }
    let offers_maintenance = TABLE.iter().any(|key| key.keys == "M" && key.is_offered(model));
    let hint = if !focused {
        "tab"
    } else if offers_maintenance {
        t!("enter detail  M maintenance")
    } else {
        t!("enter detail")
    };
    let hint = list::hint(scene, &INSTANCES, hint);
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if instances.shown() == 0 {
        let text = if instances.service.is_empty() {
            t!("no service is selected").to_owned()
        } else if model.playhead.is_some() && !instances.known {
            t!("not observed at that time").to_owned()
        } else if is_hidden && instances.known {
            t!("none that your token may read").to_owned()
        } else {
            let is_filtered = instances.table.settings.filter.is_active() && instances.count() > 0;
            let none = if model.cluster.services.known && !is_listed {
                t!("the service was removed from the catalog")
            } else {
                t!("the service has no instances")
            };
            placeholder::reason(scene, Source::Instances, instances.known, is_filtered, none)
        };
        return placeholder::draw(scene, inner, &text, buf);
    }
    if groups::shown(model, &INSTANCES).is_some() {
        return list::draw(scene, &INSTANCES, inner, buf);
    }
    let lines = layout::instance_lines(model, area.height);
    // The details follow a short list after a blank line.
    let needed = u16::try_from(instances.shown() + 2).unwrap_or(u16::MAX);
    let body = Rect { height: inner.height.saturating_sub(lines).min(needed), ..inner };
    list::draw(scene, &INSTANCES, body, buf);
    if lines > 0
        && let Some(instance) = instances.selected()
    {
        selected_instance(scene, instance, Rect { y: body.bottom(), height: inner.height - body.height, ..inner }, buf);
    }
}

/// The worst check of the selected instance: its output, its policy, and when it deregisters the service.
fn selected_instance(scene: Scene<'_>, instance: &Instance, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let Some(check) = instance.deciding_check() else {
        let text = t!("none: the instance counts as passing");
        return put_line(scene, t!("checks"), text, theme.part(Part::Text), row(area, 1), buf);
    };
    let all = instance.checks.len();
    let more = if all > 1 { t!(", the worst of {all} checks", all) } else { String::new() };
    let title = format!("{}{}{more}", check.name, if check.is_node_check { t!(" (node check)") } else { "" });
    let text = theme.part(Part::Text);
    let flaps = scene
        .model
        .cluster
        .checks
        .find(&instance.node, &check.id)
        .and_then(|check| check.flaps(scene.model.cluster.now));
    let flaps = flaps.map_or(String::new(), |count| t!("   flapped {count}x in 10m", count));
    put_line(scene, t!("check"), &format!("{title}{flaps}"), text, row(area, 0), buf);
    let (label, output) = labelled_output(check);
    let spare = usize::from(area.height.saturating_sub(3));
    let mut lines: Vec<String> = output
        .lines()
        .filter(|line| !line.trim().is_empty())
        .take(spare)
        .map(|line| format::clean(line).into_owned())
        .collect();
    if spare > 1 {
        let width = usize::from(area.width).saturating_sub(LABEL_WIDTH + 2);
        lines = lines.iter().flat_map(|line| text_width::wrap(line, width)).take(spare).collect();
    } else {
        lines = lines.iter().map(|line| check_output::reason(line)).collect();
    }
    let mut at = 1;
    for line in &lines {
        put_line(scene, if at == 1 { label } else { "" }, line, text, row(area, at), buf);
        at += 1;
    }
    put_line(scene, t!("config"), &policy(scene.model, &instance.node, check), text, row(area, at), buf);
    if let Some(time_left) = detail::deregistration(scene.model, instance) {
        put_line(scene, t!("removal"), &time_left, theme.mark(Mark::Warning), row(area, at + 1), buf);
    }
}

/// The output of a check, or the reason of a maintenance.
fn labelled_output(check: &InstanceCheck) -> (&'static str, &str) {
    match first_line(&check.output) {
        Some(_) => (t!("output"), &check.output),
        None if is_maintenance(&check.id) => (t!("reason"), first_line(&check.notes).unwrap_or(t!("none"))),
        None => (t!("output"), t!("none in the catalog; an agent may delay one by check_update_interval")),
    }
}

fn first_line(text: &str) -> Option<&str> {
    text.lines().find(|line| !line.trim().is_empty())
}

fn put_line(scene: Scene<'_>, label: &str, text: &str, style: Style, area: Rect, buf: &mut Buffer) {
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let pad = " ".repeat(LABEL_WIDTH.saturating_sub(text_width::of(label)).max(1));
    let pieces = [piece(format!("{label}{pad}"), scene.theme.part(Part::Faint)), piece(text, style)];
    line(buf, area, &pieces, scene.ellipsis());
}
