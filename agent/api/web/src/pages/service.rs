//! One service with its instances.

use agent_store::list::{CheckHistory, ListOf, ListPage, check_row, instance_row};
use agent_store::query::{Check, InstanceHealth};
use maud::{Html, html};
use shared_cluster::flapping::is_flapping;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::check::CheckRow;
use shared_lists::rows::instance::InstanceRow;
use shared_lists::value::Now;
use shared_time::WallTime;

use super::services::SHOWN;
use crate::elements::{self, Age, Column, cell, column, first_line, first_tags, health, marked, shown};
use crate::failure::Failure;
use crate::links::ListAddress;
use crate::request::{Drawn, PageRequest, PageResult, Reply, Scene, View};

const COLUMNS: &[Column] = &[
    column("NODE", "node", "name"),
    column("ADDRESS", "address", ""),
    column("STATUS", "status", "tight"),
    column("CHECK", "", "wide"),
    column("SINCE", "", "number tight rank-3"),
];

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
    View::new(move |scene| Drawn { content: draw(scene, &name, &address, &page), title: name }).reply()
}

/// The ID of the element that has a service instance on the page of its node.
pub(super) fn anchor(id: &str) -> String {
    shared_go::url::query(&format!("service-{id}"))
}

fn draw(scene: &Scene<'_>, name: &str, address: &ListAddress, page: &ListPage) -> Html {
    let rows = page.rows.instances();
    html! {
        div .title { h1 { (shown(name)) } (health(page.counts)) }
        (elements::filter(scene, SHOWN, address, page, &elements::FilterHelp { example: "status=critical meta.rack=3", fields: InstanceRow::fields() }))
        (elements::table(COLUMNS, address, "status", rows.iter().map(|row| instance(scene, row, &page.histories))))
        @if rows.is_empty() { p .empty { (t!("no instance matches")) } }
        (elements::pager(address, page.matched))
    }
}

fn instance(scene: &Scene<'_>, instance: &InstanceHealth, histories: &[CheckHistory]) -> Html {
    let row = instance_row(&instance.node, &instance.service, instance);
    let link = format!("{}#{}", scene.links.node(row.node), anchor(row.id));
    let deciding = row.deciding_check();
    let stored = deciding.and_then(|it| instance.checks.iter().find(|check| check.fields.id == it.id));
    let history = stored.and_then(|check| history(histories, check));
    let mark = deciding.as_ref().map_or(Mark::Good, check_mark);
    html! {
        tr data-key={ (row.node) "/" (row.id) } {
            th .name scope="row" { a href=(link) { (cell(InstanceRow::NODE.of(&row))) } }
            td { (cell(InstanceRow::ADDRESS.of(&row))) }
            td .tight { (marked(mark, &cell(InstanceRow::STATUS.of(&row)))) }
            td .wide {
                @if deciding.is_some() {
                    (first_line(&InstanceRow::OUTPUT.of(&row).text(Now::default()))) " "
                    span .faint { (cell(InstanceRow::CHECK.of(&row))) }
                    (flapping(scene, history))
                }
                div .identity { (cell(InstanceRow::ID.of(&row))) " " (first_tags(row.tags)) }
            }
            td .number .tight .rank-3 { (since(scene, history)) }
        }
    }
}

pub(super) fn check_status(check: &Check) -> Html {
    let row = check_row(check);
    marked(check_mark(&row), &cell(CheckRow::STATUS.of(&row)))
}

fn check_mark(check: &CheckRow<'_>) -> Mark {
    wording::check_mark(check.id, check.health())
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
