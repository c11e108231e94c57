//! PURE: the node that an event concerns, and how the event changes the snapshot, which is the set of state events
//! that a new stream starts with. Called by the bus for every published event.

use shared_events::{
    AgentEvent, Body, CheckEvent, ElectionEvent, MemberEvent, MemberState, Pool, RaftEvent, ReplicationEvent,
    ServiceEvent,
};

/// Identifies an entry of the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Agent,
    Certificates,
    Protection,
    Raft,
    /// The Raft state of another server, by node name.
    PeerRaft(String),
    Progress(String),
    Member(Pool, String),
    /// A service of this agent, by service ID.
    Service(String),
    /// A check of this agent, by check ID.
    Check(String),
    /// A finished election, by term and candidate.
    Election(u64, String),
}

/// How an event changes the snapshot.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "one value at a time, moved once")]
pub enum Change {
    None,
    Set(Key, Body),
    Remove(Key),
}

/// The node that an event concerns; none if it is the agent that published it.
pub fn subject_node(body: &Body) -> Option<String> {
    match body {
        Body::Member(event) => Some(event.state().name.clone()),
        Body::Replication(ReplicationEvent::Progress(progress)) => Some(progress.server.clone()),
        Body::Election(event) => election_node(event),
        _ => None,
    }
}

fn election_node(event: &ElectionEvent) -> Option<String> {
    match event {
        ElectionEvent::Past(record) | ElectionEvent::Ended(record) | ElectionEvent::FirstCommit(record) => {
            Some(record.candidate.clone())
        }
        ElectionEvent::Started { candidate, .. }
        | ElectionEvent::VoteAsked { candidate, .. }
        | ElectionEvent::VoteGranted { candidate, .. }
        | ElectionEvent::VoteRefused { candidate, .. } => Some(candidate.clone()),
        ElectionEvent::SteppedDown { leader, .. } => Some(leader.clone()),
        ElectionEvent::HeartbeatLost { .. } => None,
    }
}

/// How `body` changes the snapshot. `from` is the agent that published it, if that is not the local one.
pub fn change(body: &Body, from: Option<&str>) -> Change {
    match body {
        Body::Agent(AgentEvent::Running { .. }) => Change::Set(Key::Agent, body.clone()),
        Body::Agent(AgentEvent::Certificates { .. }) => Change::Set(Key::Certificates, body.clone()),
        Body::Agent(AgentEvent::Protection(_)) => Change::Set(Key::Protection, body.clone()),
        Body::Member(MemberEvent::Reaped(report)) => Change::Remove(member_key(&report.state)),
        // A rejected or conflicting node is not a member of the pool, so the snapshot does not change.
        Body::Member(MemberEvent::Rejected(_) | MemberEvent::Conflict(_)) => Change::None,
        Body::Member(event) => {
            let report = event.report();
            Change::Set(member_key(&report.state), Body::Member(MemberEvent::Present(report.clone())))
        }
        Body::Service(event) => {
            let key = Key::Service(event.state().service_id.clone());
            match event {
                ServiceEvent::Deregistered(_) => Change::Remove(key),
                _ => Change::Set(key, Body::Service(ServiceEvent::Present(event.state().clone()))),
            }
        }
        Body::Check(event) => {
            let key = Key::Check(event.state().check_id.clone());
            match event {
                CheckEvent::Deregistered(_) => Change::Remove(key),
                _ => Change::Set(key, Body::Check(CheckEvent::Present(event.state().clone()))),
            }
        }
        Body::Raft(RaftEvent::State(_)) => {
            let key = from.map_or(Key::Raft, |node| Key::PeerRaft(node.to_owned()));
            Change::Set(key, body.clone())
        }
        Body::Replication(ReplicationEvent::Progress(progress)) => {
            Change::Set(Key::Progress(progress.server_id.clone()), body.clone())
        }
        // Keep each finished election in the snapshot as `Past`. An incoming `Past` is relayed from another agent's
        // snapshot.
        Body::Election(
            ElectionEvent::Past(record) | ElectionEvent::Ended(record) | ElectionEvent::FirstCommit(record),
        ) => {
            let key = Key::Election(record.term, record.candidate.clone());
            Change::Set(key, Body::Election(ElectionEvent::Past(record.clone())))
        }
        _ => Change::None,
    }
}

fn member_key(state: &MemberState) -> Key {
    Key::Member(state.pool, state.name.clone())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use shared_events::MemberStatus;

    use super::*;

    fn state(status: MemberStatus) -> MemberState {
        MemberState {
            pool: Pool::Lan,
            name: "one".into(),
            address: "127.0.0.1".into(),
            port: 8301,
            status,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: BTreeMap::new(),
        }
    }

    #[test]
    fn snapshot_shows_failed_member_as_present() {
        let failed = Body::Member(MemberEvent::Failed(state(MemberStatus::Failed).into()));
        let present = Body::Member(MemberEvent::Present(state(MemberStatus::Failed).into()));
        assert_eq!(change(&failed, None), Change::Set(Key::Member(Pool::Lan, "one".into()), present));
    }

    #[test]
    fn reaped_member_is_removed_from_the_snapshot() {
        let reaped = Body::Member(MemberEvent::Reaped(state(MemberStatus::Failed).into()));
        assert_eq!(change(&reaped, None), Change::Remove(Key::Member(Pool::Lan, "one".into())));
    }

    #[test]
    fn leader_confirmation_does_not_change_the_snapshot() {
        assert_eq!(change(&Body::Raft(RaftEvent::LeaderConfirmed { term: 3 }), None), Change::None);
    }
}
