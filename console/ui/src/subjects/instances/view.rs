//! The instances of one service: address, status and checks of each, and the details of the selected one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use shared_cluster::health::{Health, SERF_HEALTH, is_maintenance};
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_text::{format, t};

use super::kind::mark;
use super::state::{Instance, InstanceCheck};
use crate::job::Details;
use crate::keymap::TABLE;
use crate::model::panes::{self, Pane};
use crate::msg::Source;
use crate::subjects::checks::check_history::cells;
use crate::subjects::checks::state::CheckDefinition;
use crate::text_width;
use crate::theme::Part;
use crate::view::{Scene, labels, list, placeholder};
use crate::widget::panel::Panel;
use crate::widget::{line, piece, row};

/// Consul: critical services are deregistered by a task that runs twice a minute.
const DEREGISTRATION_PERIOD_S: u64 = 30;
const LABEL_WIDTH: usize = 8;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let instances = &model.instances;
    let focused = scene.focused(Pane::Instances);
    // A service of the catalog has instances.
    let is_listed = model.services.find(&instances.service).is_some();
    let is_hidden = instances.count() == 0 && is_listed && model.may_hide_catalog();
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
        title.push(piece(instances.service.as_str(), theme.part(Part::Strong)));
        title.push(piece(count, theme.part(Part::Text)));
        title.extend(list::order(scene, Pane::Instances));
    }
    let offers_maintenance = TABLE.iter().any(|key| key.keys == "M" && key.is_offered(model));
    let hint = if !focused {
        "tab"
    } else if offers_maintenance {
        t!("enter detail  M maintenance")
    } else {
        t!("enter detail")
    };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if instances.shown() == 0 {
        let text = if instances.service.is_empty() {
            t!("no service is selected").to_owned()
        } else if model.moment.is_some() && !instances.known {
            t!("not observed at that time").to_owned()
        } else if is_hidden && instances.known {
            t!("the token can read none").to_owned()
        } else {
            let is_filtered = instances.table.settings.filter.is_active() && instances.count() > 0;
            let none = if model.services.known && !is_listed {
                t!("the service was removed from the catalog")
            } else {
                t!("the service has no instances")
            };
            placeholder::reason(scene, Source::Instances, instances.known, is_filtered, none)
        };
        return placeholder::draw(scene, inner, &text, buf);
    }
    let lines = panes::instance_lines(area.height);
    // The details follow a short list after a blank line.
    let needed = u16::try_from(instances.shown() + 2).unwrap_or(u16::MAX);
    let body = Rect { height: inner.height.saturating_sub(lines).min(needed), ..inner };
    list::draw(scene, Pane::Instances, body, buf);
    if let Some(instance) = instances.selected().filter(|_| lines > 0) {
        selected_instance(scene, instance, Rect { y: body.bottom(), height: inner.height - body.height, ..inner }, buf);
    }
}

/// `●●▲●▲●▲▲`: the worst status of these checks in each part of the last ten minutes.
fn history_of<'p>(
    scene: Scene<'_>,
    checks: impl Iterator<Item = &'p InstanceCheck>,
    node: &str,
) -> Vec<(&'static str, Style)> {
    let known = &scene.model.checks;
    let theme = scene.theme;
    let histories = checks.filter_map(|check| known.find(node, &check.id)).map(|check| &check.history);
    let one = |cell: Option<Health>| match cell.map(wording::health_mark) {
        Some(mark) => (theme.glyph(mark), theme.mark(mark)),
        // Not observed by this console.
        None => (theme.lines().middle_dot, theme.part(Part::Faint)),
    };
    cells(histories, &known.gaps, scene.model.now).into_iter().map(one).collect()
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
    let flaps = scene.model.checks.find(&instance.node, &check.id).and_then(|check| check.flaps(scene.model.now));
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
    }
    let mut at = 1;
    for line in &lines {
        put_line(scene, if at == 1 { label } else { "" }, line, text, row(area, at), buf);
        at += 1;
    }
    put_line(scene, t!("policy"), &policy(scene, instance, check), text, row(area, at), buf);
    if let Some(time_left) = deregistration(scene, instance) {
        put_line(scene, t!("removal"), &time_left, theme.mark(Mark::Warning), row(area, at + 1), buf);
    }
}

/// The output of a check, or the reason of a maintenance.
fn labelled_output(check: &InstanceCheck) -> (&'static str, &str) {
    match first_line(&check.output) {
        Some(_) => (t!("output"), &check.output),
        None if is_maintenance(&check.id) => (t!("reason"), first_line(&check.notes).unwrap_or(t!("none"))),
        None => (t!("output"), t!("none yet")),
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

/// The check's definition from the catalog, completed by the node's own agent.
fn definition(scene: Scene<'_>, instance: &Instance, check: &InstanceCheck) -> CheckDefinition {
    let definition = check.definition.clone();
    match scene.model.checks.agent_definition(&instance.node, &check.id) {
        Some(from_agent) => definition.or(from_agent),
        None => definition,
    }
}

/// `http, every 10s, timeout 5s, deregisters after 1m critical`, as far as it is known.
fn policy(scene: Scene<'_>, instance: &Instance, check: &InstanceCheck) -> String {
    let CheckDefinition { interval_ms, timeout_ms, ttl_ms, deregister_ms, .. } = definition(scene, instance, check);
    let mut parts = Vec::new();
    // `ttl 20s` already implies the type.
    if !check.kind.is_empty() && ttl_ms.is_none() {
        parts.push(check.kind.clone());
    }
    let span = |ms: u64| shared_go::duration::format(std::time::Duration::from_millis(ms));
    parts.extend(interval_ms.map(|ms| t!("every {span}", span = span(ms))));
    parts.extend(ttl_ms.map(|ms| format!("ttl {}", span(ms))));
    parts.extend(timeout_ms.map(|ms| t!("timeout {span}", span = span(ms))));
    parts.extend(deregister_ms.map(|ms| t!("deregisters after {span} critical", span = span(ms))));
    match check.kind.as_str() {
        _ if is_maintenance(&check.id) => return t!("set by an operator until disabled").to_owned(),
        _ if check.id == SERF_HEALTH => return t!("updated by gossip, no interval").to_owned(),
        "alias" => parts.push(t!("follows another service or node").to_owned()),
        _ if interval_ms.is_none() && ttl_ms.is_none() => {
            parts.push(t!("interval unknown: it is not in the catalog").to_owned())
        }
        _ => {}
    }
    parts.join(", ")
}

/// When the first critical check deregisters the service, if that is known.
fn deregistration(scene: Scene<'_>, instance: &Instance) -> Option<String> {
    let model = scene.model;
    let left = |check: &InstanceCheck| {
        let after_us = definition(scene, instance, check).deregister_ms?.saturating_mul(1_000);
        let known = model.checks.find(&instance.node, &check.id).filter(|it| it.health == Health::Critical)?;
        Some(after_us.saturating_sub(model.now.micros_since(known.since?)))
    };
    let soonest = instance.checks.iter().filter(|check| !check.is_node_check).filter_map(left).min()?;
    let left = format::age_whole(soonest);
    let most = DEREGISTRATION_PERIOD_S;
    Some(t!("deregistered in {left} unless it recovers (+ 0-{most}s)", left, most))
}

/// All details of the selected instance.
pub(crate) fn details(scene: Scene<'_>) -> Option<(String, Details)> {
    let model = scene.model;
    let instance = model.instances.selected()?;
    let detail = |label: &str, value: String| (label.to_owned(), value);
    let mut details = vec![
        detail(t!("service"), model.instances.service.clone()),
        detail("ID", instance.id.clone()),
        detail(t!("node"), format!("{}  {}", instance.node, instance.node_address)),
        detail(t!("address"), if instance.has_registration() { instance.host_port() } else { "?".to_owned() }),
        detail(t!("status"), format!("{} {}", scene.theme.glyph(mark(instance)), instance.status())),
        detail("DNS", instance.in_dns(&model.instances.service)),
    ];
    if !instance.tags.is_empty() {
        details.push(detail(t!("tags"), instance.tags.join("  ")));
    }
    if instance.has_registration() {
        let (passing, warning) = instance.weights;
        details.push(detail(t!("weights"), format!("{passing} passing, {warning} warning")));
    }
    if instance.tag_override {
        details.push(detail(t!("tags"), t!("can be changed in the catalog (EnableTagOverride)").to_owned()));
    }
    details.extend(instance.meta.iter().map(|(key, value)| detail(t!("metadata"), format!("{key}={value}"))));
    details.extend(deregistration(scene, instance).map(|text| detail(t!("removal"), text)));
    for check in &instance.checks {
        details.push(detail("", String::new()));
        details.extend(check_details(scene, instance, check));
    }
    if instance.checks.is_empty() {
        details.push(detail(t!("checks"), t!("none: the instance counts as passing").to_owned()));
    }
    Some((t!("Instance {id} on {node}", id = instance.id, node = instance.node), details))
}

fn check_details(scene: Scene<'_>, instance: &Instance, check: &InstanceCheck) -> Details {
    let model = scene.model;
    let detail = |label: &str, value: String| (label.to_owned(), value);
    let glyph = scene.theme.glyph(wording::health_mark(check.health));
    let of = if check.is_node_check { t!(" (node check)") } else { "" };
    let mut details = vec![detail(t!("check"), format!("{glyph} {}  {}{of}", check.name, check.id))];
    let known = model.checks.find(&instance.node, &check.id);
    let age = labels::age(scene, known.and_then(|check| check.since));
    let cells: String = history_of(scene, std::iter::once(check), &instance.node).into_iter().map(|it| it.0).collect();
    details.push(detail(t!("status"), t!("{status} for {age}   last 10m {cells}", status = check.status, age, cells)));
    details.push(detail(t!("policy"), policy(scene, instance, check)));
    if !check.definition.target.is_empty() {
        details.push(detail(t!("target"), check.definition.target.clone()));
    }
    if !check.notes.is_empty() {
        details.push(detail(t!("notes"), check.notes.clone()));
    }
    let mut lines = check.output.lines();
    match lines.next() {
        Some(first_line) => details.push(detail(t!("output"), first_line.to_owned())),
        // The notes contain the reason, and there is no output.
        None if is_maintenance(&check.id) => {}
        None => details.push(detail(t!("output"), t!("none yet").to_owned())),
    }
    details.extend(lines.map(|line| detail("", line.to_owned())));
    for change in known.into_iter().flat_map(|check| check.history.changes().rev()) {
        let at = format::clock_millis(change.at, model.setup.utc_offset_s);
        details.push((at, format!("{} {}", scene.theme.glyph(wording::health_mark(change.to)), change.to.word())));
    }
    details
}
