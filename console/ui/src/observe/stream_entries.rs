//! The entry of an event of the stream. It is the same for a live event and a buffered one, so the log has it once.

use shared_cluster::mark::Mark;
use shared_cluster::wording::{event_text, member_text};
use shared_events::{
    Body, CheckEvent, CheckStatus, ElectionEvent, Event, Level, LockEvent, LogEvent, MemberEvent, RaftEvent,
    ServiceEvent, SessionEvent, UserEvent,
};

use super::log_entries::{self, StatusChange};
use crate::cluster::Cluster;
use crate::cluster::event_log::{Clock, Entry, Kind, NewEntry, Subject, Topic};

/// `None` for a state, and for the steps and results of elections, which are logged from their records.
pub(super) fn of(cluster: &Cluster, event: &Event) -> Option<Entry> {
    let Event { time, node, origin, body, .. } = event;
    let clock = Clock::Node(origin.node.as_str().into());
    if let Body::Check(CheckEvent::StatusChanged { state, from }) = body {
        let change = StatusChange {
            check_id: &state.check_id,
            service: &state.service,
            before: word(*from),
            status: word(state.status),
            output: &state.output,
        };
        return Some(log_entries::status_change(*time, node, &change, clock));
    }
    let (mark, text) = event_text::line(body)?;
    let level = if mark == Mark::Failed { Level::Warn } else { Level::Info };
    let new = |kind, level| NewEntry { at: *time, node: node.clone(), kind, level, mark, text };
    let own = |kind, object: &str| Subject::new(Topic::Own(kind), node, object);
    let lock_level = if mark == Mark::Warning { Level::Warn } else { Level::Info };
    Some(match body {
        Body::Member(member) => {
            let state = member.state();
            let subject = log_entries::member_subject(state.pool, &state.name, member_text::change(member)?.word);
            new(Kind::Gossip, level).about(subject, clock).routine(is_routine(cluster, member))
        }
        Body::User(user @ (UserEvent::Fired { name, ltime, .. } | UserEvent::Asked { name, ltime, .. })) => {
            let subject = Subject::new(Topic::Cluster("user event"), "", &format!("{ltime} {name}"));
            // The agents fire events of their own, such as `consul:new-leader`.
            let is_internal = matches!(user, UserEvent::Fired { event_id: None, .. });
            new(Kind::Gossip, level).about(subject, clock).routine(is_internal)
        }
        Body::Raft(RaftEvent::MembershipChanged { peers }) => {
            let servers: Vec<_> = peers.iter().map(|peer| format!("{} {}", peer.id, peer.voter)).collect();
            new(Kind::Raft, level).about(Subject::new(Topic::Cluster("configuration"), "", &servers.join(" ")), clock)
        }
        Body::Election(ElectionEvent::SteppedDown { .. }) => new(Kind::Raft, level).into(),
        Body::Election(_)
        | Body::Replication(_)
        | Body::Check(_)
        | Body::Raft(RaftEvent::LeaderElected { .. } | RaftEvent::LeaderConfirmed { .. }) => return None,
        Body::Raft(_) => new(Kind::Raft, level).into(),
        Body::Service(service) => {
            let topic = Topic::Instance { is_removed: matches!(service, ServiceEvent::Deregistered(_)) };
            new(Kind::Check, level).about(Subject::new(topic, node, &service.state().service_id), clock)
        }
        Body::Session(SessionEvent::Created { session, .. } | SessionEvent::Ended { session, .. }) => {
            new(Kind::Session, lock_level).about(own(Kind::Session, &session.session_id), clock)
        }
        // A recording lacks the key of a lock, so its session identifies it.
        Body::Lock(
            LockEvent::Acquired { session, .. }
            | LockEvent::Released { session, .. }
            | LockEvent::Invalidated { session, .. },
        ) => {
            let topic = Topic::Lock { is_acquired: matches!(body, Body::Lock(LockEvent::Acquired { .. })) };
            new(Kind::Lock, lock_level).about(Subject::new(topic, "", &session.session_id), clock)
        }
        Body::Agent(_) => new(Kind::Agent, level).into(),
        Body::Log(LogEvent::Line { level, logger, .. }) => {
            new(if logger == "agent" { Kind::Agent } else { Kind::Log }, log_entries::raw_level(*level)).line()
        }
    })
}

fn is_routine(cluster: &Cluster, event: &MemberEvent) -> bool {
    event.changes_only_tags() || log_entries::is_wan_double(cluster, event.state())
}

fn word(status: CheckStatus) -> &'static str {
    match status {
        CheckStatus::Passing => "passing",
        CheckStatus::Warning => "warning",
        CheckStatus::Critical => "critical",
    }
}
