//! One service with its instances.

use std::sync::Arc;

use agent_store::list::{CheckHistory, ListOf, ListPage};
use agent_store::query::{Check, InstanceHealth};
use maud::{Html, html};
use shared_cluster::health::{Health, is_flapping, is_maintenance};
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_go::addr::host_optional_port;
use shared_i18n::t;
use shared_time::WallTime;

use super::services::SHOWN;
use crate::elements::{self, Age, Column, column, first_line, health, marked, text};
use crate::failure::Failure;
use crate::links::ListAddress;
use crate::request::{Drawn, PageRequest, PageResult, Reply, Scene, View};

const COLUMNS: &[Column] = &[
    column("NODE", "node", "name"),
    column("ADDRESS", "address", "tight"),
    column("STATUS", "status", "tight"),
    column("CHECK", "", "wide"),
    column("SINCE", "", "number tight rank-3"),
];

/// The most tags shown for each instance. The page of the instance's node shows all of them.
const TAGS_MAX: usize = 20;
/// The period, in microseconds, over which the store counts a check's status changes to detect flapping.
const RECENT_US: u64 = 10 * 60 * 1_000_000;

pub(crate) async fn page(request: PageRequest) -> PageResult {
    let name = request.subject().unwrap_or_default().to_owned();
    // Consul's UI has a URL for each instance, which ends in the node and the instance's ID.
    if let [_, tab, node, id, ..] = &request.tail[..]
        && tab == "instances"
    {
        return Ok(Reply::SeeOther(format!("{}#{}", request.links.node(node), anchor(id))));
    }
    let address = request.list_address(&[]);
    let page = request.reader.list(ListOf::Instances { service: name.clone() }, &address).await?;
    if page.total == 0 {
        let text = request.say(|| t!("No instance of {name} is registered now.", name));
        return Err(Failure::NotFound(text));
    }
    View::new("catalog", move |scene| Drawn { content: draw(scene, &name, &address, &page), title: name }).reply()
}

/// The ID of the element that has a service instance on the page of its node.
pub(super) fn anchor(id: &str) -> String {
    shared_go::url::query(&format!("service-{id}"))
}

fn draw(scene: &Scene<'_>, name: &str, address: &ListAddress, page: &ListPage) -> Html {
    let rows = page.rows.instances();
    html! {
        div .title { h1 { (text(name)) } (health(page.counts)) }
        (elements::filter(scene, SHOWN, address, page, &elements::FilterHelp { example: "status=critical meta.rack=3", fields: "node id address port status check output tag tags meta." }))
        (elements::table(COLUMNS, address, "status", rows.iter().map(|row| instance(scene, row, &page.histories))))
        @if rows.is_empty() { p .empty { (t!("no instance matches")) } }
        (elements::pager(address, page.matched))
    }
}

fn instance(scene: &Scene<'_>, row: &InstanceHealth, histories: &[CheckHistory]) -> Html {
    let node = &row.node.fields;
    let service = &row.service.fields;
    let link = format!("{}#{}", scene.links.node(&node.name), anchor(&service.id));
    let at = if service.address.is_empty() { &node.address } else { &service.address };
    let deciding = deciding_check(&row.checks);
    let history = deciding.and_then(|check| history(histories, check));
    html! {
        tr data-key={ (node.name) "/" (service.id) } {
            th .name scope="row" { a href=(link) { (text(&node.name)) } }
            td .tight { (text(&host_optional_port(at, service.port))) }
            td .tight { (instance_status(&row.checks)) }
            td .wide {
                @if let Some(check) = deciding {
                    (first_line(&wording::check_output::reason(&check.fields.output))) " "
                    span .faint { (text(&check.fields.name)) }
                    (flapping(scene, history))
                }
                div .identity {
                    (text(&service.id))
                    @for tag in service.tags.iter().take(TAGS_MAX) { " " span .tag { (text(tag)) } }
                }
            }
            td .number .tight .rank-3 { (since(scene, history)) }
        }
    }
}

/// The worst check, which determines the status. Maintenance comes first, then checks of the service itself.
pub(super) fn deciding_check(checks: &[Arc<Check>]) -> Option<&Arc<Check>> {
    checks.iter().min_by_key(|check| {
        let fields = &check.fields;
        (Health::parse(fields.status_text()), !is_maintenance(&fields.id), fields.service_id.is_empty())
    })
}

fn instance_status(checks: &[Arc<Check>]) -> Html {
    match deciding_check(checks) {
        _ if checks.iter().any(|check| is_maintenance(&check.fields.id)) => marked(Mark::Suspect, "maint"),
        Some(check) => check_status(check),
        None => marked(Mark::Good, "passing"),
    }
}

pub(super) fn check_status(check: &Check) -> Html {
    let status = check.fields.status_text();
    let word = if is_maintenance(&check.fields.id) { "maint" } else { status };
    marked(wording::check_mark(&check.fields.id, Health::parse(status)), word)
}

pub(super) fn history<'a>(histories: &'a [CheckHistory], check: &Check) -> Option<&'a CheckHistory> {
    histories.iter().find(|history| history.node == check.node && history.check == check.fields.id)
}

/// The age of the current status, if this agent's server saw it begin.
pub(super) fn since(scene: &Scene<'_>, history: Option<&CheckHistory>) -> Html {
    let since = history.map(|history| WallTime::from_micros(history.changed_at));
    html! { @if let Some(since) = since { (Age { since, now: scene.cluster.now }) } @else { span .faint { "-" } } }
}

/// Returns the number of recent status changes, as of now. The state counts only up to its last log entry, which is old
/// in a quiet cluster.
pub(super) fn recent_changes(scene: &Scene<'_>, history: Option<&CheckHistory>) -> usize {
    let age = |history: &CheckHistory| scene.cluster.now.micros_since(WallTime::from_micros(history.changed_at));
    history.filter(|history| age(history) <= RECENT_US).map_or(0, |history| history.recent as usize)
}

/// Draws a warning such as `flapped 4x in 10m` if the check is flapping.
pub(super) fn flapping(scene: &Scene<'_>, history: Option<&CheckHistory>) -> Html {
    let count = recent_changes(scene, history);
    html! { @if is_flapping(count) { " " (marked(Mark::Warning, &t!("flapped {count}x in 10m", count))) } }
}
