//! Each event of the stream as one line for people. `member_text` and `election_text` have the longer ones.

use shared_events::{
    AgentEvent, Body, CheckEvent, CheckStatus, Level, LockEvent, LogEvent, RaftEvent, RaftPeer, ServiceEvent,
    SessionEnd, SessionEvent, SessionIdentity, UserEvent,
};
use shared_i18n::t;
use shared_lists::check_output;
use shared_lists::health::Health;
use shared_lists::shown;
use shared_text::format;

use crate::mark::Mark;
use crate::wording::{self, election_text, member_text};

/// Mark and text of an event. None for events that only describe a state.
pub fn line(body: &Body) -> Option<(Mark, String)> {
    match body {
        Body::Member(event) => {
            let change = member_text::change(event)?;
            Some((change.mark, member_text::line(event, &change)))
        }
        Body::Raft(event) => raft(event),
        Body::Election(event) => Some(election_text::line(event)),
        Body::Replication(_) => None,
        Body::Service(event) => service(event),
        Body::Check(event) => check(event),
        Body::Session(event) => Some(session(event)),
        Body::Lock(event) => Some(lock(event)),
        Body::User(event) => Some((Mark::Good, user(event))),
        Body::Agent(event) => agent(event),
        Body::Log(LogEvent::Line { level, logger, message }) => {
            let text = match logger.as_str() {
                "agent" => message.clone(),
                _ => format!("{}: {message}", logger.strip_prefix("agent.").unwrap_or(logger)),
            };
            Some((level_mark(*level), text))
        }
    }
}

pub fn level_mark(level: Level) -> Mark {
    match level {
        Level::Error => Mark::Failed,
        Level::Warn => Mark::Warning,
        Level::Info => Mark::Good,
        Level::Debug | Level::Trace => Mark::Quiet,
    }
}

fn raft(event: &RaftEvent) -> Option<(Mark, String)> {
    Some(match event {
        RaftEvent::State(_) => return None,
        RaftEvent::LeaderLost { cause, .. } => (Mark::Failed, leader_lost("leader", cause)),
        RaftEvent::LeaderElected { term, leader, .. } => (Mark::Leader, new_leader(leader, *term)),
        RaftEvent::LeaderConfirmed { term } => (Mark::Good, confirmed(*term)),
        RaftEvent::Gap { from_term, to_term } => (Mark::Warning, gap(*from_term, *to_term)),
        RaftEvent::MembershipChanged { peers } => (Mark::Good, membership(peers)),
        RaftEvent::SnapshotTaken { index } => (Mark::Good, snapshot_taken(*index)),
        RaftEvent::SnapshotRestored { index } => (Mark::Warning, snapshot_restored(*index)),
    })
}

/// `leader srv-1 lost: its process ended`
pub fn leader_lost(who: &str, cause: &str) -> String {
    if cause.is_empty() {
        t!("{who} lost", who)
    } else {
        t!("{who} lost: {cause}", who, cause = crate::wording::election_text::cause(cause))
    }
}

/// The line that announces a new leader. Term 0 stands for an unknown term.
pub fn new_leader(node: &str, term: u64) -> String {
    if term == 0 { t!("{node} leads", node) } else { t!("{node} leads term {term}", node, term) }
}

pub fn confirmed(term: u64) -> String {
    t!("a quorum acknowledged the leader of term {term}", term)
}

pub fn gap(from_term: u64, to_term: u64) -> String {
    t!("terms {from_term} to {to_term} were not observed", from_term, to_term)
}

pub fn membership(peers: &[RaftPeer]) -> String {
    let voters = peers.iter().filter(|peer| peer.voter).count();
    let learners = match peers.len() - voters {
        1 => t!("{count} learner", count = 1),
        count => t!("{count} learners", count),
    };
    t!("Raft configuration: {voters}, {learners}", voters = wording::voters(voters), learners)
}

pub fn snapshot_taken(index: u64) -> String {
    t!("snapshot taken at {index}", index = format::count(index))
}

pub fn snapshot_restored(index: u64) -> String {
    t!("state restored from a snapshot of index {index}", index = format::count(index))
}

pub fn service(event: &ServiceEvent) -> Option<(Mark, String)> {
    let state = event.state();
    let name = if state.service_id == state.service {
        shown::name(&state.service)
    } else {
        format!("{} ({})", shown::name(&state.service), shown::name(&state.service_id)).into()
    };
    match event {
        ServiceEvent::Present(_) => None,
        ServiceEvent::Registered(_) => Some((Mark::Good, t!("service registered: {name}", name))),
        ServiceEvent::Deregistered(_) => Some((Mark::Quiet, t!("service deregistered: {name}", name))),
    }
}

/// The start and end of a line about a check, by which it differs from lines about the other checks of its node.
#[derive(Debug, PartialEq, Eq)]
pub struct CheckLabel<'a> {
    /// The service, or the ID of a check without one.
    pub subject: &'a str,
    /// The instance or ID, as in ` (web-2)`, if it differs from the subject. It comes last, because a generated ID
    /// would push the news out of its row.
    pub suffix: String,
}

impl<'a> CheckLabel<'a> {
    pub fn new(service: &'a str, check_id: &'a str) -> Self {
        if service.is_empty() {
            return Self { subject: check_id, suffix: String::new() };
        }
        let id = check_id.strip_prefix("service:").unwrap_or(check_id);
        let is_of_namesake = id == service && id != check_id;
        Self { subject: service, suffix: if is_of_namesake { String::new() } else { format!(" ({id})") } }
    }
}

fn check(event: &CheckEvent) -> Option<(Mark, String)> {
    let CheckEvent::StatusChanged { state, from } = event else { return None };
    let word = |status: CheckStatus| match status {
        CheckStatus::Passing => "passing",
        CheckStatus::Warning => "warning",
        CheckStatus::Critical => "critical",
    };
    let id = if state.service.is_empty() { &state.name } else { &state.check_id };
    let CheckLabel { subject, suffix } = CheckLabel::new(&state.service, id);
    let before = word(*from);
    let status = word(state.status);
    let output = check_output::reason(&state.output.split_whitespace().collect::<Vec<_>>().join(" "));
    let output = if output.is_empty() { output } else { format!(", {output}") };
    let text = format!("{subject}: {before} → {status}{output}{suffix}");
    Some((wording::check_mark(&state.check_id, Health::parse(status)), text))
}

/// The name of a session, or its ID if it has none.
fn session_name(session: &SessionIdentity) -> &str {
    if session.session.is_empty() { &session.session_id } else { &session.session }
}

fn session(event: &SessionEvent) -> (Mark, String) {
    match event {
        SessionEvent::Created { session, .. } => {
            (Mark::Good, t!("session created: {name}", name = session_name(session)))
        }
        SessionEvent::Ended { session, cause, check } => {
            let name = session_name(session);
            let check = check.as_deref().unwrap_or_default();
            match cause {
                SessionEnd::Destroyed => (Mark::Quiet, t!("session ended: {name}", name)),
                SessionEnd::Expired => (Mark::Warning, t!("session ended, not renewed in time: {name}", name)),
                SessionEnd::CheckCritical => {
                    (Mark::Warning, t!("session ended, check {check} is critical: {name}", name, check))
                }
                SessionEnd::CheckDeregistered => {
                    (Mark::Warning, t!("session ended, check {check} was removed: {name}", name, check))
                }
                SessionEnd::NodeDeregistered => {
                    (Mark::Warning, t!("session ended, its node was removed: {name}", name))
                }
            }
        }
    }
}

fn lock(event: &LockEvent) -> (Mark, String) {
    match event {
        LockEvent::Acquired { key, session } => {
            (Mark::Good, t!("lock acquired: {key} by {name}", key = shown::name(key), name = session_name(session)))
        }
        LockEvent::Released { key, session, .. } => {
            (Mark::Quiet, t!("lock released: {key} by {name}", key = shown::name(key), name = session_name(session)))
        }
        LockEvent::Invalidated { key, session, delay_ms, .. } => {
            let name = session_name(session);
            let delay = format::millis(*delay_ms);
            (Mark::Warning, t!("lock lost: {key} by {name}, free after {delay}", key = shown::name(key), name, delay))
        }
    }
}

pub fn user(event: &UserEvent) -> String {
    match event {
        UserEvent::Fired { name, event_id: Some(_), .. } => t!("user event: {name}", name),
        UserEvent::Fired { name, event_id: None, .. } => t!("gossip event: {name}", name),
        UserEvent::Asked { name, from, .. } => t!("query from {from}: {name}", from, name),
    }
}

pub fn agent(event: &AgentEvent) -> Option<(Mark, String)> {
    Some(match event {
        AgentEvent::Running { .. } | AgentEvent::Certificates { .. } | AgentEvent::Protection(_) => return None,
        AgentEvent::Stopping { reason, leaving: true } => (Mark::Quiet, t!("agent leaves and stops: {reason}", reason)),
        AgentEvent::Stopping { reason, leaving: false } => (Mark::Warning, t!("agent stops: {reason}", reason)),
        AgentEvent::Reloaded => (Mark::Good, t!("configuration reloaded").to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_line(body: Body, expected: Option<(Mark, &str)>) {
        assert_eq!(line(&body), expected.map(|(mark, text)| (mark, text.to_owned())));
    }

    #[test]
    fn checks_of_one_service_on_one_node_have_different_names() {
        let suffixes =
            ["service:web", "service:web-2", "service:web-2:1", "web"].map(|id| CheckLabel::new("web", id).suffix);
        assert_eq!(suffixes, ["", " (web-2)", " (web-2:1)", " (web)"]);
        assert_eq!(CheckLabel::new("", "serfHealth"), CheckLabel { subject: "serfHealth", suffix: String::new() });
    }

    #[test]
    fn events_are_one_line() {
        let elected =
            RaftEvent::LeaderElected { term: 3, leader_id: "a1".into(), leader: "srv-1".into(), leaderless_ms: 12 };
        check_line(Body::Raft(elected), Some((Mark::Leader, "srv-1 leads term 3")));
        let line = LogEvent::Line { level: Level::Warn, logger: "agent.server.raft".into(), message: "slow".into() };
        check_line(Body::Log(line), Some((Mark::Warning, "server.raft: slow")));
        let session = SessionIdentity { session_id: "5f0c".into(), session: "job".into() };
        let lost = LockEvent::Invalidated { key: "leader".into(), session, deleted: false, delay_ms: 15_000 };
        check_line(Body::Lock(lost), Some((Mark::Warning, "lock lost: leader by job, free after 15s")));
        check_line(Body::Agent(AgentEvent::Reloaded), Some((Mark::Good, "configuration reloaded")));
    }
}
