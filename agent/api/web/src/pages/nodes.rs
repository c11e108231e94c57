//! The list of nodes, with the failed and left ones.

use std::collections::HashMap;
use std::sync::Arc;

use agent_store::list::{ListOf, ListPage, ListQuery, ListedMember, ListedNode};
use agent_store::query::Check;
use agent_stream::snapshot::Key;
use axum::http::StatusCode;
use maud::{Html, html};
use shared_acl::Resource;
use shared_cluster::mark::Mark;
use shared_cluster::{member, wording};
use shared_events::{Body, MemberState, MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::health::maintenance_id;
use shared_lists::rows::node::NodeRow;
use shared_text::format;
use shared_time::WallTime;

use super::node_record::{maintenance, program, server};
use crate::cluster::Cluster;
use crate::elements::{self, Age, Column, cell, column, health, marked};
use crate::links::ListAddress;
use crate::lists::list_of_no_state;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

const COLUMNS: &[Column] = &[
    column("NODE", "node", "name"),
    column("STATUS", "status", "tight"),
    column("TYPE", "type", "tight rank-1"),
    column("ADDRESS", "address", "tight rank-1"),
    column("SERVICES", "services", "number tight rank-2"),
    column("CHECKS", "checks", "tight"),
    column("AGENT", "agent", "tight rank-2"),
    column("SINCE", "", "number tight rank-2"),
];

pub(crate) async fn page(request: PageRequest) -> PageResult {
    let address = request.list_address(&[]);
    let cluster = &request.cluster;
    let is_special = |it: &MemberState| it.status != MemberStatus::Alive || member::is_server(it);
    let listed = request.reader.list(with_members(cluster, is_special), &address).await;
    let is_of_gossip = listed.as_ref().is_err_and(|failure| failure.status() == StatusCode::SERVICE_UNAVAILABLE);
    let page = if is_of_gossip { list_of_no_state(with_members(cluster, |_| true), &address) } else { listed? };
    let since = changed_at(&request, page.rows.nodes());
    let drained = maintenance_checks(&request, page.rows.nodes()).await;
    View::new(move |scene| Drawn {
        title: t!("Nodes").to_owned(),
        content: draw(scene, &address, &page, &since, &drained, is_of_gossip),
    })
    .reply()
}

/// Returns the query for the list of nodes, with what only gossip knows: the selected members, and the members whose
/// program is not the most common one.
fn with_members(cluster: &Cluster, is_selected: fn(&MemberState) -> bool) -> ListOf {
    let members = &cluster.members;
    let programs: Vec<String> = members.iter().map(program).collect();
    let mut counts: HashMap<&str, usize> = HashMap::new();
    programs.iter().for_each(|program| *counts.entry(program).or_default() += 1);
    let common =
        counts.into_iter().max_by_key(|(program, count)| (*count, *program)).map_or("", |(program, _)| program);
    let listed = members.iter().zip(&programs).filter(|(it, program)| is_selected(it) || *program != common);
    let listed = listed.map(|(it, program)| ListedMember {
        name: it.name.clone(),
        address: it.address.clone(),
        status: it.status,
        is_server: member::is_server(it),
        build: program.clone(),
        role: server(cluster, &it.name).map(|server| wording::role_word(server).to_owned()),
    });
    ListOf::Nodes { members: listed.collect(), build: common.to_owned() }
}

/// Reads the checks of maintenance mode, by node. A node whose check could not be read is shown with a critical check
/// instead.
async fn maintenance_checks(request: &PageRequest, rows: &[ListedNode]) -> HashMap<String, Arc<Check>> {
    if rows.iter().all(|row| row.checks.critical == 0) {
        return HashMap::new();
    }
    let filter = format!("check={}", maintenance_id(None));
    let query = ListQuery { of: ListOf::Problems, filter, order: String::new(), skip: 0, rows_max: u32::MAX };
    let page = request.reader.rows(query).await.unwrap_or_default();
    page.rows.problems().iter().map(|check| (check.node.to_string(), Arc::clone(check))).collect()
}

/// When gossip last reported a change of these members.
fn changed_at(request: &PageRequest, rows: &[ListedNode]) -> HashMap<String, WallTime> {
    let is_shown = |name: &String| rows.iter().any(|row| row.name == *name);
    let events = &request.web.agent.events;
    let reports = events.state(|key| matches!(key, Key::Member(Pool::Lan, name) if is_shown(name)));
    let times = reports.into_iter().filter_map(|event| match event.body {
        Body::Member(report) => Some((report.state().name.clone(), event.time)),
        _ => None,
    });
    times.collect()
}

fn draw(
    scene: &Scene<'_>,
    address: &ListAddress,
    page: &ListPage,
    since: &HashMap<String, WallTime>,
    drained: &HashMap<String, Arc<Check>>,
    is_of_gossip: bool,
) -> Html {
    let rows = page.rows.nodes();
    html! {
        div .title {
            h1 { (t!("Nodes")) }
            @for status in [MemberStatus::Failed, MemberStatus::Suspect, MemberStatus::Leaving, MemberStatus::Left] {
                @let count = scene.cluster.count(status);
                @let word = shared_lists::rows::node::status_word(status);
                @if count > 0 { a href=(elements_query(word)) { (marked(status.into(), &format!("{} {word}", format::count(count as u64)))) } }
            }
            div .actions { a href=(scene.links.page(&["join"])) aria-keyshortcuts="J" { (t!("Join")) } }
        }
        (elements::filter(scene, &[Resource::Node], address, page, &elements::FilterHelp { example: "status!=alive or type=server", fields: NodeRow::fields() }))
        @if is_of_gossip {
            p { (marked(Mark::Unknown, t!("The catalog could not be read, so these are only the members of the gossip pool."))) }
        }
        (elements::table(COLUMNS, address, "status", rows.iter().map(|row| node_row(scene, row, since.get(&row.name), drained.get(&row.name), is_of_gossip))))
        @if rows.is_empty() { (elements::empty(scene, &[Resource::Node], page.total, t!("no nodes"))) }
        (elements::pager(address, page.matched))
    }
}

fn elements_query(status: &str) -> String {
    crate::links::query([("filter", &*format!("status={status}"))])
}

fn node_row(
    scene: &Scene<'_>,
    node: &ListedNode,
    since: Option<&WallTime>,
    drained: Option<&Arc<Check>>,
    is_of_gossip: bool,
) -> Html {
    let server = server(scene.cluster, &node.name);
    let reason = drained.map(|check| &*check.fields.notes);
    let row = NodeRow { role: server.map(wording::role_word), maintenance: reason, ..node.row() };
    let mark = match (node.status, server) {
        (Some(MemberStatus::Alive), Some(server)) => wording::server_mark(server),
        (Some(MemberStatus::Alive), None) if drained.is_some() => Mark::Suspect,
        (status, _) => status.map_or(Mark::Quiet, Mark::from),
    };
    html! {
        tr data-key=(row.name) {
            th .name scope="row" {
                a href=(scene.links.node(row.name)) { (cell(NodeRow::NAME.of(&row))) }
                @if let Some(line) = drained.and_then(|check| maintenance(std::slice::from_ref(check))) { div { (line) } }
            }
            td .tight { (marked(mark, &cell(NodeRow::STATE.of(&row)))) }
            td .tight .rank-1 { (cell(NodeRow::TYPE.of(&row))) }
            td .tight .rank-1 { (cell(NodeRow::ADDRESS.of(&row))) }
            td .number .tight .rank-2 {
                @if is_of_gossip || elements::is_hidden(scene, &[Resource::Service], node.services) { "?" }
                @else { (format::count(node.services.into())) }
            }
            td .tight { (health(node.checks)) }
            td .tight .rank-2 { (cell(NodeRow::PROGRAM.of(&row))) }
            td .number .tight .rank-2 {
                @if let Some(since) = since { (Age { since: *since, now: scene.cluster.now }) } @else { span .faint { "-" } }
            }
        }
    }
}
