//! The detail popup: all data of the selected row.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::election::{Election, Outcome};
use shared_cluster::mark::Mark;
use shared_cluster::member::status_word;
use shared_cluster::wording::{self, election_text};
use shared_events::{Level, MemberStatus, Pool};
use shared_text::{format, t, translate};

use super::popup::{Popup, WIDTH_MAX};
use super::{Scene, labels};
use crate::connection::RetryJoin;
use crate::job::Details;
use crate::kind::column::Value;
use crate::model::Agent;
use crate::model::panes::Pane;
use crate::msg::Source;
use crate::subjects::events::state::Kind;
use crate::subjects::members::state::Member;
use crate::subjects::{access, instances, members};
use crate::text_width;
use crate::theme::Part;
use crate::widget::piece;

/// The row of an election is logged at most this long before or after it, by the clock of another server.
const ELECTION_ROW_US: u64 = 2_000_000;
const LABEL_WIDTH: usize = 14;
/// Checks of a member that are listed, the worst first.
const CHECKS_MAX: usize = 100;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let (title, mut details) = details(scene);
    if let Some((_, found)) = &scene.model.lookup {
        let found = found.clone().unwrap_or_else(|| vec![detail("", t!("reading more ..."))]);
        // Before the tags of a member, which are many.
        let at = details.iter().position(|(label, value)| label.is_empty() && value.is_empty());
        let at = at.filter(|_| scene.model.pane() == Pane::Members).unwrap_or(details.len());
        details.splice(at..at, std::iter::once(detail("", "")).chain(found));
    }
    let theme = scene.theme;
    let columns = usize::from(area.width.min(WIDTH_MAX)).saturating_sub(LABEL_WIDTH + 6);
    let mut lines = Vec::new();
    for (label, value) in details {
        let value = format::clean(&value).into_owned();
        for (at, part) in text_width::wrap(&value, columns).into_iter().enumerate() {
            let label = if at == 0 { label.as_str() } else { "" };
            let label = text_width::fit(label, LABEL_WIDTH - 1, scene.ellipsis()).into_owned();
            let pad = " ".repeat(LABEL_WIDTH.saturating_sub(text_width::of(&label)));
            lines.push(vec![
                piece(format!("{label}{pad}"), theme.part(Part::Faint)),
                piece(part, theme.part(Part::Text)),
            ]);
        }
    }
    Popup::text(vec![piece(title, theme.part(Part::Strong))], &lines).draw(scene, area, buf);
}

fn details(scene: Scene<'_>) -> (String, Details) {
    let model = scene.model;
    match model.pane() {
        Pane::Servers | Pane::Replication => server(scene),
        Pane::Members => model.members.selected().map_or_else(no_row, |member| member_details(scene, member)),
        Pane::Suspicions | Pane::RoundTrips => {
            let selected = model.network.list.selected_index().and_then(|at| model.network.nodes.get(at));
            let member = selected.and_then(|node| model.members.find(Pool::Lan, node));
            member.map_or_else(no_row, |member| member_details(scene, member))
        }
        Pane::Findings => crate::subjects::doctor::view::details(scene).unwrap_or_else(no_row),
        Pane::Attention => problem(scene),
        Pane::Checks => check(scene),
        Pane::Elections => model.raft.elections.selected().map_or_else(no_row, |it| election(scene, it)),
        Pane::Services | Pane::Instances => instances::view::details(scene).unwrap_or_else(no_row),
        Pane::Events | Pane::RecentEvents => entry(scene),
        // Their details are a folder or a value, which the screen shows.
        Pane::Keys | Pane::Value | Pane::Versions | Pane::Backup | Pane::Diff | Pane::Compare | Pane::Metrics => {
            no_row()
        }
        Pane::Sessions | Pane::Tokens | Pane::Policies | Pane::AuthMethods => {
            access::view::details(scene).unwrap_or_else(no_row)
        }
    }
}

fn no_row() -> (String, Details) {
    (t!("Detail").into(), vec![(String::new(), t!("this row no longer exists").into())])
}

fn detail(label: &str, value: impl Into<String>) -> (String, String) {
    (label.to_owned(), value.into())
}

fn server(scene: Scene<'_>) -> (String, Details) {
    let model = scene.model;
    let Some(row) = model.raft.table.selected().and_then(|at| model.servers.get(at)) else { return no_row() };
    let progress = &row.progress;
    let mut details = vec![
        detail("Raft ID", row.id.clone()),
        detail(t!("address"), row.address.clone()),
        detail(t!("role"), wording::role_word(row)),
        detail(t!("known from"), wording::evidence(row, model.agent_node(), model.now)),
        detail(t!("vote"), wording::vote_word(row.vote)),
        detail(t!("term"), wording::number(progress.term)),
        detail(t!("last log"), wording::number(progress.last_log)),
        detail(t!("match index"), wording::number(progress.matched)),
        detail(t!("commit"), wording::number(progress.commit)),
        detail(t!("applied"), wording::number(progress.applied)),
        detail(t!("behind"), wording::number(row.behind)),
        detail(t!("contact"), wording::contact(row)),
        detail(t!("stable for"), labels::age(scene, progress.stable_since)),
    ];
    if let Some(member) = model.members.by_id(&row.id) {
        details.push(detail("", ""));
        details.extend(member_details(scene, member).1);
    }
    (t!("Server {name}", name = row.name()), details)
}

fn member_details(scene: Scene<'_>, member: &Member) -> (String, Details) {
    let model = scene.model;
    let state = &member.state;
    let status = status_word(state.status);
    let age = labels::age(scene, member.since);
    let mut details = vec![
        detail(t!("status"), t!("{status} for {age}", status, age)),
        detail(t!("type"), member.kind()),
        detail("agent", member.program().unwrap_or_else(|| "?".to_owned())),
        detail("gossip", shared_go::addr::host_port(&state.address, state.port)),
    ];
    if model.members.late.names.contains(&state.name) {
        details.push(detail("catalog", t!("has not registered with the servers")));
    }
    if let Some(port) = member.tag("port") {
        details.push(detail(t!("Raft and RPC"), format!("{}:{port}", state.address)));
    }
    if let Some(port) = member.tag("wan_join_port") {
        details.push(detail("WAN gossip", format!("{}:{port}", state.address)));
    }
    let is_own = |agent: &&Agent| agent.identity.as_ref().is_some_and(|it| member.id() == Some(&it.node_id));
    if let Some(RetryJoin { lan, wan }) = model.agents.iter().find(is_own).map(|agent| &agent.retry_join) {
        details.extend(lan.iter().map(|entry| detail("retry_join", entry.clone())));
        details.extend(wan.iter().map(|entry| detail("retry_join", format!("{entry} (WAN)"))));
    }
    let other_pool = if state.pool == Pool::Lan { Pool::Wan } else { Pool::Lan };
    if let Some(other) = model.members.of(other_pool).find(|other| other.id().is_some() && other.id() == member.id()) {
        let word = if other_pool == Pool::Wan { t!("in the WAN") } else { t!("in the LAN") };
        details.push(detail(word, format!("{}, {}", other.state.name, status_word(other.state.status))));
    }
    details.push(detail(t!("protocols"), protocols(member)));
    if state.pool == Pool::Lan {
        let words = match members::kind::rtt(model, member) {
            known if known != Value::Unknown => known.text(model).into_owned(),
            _ if model.poll_errors.contains_key(&Source::Coordinates) => {
                t!("? (this agent does not report coordinates)").into()
            }
            _ => t!("measuring").to_owned(),
        };
        details.push(detail(t!("round trip"), words));
    }
    let checks = model.checks.rows().iter().filter(|check| check.node == state.name);
    details.extend(checks.take(CHECKS_MAX).map(|check| {
        let glyph = scene.theme.glyph(wording::check_mark(&check.id, check.health));
        detail(t!("check"), format!("{glyph} {}  {}{}", check.name, check.status, check.words()))
    }));
    if state.incarnation > 0 {
        details.push(detail("incarnation", state.incarnation.to_string()));
    }
    if let Some(suspicion) = member.suspicion.as_ref().filter(|_| state.status == MemberStatus::Suspect) {
        details.push(detail(t!("suspected"), members::kind::describe_suspicion(model, suspicion, translate)));
        if suspicion.by.len() > 1 {
            details.push(detail("", t!("by {names}", names = suspicion.by.join(", "))));
        }
    } else if let Some(note) = &member.note {
        details.push(detail(t!("gossip says"), note.clone()));
    }
    if !member.changes.is_empty() {
        details.push(detail("", ""));
        details.push(detail(t!("history"), ""));
    }
    for turn in member.changes.iter().rev() {
        let at = format::clock_millis(turn.at, model.setup.utc_offset_s);
        let glyph = scene.theme.glyph(turn.mark);
        details.push((at, format!("{glyph} {:9}  {}", turn.word, turn.text).trim_end().to_owned()));
    }
    details.push(detail("", ""));
    details.extend(state.tags.iter().map(|(key, value)| detail(&t!("tag {key}", key), value.clone())));
    (t!("Member {name}", name = state.name), details)
}

/// The protocol versions of gossip and Raft.
fn protocols(member: &Member) -> String {
    let [least, most, current, delegate_least, delegate_most, delegate] = member.state.versions;
    let gossip = match most {
        0 => format!("gossip {}", member.state.protocol),
        _ => t!(
            "gossip {current} of {least} to {most}, serf's {delegate} of {delegate_least} to {delegate_most}",
            current,
            least,
            most,
            delegate,
            delegate_least,
            delegate_most
        ),
    };
    let raft = member.tag("raft_vsn").map_or(String::new(), |version| format!("; Raft {version}"));
    format!("{gossip}{raft}")
}

fn problem(scene: Scene<'_>) -> (String, Details) {
    let model = scene.model;
    let Some(problem) = model.attention.selected() else { return no_row() };
    let mut details = vec![
        detail(t!("problem"), problem.what.clone()),
        detail(t!("subject"), problem.subject.clone()),
        detail("", problem.text.clone()),
        detail(t!("for"), labels::age(scene, problem.since)),
    ];
    if !problem.fix.is_empty() {
        details.push(detail(t!("fix"), problem.fix.clone()));
    }
    let member = problem.member.as_ref().and_then(|name| model.members.find(shared_events::Pool::Lan, name));
    if let Some(member) = member {
        details.push(detail("", ""));
        details.extend(member_details(scene, member).1);
    }
    (t!("Needs attention: {subject}", subject = problem.subject), details)
}

fn check(scene: Scene<'_>) -> (String, Details) {
    let Some(check) = scene.model.checks.selected() else { return no_row() };
    let mut details = vec![
        detail(t!("node"), check.node.clone()),
        detail(t!("check ID"), check.id.clone()),
        detail(t!("name"), check.name.clone()),
    ];
    if !check.service.is_empty() {
        details.push(detail(t!("service"), check.service.clone()));
    }
    details.extend([
        detail(t!("status"), check.status.clone()),
        detail(t!("for"), labels::age(scene, check.since)),
        detail(t!("output"), check.output.clone()),
    ]);
    (t!("Check {name}", name = check.subject()), details)
}

fn election(scene: Scene<'_>, election: &Election) -> (String, Details) {
    let model = scene.model;
    let cause = if election.cause.is_empty() { "?" } else { election.cause.as_str() };
    let mut details = vec![
        detail(t!("candidate"), election.candidate.clone()),
        detail(t!("at"), format::when(election.at, model.now, model.setup.utc_offset_s)),
        detail(t!("cause"), cause),
        detail(t!("tally"), election_text::tally(election.granted_votes(), election.need)),
        detail(t!("result"), wording::outcome_word(election.outcome).0),
        detail(t!("no leader"), wording::gap(election.outage)),
    ];
    for (voter, answer) in &election.votes {
        details.push(detail(t!("vote"), format!("{voter} {}", wording::vote_answer_word(Some(*answer)))));
    }
    if !election.steps.is_empty() {
        details.push(detail("", ""));
    }
    for step in &election.steps {
        let at = format::clock_millis(step.at, model.setup.utc_offset_s);
        details.push((at, format!("{}  {}", step.node, step.text)));
    }
    (t!("Election of term {term}", term = election.term), details)
}

fn entry(scene: Scene<'_>) -> (String, Details) {
    let model = scene.model;
    let Some(entry) = model.event_log.selected() else { return no_row() };
    let is_row_of = |election: &&Election| {
        let mark = if election.outcome == Outcome::Won { Mark::Leader } else { Mark::Candidate };
        let distance_us = election.at.micros_since(entry.at).max(entry.at.micros_since(election.until));
        (entry.kind, entry.mark) == (Kind::Raft, mark) && entry.level >= Level::Info && distance_us < ELECTION_ROW_US
    };
    let elections = model.raft.elections.newest().filter(is_row_of);
    if let Some(found) = elections.min_by_key(|election| election.at.micros().abs_diff(entry.at.micros())) {
        return election(scene, found);
    }
    let mut details = vec![
        detail(t!("time"), entry.at.to_string()),
        detail(t!("from"), &*entry.node),
        detail(t!("kind"), entry.kind.word()),
        detail(t!("level"), format!("{:?}", entry.level).to_lowercase()),
    ];
    if entry.times > 1 {
        details.push(detail(t!("repeated"), t!("{times} times", times = entry.times)));
    }
    details.push(detail("", ""));
    details.push(detail(t!("text"), &*entry.text));
    (t!("Event").into(), details)
}
