//! The state machine that decides which cluster an agent belongs to. `cluster_choice` turns what gossip sees into its
//! events, and carries its actions out. `assets/docs/identity.md` explains the table.

use std::collections::BTreeMap;
use std::net::SocketAddr;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The agent has no cluster. A client takes the first one that it meets.
    #[default]
    New,
    /// A server without state, which has seen no cluster yet.
    Searching,
    /// A server whose search has found no cluster. It founds one: alone with `bootstrap`, or else with enough others.
    Founding,
    /// A server without state, which has seen a cluster and waits for its leader.
    Joining,
    Member,
    /// A client without a running server, which refuses the cluster that it has met.
    Stranded,
    /// Another running agent has this agent's name or node ID. This one syncs nothing, and announces no leave.
    Passive,
    /// A server that has met its running original. It joins nothing by itself.
    Copy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// This agent has a cluster, and no reason to doubt that a server of it runs.
    HasCluster,
    /// This server has no state, and sees no cluster.
    SeesNoCluster,
    SeesCluster,
    SearchEnds,
    /// The cluster at this server's join addresses answers, or one of its members announces that it awaits this server.
    MeetsHome,
    /// No server of this client answers, and another cluster does that may take their place.
    MeetsSuccessor,
    /// No server of this client answers, and another cluster does that may not.
    MeetsImpostor,
    NodeIsClaimed,
    NodeIsFree,
    MeetsOriginal,
    OperatorJoins,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    StartSearch,
    /// Start again without Raft state, provided that the cluster is unused.
    StartOver,
    Move,
}

impl State {
    pub(super) fn next(self, event: Event) -> (Self, Option<Action>) {
        use Event::*;
        use State::*;
        match (self, event) {
            (Copy, OperatorJoins) => (Member, None),
            (Copy, _) | (_, MeetsOriginal) => (Copy, None),
            (Passive, NodeIsFree) => (New, None),
            (Passive, MeetsSuccessor) => (Passive, Some(Action::Move)),
            (Passive, _) | (_, NodeIsClaimed) => (Passive, None),
            (_, HasCluster) => (Member, None),
            (New | Joining, SeesNoCluster) => (Searching, Some(Action::StartSearch)),
            (New | Searching | Founding, SeesCluster) => (Joining, None),
            (Searching, SearchEnds) => (Founding, None),
            (Member, MeetsHome) => (Member, Some(Action::StartOver)),
            (Member | Stranded, MeetsSuccessor) => (Member, Some(Action::Move)),
            (Member, MeetsImpostor) => (Stranded, None),
            (state, _) => (state, None),
        }
    }

    /// Why an agent in this state waits because of the member `other`, and the operator's next step.
    pub fn way_out(self, other: &str) -> Option<String> {
        Some(match self {
            Self::New | Self::Searching | Self::Founding | Self::Member => return None,
            Self::Joining => format!(
                "this server founds no cluster, since {other} has one; if its servers are gone for good, \
                 run the command join between this server and a client, or without clients start it again"
            ),
            Self::Stranded => format!(
                "this client waits for its own servers, and refuses {other}; if they are gone for good, run the \
                 command join on this client, with the address of a new server"
            ),
            Self::Passive => format!(
                "{other} runs with the name or the node ID of this agent, which therefore registers nothing; stop this \
                 agent, and start it with a name and a data directory of its own"
            ),
            Self::Copy => format!(
                "{other} runs with this server's node ID, so this data directory is a copy of that one: to move the \
                 server, stop {other} and run the command join; to run both, stop the copy and recover it with \
                 raft/peers.json"
            ),
        })
    }
}

/// The cluster of an agent, as it is kept for the next start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    pub cluster_id: String,
    /// The gossip address of each server that may have the cluster's data, by name. This agent is not among them.
    pub servers: BTreeMap<String, SocketAddr>,
}

/// The state of the machine and its cluster, as published to the rest of the agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    pub state: State,
    /// The member that has caused the state.
    pub cause: String,
    /// `None` while the agent has no cluster with an ID.
    pub membership: Option<Membership>,
    /// This agent is a client of `-dev` servers.
    pub is_dev: bool,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::Event::*;
    use super::*;

    /// The events that need no operator.
    const SPONTANEOUS: [Event; 10] = [
        HasCluster,
        SeesNoCluster,
        SeesCluster,
        SearchEnds,
        MeetsHome,
        MeetsSuccessor,
        MeetsImpostor,
        NodeIsClaimed,
        NodeIsFree,
        MeetsOriginal,
    ];

    fn reachable(from: State, events: &[Event]) -> BTreeSet<State> {
        let mut found = BTreeSet::from([from]);
        let mut open = vec![from];
        while let Some(state) = open.pop() {
            open.extend(events.iter().map(|event| state.next(*event).0).filter(|next| found.insert(*next)));
        }
        found
    }

    #[test]
    fn every_state_has_a_way_out() {
        let all = reachable(State::New, &SPONTANEOUS);
        assert_eq!(all.len(), 8);
        for state in all {
            let is_transient = state == State::New || reachable(state, &[SearchEnds]).contains(&State::Founding);
            assert_eq!(state.way_out("s1").is_none(), is_transient || state == State::Member, "{state:?}");
            let ends_by_itself = reachable(state, &SPONTANEOUS).contains(&State::Member);
            assert_eq!(ends_by_itself, state != State::Copy, "{state:?}");
            assert!(ends_by_itself || state.next(OperatorJoins).0 == State::Member, "{state:?}");
        }
    }

    #[test]
    fn an_agent_that_waits_or_refuses_neither_founds_a_cluster_nor_starts_over() {
        for state in reachable(State::New, &SPONTANEOUS).into_iter().filter(|state| state.way_out("s1").is_some()) {
            for (next, action) in SPONTANEOUS.map(|event| state.next(event)) {
                assert!(next != State::Founding && action != Some(Action::StartOver), "{state:?}");
            }
        }
    }
}
