//! One node: its membership, services, checks with their output, and metadata.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_backend::calls::session::NodeSessions;
use agent_store::command::{CheckFields, CheckStatus};
use agent_store::query::{Check, NodeHealth, Service, Session};
use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::mark::Mark;
use shared_cluster::member;
use shared_go::addr::host_optional_port;
use shared_i18n::t;
use shared_text::format;

use super::node_record::{Node, program, status};
use super::service::{anchor, check_status, flapping, history, since};
use super::{lock, node_changes};
use crate::elements::{self, Age, first_line, marked, shown, text};
use crate::links::query;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The most sessions listed on the page of a node.
const SESSIONS_MAX: usize = 20;

pub(super) async fn page(request: &PageRequest, node: Node) -> PageResult {
    // If the state cannot be read, show the node without sessions: its gossip membership is still known.
    let sessions = request.reader.read(NodeSessions { node: node.name.clone() }).await.unwrap_or_default();
    View::new(move |scene| Drawn { content: draw(scene, &node, &sessions), title: node.name }).reply()
}

fn draw(scene: &Scene<'_>, node: &Node, sessions: &[Arc<Session>]) -> Html {
    html! {
        div .title {
            h1 { (shown(&node.name)) }
            (status(scene, &node.name, node.member.as_ref().map(|member| member.status)))
            @if let Some((_, at)) = &node.report { span .faint { (t!("for")) " " (Age { since: *at, now: scene.cluster.now }) } }
            (actions(scene, node))
        }
        @if let Some(explanation) = explanation(node) { p { (text(&explanation)) } }
        @if let Some(line) = node.maintenance_line(None) { p { (line) } }
        @for (check, is_on) in node.unsynced_maintenance() { (unsynced_maintenance(scene, node, check, is_on)) }
        (facts(node))
        @if let Some(record) = &node.record {
            section .panel aria-labelledby="checks" {
                header { h2 #checks { (t!("Checks of the node")) } }
                @let own = || record.checks.iter().filter(|check| check.fields.service_id.is_empty());
                @for check in own() { (check_panel(scene, node, check)) }
                @if own().next().is_none() { p .empty { (t!("no checks")) } }
            }
            section .panel aria-labelledby="services" {
                header { h2 #services { (t!("Services")) } }
                @for service in worst_first(record) { (service_panel(scene, node, record, service)) }
                @if record.services.is_empty() { (elements::empty(scene, &[Resource::Service], 0, t!("no services"))) }
            }
        }
        @if !sessions.is_empty() { (session_panel(scene, node, sessions)) }
    }
}

/// Says that maintenance mode has begun or ended at the agent but not in the catalog, with a link to its dialog.
fn unsynced_maintenance(scene: &Scene<'_>, node: &Node, check: &CheckFields, is_on: bool) -> Html {
    let what = if check.service_id.is_empty() { &node.name } else { &check.service_id };
    let warning = if is_on {
        t!("The catalog does not have the maintenance of {what} yet: DNS and health queries still return it.", what)
    } else {
        t!("The catalog still has the ended maintenance of {what}: DNS and health queries still exclude it.", what)
    };
    let dialog = scene.links.page(&["nodes", &node.name, "maintenance"]) + &query([("service", &*check.service_id)]);
    html! {
        p {
            (marked(Mark::Warning, &warning)) " " (t!("The agent retries until the servers take the change."))
            @if is_on { " " a href=(dialog) { (t!("End the maintenance")) } }
        }
    }
}

/// The first sessions of the node, with a link to all.
fn session_panel(scene: &Scene<'_>, node: &Node, sessions: &[Arc<Session>]) -> Html {
    let all = scene.links.page(&["sessions"]) + &query([("filter", &*format!("node={}", node.name))]);
    html! {
        section .panel aria-labelledby="sessions" {
            header { h2 #sessions { (t!("Sessions")) } a href=(all) { (format::count(sessions.len() as u64)) } }
            @for session in sessions.iter().take(SESSIONS_MAX) {
                @let id = session.fields.id.to_string();
                div .check data-key=(id) { a href=(scene.links.session(&id)) { (shown(&lock::name(session))) } }
            }
        }
    }
}

fn actions(scene: &Scene<'_>, node: &Node) -> Html {
    html! {
        div .actions {
            @for change in node_changes::CHANGES.iter().filter(|change| change.is_offered(scene.cluster, node)) {
                a href=(scene.links.page(&["nodes", &node.name, change.path])) aria-keyshortcuts=(change.key) { ((change.title)()) }
            }
        }
    }
}

/// Why the member has its status, in the words of the member that reported it.
fn explanation(node: &Node) -> Option<String> {
    let (report, _) = node.report.as_ref()?;
    let provenance = &report.provenance;
    provenance.reason.clone().or_else(|| {
        let by = provenance.suspected_by.first().or(provenance.from.as_ref())?;
        let is_news = node.member.as_ref().is_some_and(|member| !member::is_up(member.status));
        (is_news && *by != node.name).then(|| t!("reported by {by}", by))
    })
}

fn facts(node: &Node) -> Html {
    let record = node.record.as_ref().map(|record| &record.node.fields);
    let member = node.member.as_ref();
    let empty = BTreeMap::new();
    let meta = record.map_or(&empty, |record| &record.meta);
    let id = record.map(|record| record.id.as_str()).or_else(|| member?.tags.get("id").map(String::as_str));
    html! {
        dl .facts {
            @if let Some(address) = record.map(|it| &it.address).or(member.map(|it| &it.address)) { dt { (t!("Address")) } dd { (text(address)) } }
            @if let Some(id) = id.filter(|id| !id.is_empty()) { dt { "ID" } dd .code { (text(id)) } }
            @if let Some(member) = member {
                dt { (t!("Gossip")) }
                dd {
                    (member::kind(member)) ", " (text(&host_optional_port(&member.address, member.port))) ", "
                    (t!("protocol {version}", version = member.protocol)) ", " (t!("incarnation {number}", number = member.incarnation))
                }
                dt { (t!("Version")) } dd { (text(&program(member))) }
            }
            @for (name, value) in meta.iter().filter(|(_, value)| !value.is_empty()) {
                dt { "meta." (text(name)) } dd { (shown(value)) }
            }
        }
    }
}

/// The services, those with the worst checks first.
fn worst_first(record: &NodeHealth) -> Vec<&Arc<Service>> {
    let worst = |service: &Service| checks_of(record, service).map(|check| check.fields.status).max();
    let mut services: Vec<&Arc<Service>> = record.services.iter().collect();
    services.sort_by_cached_key(|service| Reverse(worst(service).unwrap_or(CheckStatus::Passing)));
    services
}

fn checks_of<'a>(record: &'a NodeHealth, service: &'a Service) -> impl Iterator<Item = &'a Arc<Check>> {
    record.checks.iter().filter(move |check| check.fields.service_id.eq_ignore_ascii_case(&service.fields.id))
}

fn service_panel(scene: &Scene<'_>, node: &Node, record: &NodeHealth, service: &Service) -> Html {
    let fields = &service.fields;
    let address = if fields.address.is_empty() { &record.node.fields.address } else { &fields.address };
    html! {
        article .check #(anchor(&fields.id)) {
            a href=(scene.links.service(&fields.name)) { strong { (shown(&fields.name)) } } " "
            (text(&host_optional_port(address, fields.port)))
            @for check in checks_of(record, service) { (check_panel(scene, node, check)) }
            div .identity {
                @if fields.id != fields.name { (shown(&fields.id)) " " }
                @for tag in &fields.tags { span .tag { (shown(tag)) } " " }
                @for (name, value) in &fields.meta { (text(name)) "=" (shown(value)) " " }
            }
        }
    }
}

fn check_panel(scene: &Scene<'_>, node: &Node, check: &Check) -> Html {
    let fields = &check.fields;
    let history = history(&node.histories, check);
    let masked = shared_lists::check_output::masked(&fields.output);
    let line = first_line(&masked);
    // Output that does not fit on one line is folded away, except that of a failing check.
    let is_long = line != masked.trim();
    let is_passing = fields.status == CheckStatus::Passing;
    html! {
        div .check data-key=(fields.id) {
            (check_status(check)) " " (shown(&fields.name)) " "
            @if !fields.kind.is_empty() { span .faint { (text(&fields.kind)) } " " }
            @if history.is_some() { span .faint { (t!("for")) " " (since(scene, history)) } }
            (flapping(scene, history))
            @if !fields.notes.is_empty() { p .faint { (text(&fields.notes)) } }
            @if is_long {
                details open[!is_passing] {
                    summary { span .faint { (t!("output")) } }
                    pre { (output(&masked)) }
                }
            } @else if !line.is_empty() { " " span .faint[is_passing] { (line) } }
        }
    }
}

/// The output with its line breaks.
fn output(output: &str) -> String {
    output.lines().map(text).collect::<Vec<_>>().join("\n")
}
