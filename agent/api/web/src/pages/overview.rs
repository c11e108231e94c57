//! The overview: servers, what the loss of each does, elections, problems and events. Order, words and arithmetic
//! are those of the console's Overview.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use agent_store::list::{ListOf, ListPage, ListQuery};
use agent_store::query::Check;
use agent_stream::snapshot::Key;
use futures_util::FutureExt;
use futures_util::future::join;
use maud::{Html, html};
use shared_cluster::flapping::is_flapping;
use shared_cluster::impact::{CrashResult, Impact, Lost, impacts};
use shared_cluster::mark::Mark;
use shared_cluster::registration::Unregistered;
use shared_cluster::server::{ServerRole, ServerRow};
use shared_cluster::wording::{consequence, lost, role_word, server_mark, vote_word};
use shared_diagnosis::attention::{Concern, is_calm};
use shared_diagnosis::{AgentFacts, CheckReport, Facts, MemberReport, Survey};
use shared_events::{Body, MemberStatus, Pool};
use shared_i18n::t;
use shared_lists::check_output;
use shared_lists::health::{Health, is_maintenance};
use shared_text::format;
use shared_time::WallTime;

use super::service::{history, recent_changes};
use super::{attention, elections, events};
use crate::elements::{first_line, glyph, marked, member_link, text};
use crate::request::{Drawn, PageRequest, PageResult, Reply, Scene, View};

/// The number of rows in the overview's shorter lists.
const ELECTIONS: usize = 5;
const EVENTS: usize = 15;

pub(crate) async fn page(request: PageRequest) -> PageResult {
    let root = request.links.overview();
    if !request.tail.is_empty() {
        return Ok(Reply::SeeOther(root));
    }
    request.reader.require_servers()?;
    let of = ListOf::Problems;
    let rows = ListQuery { of, filter: String::new(), order: String::new(), skip: 0, rows_max: 200 };
    let (checks, conditions) = join(request.reader.rows(rows), attention::conditions(&request.reader)).await;
    let checks = checks.ok();
    let failing = checks.as_ref().map(|page| page.rows.problems()).unwrap_or_default();
    let services = Some(attention::affected_services(&request.reader, failing).boxed().await);
    let survey = Survey { conditions, services, ..Survey::default() };
    let members = changed_members(&request);
    let unregistered = unregistered(&request).await;
    let lines = events::lines(&request, None, is_important, 0, EVENTS);
    View::new(move |scene| Drawn {
        title: t!("Overview").to_owned(),
        content: draw(scene, checks.as_ref(), &members, &unregistered, survey, &lines),
    })
    .reply()
}

/// Whether an event belongs on the overview. Events of sessions and locks are frequent, so only their losses are shown.
fn is_important(line: &events::Line) -> bool {
    !matches!(line.event.body, Body::Session(_) | Body::Lock(_)) || line.mark == Mark::Warning
}

/// Returns each member that is neither alive nor left, with the time of gossip's last report about it and the name of
/// the member that suspected or reported it.
fn changed_members(request: &PageRequest) -> Vec<(String, WallTime, Option<String>)> {
    let is_concern = |name: &str| {
        request.cluster.member(name).is_some_and(|it| !matches!(it.status, MemberStatus::Alive | MemberStatus::Left))
    };
    if request.cluster.members.iter().all(|member| !is_concern(&member.name)) {
        return Vec::new();
    }
    let names: HashSet<&str> = request
        .cluster
        .members
        .iter()
        .filter(|it| !matches!(it.status, MemberStatus::Alive | MemberStatus::Left))
        .map(|it| it.name.as_str())
        .collect();
    let reports = request
        .web
        .agent
        .events
        .state(|key| matches!(key, Key::Member(Pool::Lan, name) if names.contains(name.as_str())));
    let reports = reports.into_iter().filter_map(|event| request.reader.readable(event));
    let notes = reports.filter_map(|event| match event.body {
        Body::Member(report) => {
            let by =
                report.report().provenance.suspected_by.first().or(report.report().provenance.from.as_ref()).cloned();
            Some((report.state().name.clone(), event.time, by))
        }
        _ => None,
    });
    notes.collect()
}

/// The clients that should have registered with the servers by now.
async fn unregistered(request: &PageRequest) -> Unregistered {
    let of = ListOf::Nodes { members: Vec::new(), build: String::new() };
    let filter = "registered=no type=client".to_owned();
    let rows = ListQuery { of, filter, order: "node".to_owned(), skip: 0, rows_max: 500 };
    let Ok(page) = request.reader.rows(rows).await else { return Unregistered::default() };
    let rows = page.rows.nodes();
    if rows.is_empty() {
        return Unregistered::default();
    }
    let names: HashSet<&str> = rows.iter().map(|row| row.name.as_str()).collect();
    let events = &request.web.agent.events;
    let reports = events.state(|key| matches!(key, Key::Member(Pool::Lan, name) if names.contains(name.as_str())));
    let since: HashMap<&str, WallTime> = reports
        .iter()
        .filter_map(|event| match &event.body {
            Body::Member(report) => Some((report.state().name.as_str(), event.time)),
            _ => None,
        })
        .collect();
    let members = request.cluster.members.iter().map(|member| (member, since.get(member.name.as_str()).copied()));
    let found = Unregistered::among(members, request.cluster.now, |name| names.contains(name));
    // The list was cut to one page, so also count the matching nodes beyond it.
    let more = if found.count == 0 { 0 } else { (page.matched as usize).saturating_sub(rows.len()) };
    Unregistered { count: found.count + more, ..found }
}

fn draw(
    scene: &Scene<'_>,
    checks: Option<&Arc<ListPage>>,
    members: &[(String, WallTime, Option<String>)],
    unregistered: &Unregistered,
    mut survey: Survey,
    lines: &[events::Line],
) -> Html {
    survey.agents.push(own_facts(scene));
    let rows = concerns(scene, checks, members, unregistered, &survey);
    let problems = attention::panel(scene, &rows, survey.conditions.as_ref(), checks.map(Arc::as_ref));
    let is_raft_calm = is_calm(scene.cluster.verdict(), &scene.cluster.raft, &scene.cluster.servers);
    html! {
        h1 .unseen { (t!("Overview")) }
        @if is_raft_calm { (problems) }
        div .panels { (servers(scene)) (impact(scene)) }
        section .panel aria-labelledby="elections" {
            header { h2 #elections { (t!("Elections")) } a href=(scene.links.page(&["elections"])) { (t!("all")) } }
            (elections::timeline(scene))
            (elections::table(scene, ELECTIONS))
        }
        @if !is_raft_calm { (problems) }
        section .panel aria-labelledby="events" {
            header { h2 #events { (t!("Events")) } a href=(scene.links.page(&["events"])) { (t!("all")) } }
            div .scroll { table { tbody { @for line in lines { (events::event_row(scene, line)) } } } }
            @if lines.is_empty() { p .empty { (t!("no events")) } }
        }
    }
}

fn servers(scene: &Scene<'_>) -> Html {
    let rows = &scene.cluster.servers;
    html! {
        section .panel aria-labelledby="servers" {
            header {
                h2 #servers { (t!("Servers")) }
                a href=(scene.links.page(&["join"])) aria-keyshortcuts="J" { (t!("Join")) }
            }
            @if rows.is_empty() { p .empty { (t!("no server is known yet")) } } @else {
                div .scroll { table {
                    thead { tr {
                        th scope="col" { "NODE" } th .rank-2 scope="col" { "ADDRESS" } th .tight scope="col" { "ROLE" }
                        th .tight .rank-1 scope="col" { "VOTE" } th .number .tight .rank-1 scope="col" { "TERM" }
                        th .number .tight .rank-2 scope="col" { "INDEX" } th .number .tight scope="col" { "LAG" }
                        th .number .tight .rank-1 scope="col" { "CONTACT" }
                    } }
                    tbody { @for row in rows { (server_row(scene, row)) } }
                } }
            }
        }
    }
}

fn server_row(scene: &Scene<'_>, row: &ServerRow) -> Html {
    let number = |value: Option<u64>| value.map_or("?".to_owned(), format::count);
    let is_quiet = matches!(row.role, ServerRole::Leader | ServerRole::Unconfirmed) || row.up == Some(false);
    let contact = row.progress.contact_ms.map_or("?".to_owned(), format::millis);
    html! {
        tr data-key=(row.id) {
            th .name scope="row" {
                (member_link(scene, row.name()))
            }
            td .rank-2 { (text(&row.address)) }
            td .tight { (marked(server_mark(row), role_word(row))) }
            td .tight .rank-1 { (vote_word(row.vote)) }
            td .number .tight .rank-1 { (number(row.current(|it| it.term))) }
            td .number .tight .rank-2 { (number(row.current(|it| it.last_log))) }
            td .number .tight { (number(row.behind)) }
            td .number .tight .rank-1 { @if is_quiet { "-" } @else { (contact) } }
        }
    }
}

/// The quorum after a crash of each server.
fn impact(scene: &Scene<'_>) -> Html {
    let rows = impacts(&scene.cluster.servers);
    html! {
        section .panel aria-labelledby="impact" {
            header { h2 #impact { (t!("If this node fails")) } }
            @if rows.is_empty() { p .empty { (t!("the voters are unknown")) } } @else {
                div .scroll { table {
                    thead { tr {
                        th scope="col" { "LOSE" } th .number .tight scope="col" { "LEFT" }
                        th .number .tight scope="col" { "NEED" } th .tight scope="col" { "THEN" }
                    } }
                    tbody { @for row in &rows {
                        @let (mark, words) = forecast(row);
                        @let left = if row.result == CrashResult::Unknown { "?".to_owned() } else { row.left.to_string() };
                        tr {
                            th .name scope="row" { (text(&lost(&row.lost))) @if row.leader { " " (glyph(Mark::Leader)) } }
                            td .number .tight { (left) }
                            td .number .tight { (row.need) }
                            td .tight { (marked(mark, &words)) }
                        }
                    } }
                } }
            }
        }
    }
}

/// Returns the mark and the text for the result of a hypothetical crash. A lost quorum is a warning only if the crash
/// of a single server would cause it.
fn forecast(impact: &Impact) -> (Mark, String) {
    let (mark, words) = consequence(impact);
    match (impact.result, &impact.lost) {
        (CrashResult::NoQuorum, Lost::Server(_)) => (Mark::Warning, t!("would lose quorum").to_owned()),
        (CrashResult::NoQuorum, Lost::Voters(_)) => (Mark::Quiet, t!("would lose quorum").to_owned()),
        (CrashResult::QuorumHolds { .. }, _) => (Mark::Good, words),
        _ => (mark, words),
    }
}

fn concerns(
    scene: &Scene<'_>,
    checks: Option<&Arc<ListPage>>,
    members: &[(String, WallTime, Option<String>)],
    unregistered: &Unregistered,
    survey: &Survey,
) -> Vec<Concern> {
    let cluster = scene.cluster;
    let changes: HashMap<&str, (WallTime, Option<String>)> = members
        .iter()
        .map(|(name, at, by)| (name.as_str(), (*at, by.as_ref().map(|from| t!("by {from}", from)))))
        .collect();
    let members = cluster.members.iter().map(|state| {
        let change = changes.get(state.name.as_str());
        MemberReport { state, since: change.map(|it| it.0), note: change.and_then(|it| it.1.as_deref()) }
    });
    let problems = checks.map(|page| page.rows.problems()).unwrap_or_default();
    let outputs: Vec<String> = problems.iter().map(|check| output_or_reason(check)).collect();
    let checks = problems.iter().zip(&outputs).map(|(check, output)| {
        let history = checks.and_then(|page| history(&page.histories, check));
        CheckReport {
            node: &check.node,
            id: &check.fields.id,
            service: &check.service_name,
            service_id: &check.fields.service_id,
            health: Health::parse(check.fields.status_text()),
            output,
            since: history.map(|history| WallTime::from_micros(history.changed_at)),
            is_dated_by_sight: false,
            has_changed: check.modify_index > check.create_index,
            flaps: Some(recent_changes(scene, history)).filter(|count| is_flapping(*count)),
            member: cluster.member(&check.node).map(|member| member.status),
        }
    });
    let facts = Facts {
        now: cluster.now,
        here: &cluster.node_name,
        verdict: cluster.verdict(),
        raft: &cluster.raft,
        servers: &cluster.servers,
        elections: &cluster.elections,
        members: members.collect(),
        checks: checks.collect(),
        unregistered,
        culprit: None,
        survey,
    };
    shared_diagnosis::attention::concerns(&facts, Vec::new())
}

fn own_facts(scene: &Scene<'_>) -> AgentFacts {
    let cluster = scene.cluster;
    AgentFacts {
        node: cluster.node_name.clone(),
        address: cluster.member(&cluster.node_name).map_or(String::new(), |member| member.address.clone()),
        protection: cluster.protection,
        certificates: cluster.certificates.clone(),
        ..AgentFacts::default()
    }
}

/// Returns a check's output, or its notes for a maintenance check, which has the reason there and no output.
fn output_or_reason(check: &Check) -> String {
    let fields = &check.fields;
    if is_maintenance(&fields.id) {
        first_line(&fields.notes)
    } else {
        first_line(&check_output::masked(&fields.output))
    }
}
