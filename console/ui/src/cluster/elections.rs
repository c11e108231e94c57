//! The log of elections with the state of its table, and the reports that belong to no election yet.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use shared_cluster::election::{Election, ElectionKey, ElectionLog, Outcome};
use shared_time::WallTime;

use crate::table::table_state::TableState;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Elections {
    /// The known elections. `Elections` dereferences to this log.
    log: ElectionLog,
    pub table: TableState<ElectionKey>,
    /// The voters that have a column of their own, derived from the configuration and the elections.
    pub voters: Vec<String>,
    /// The candidacies that have begun in the logs, by the name of the server.
    pub candidacies: BTreeMap<String, Candidacy>,
    /// Refused votes whose election is not known yet. They can arrive early, because each server has a log of its own.
    pub refusals: Vec<Refusal>,
    /// The name of the latest leader, which is kept while there is none.
    pub last_leader: Option<String>,
    pub loss: Option<LeaderLoss>,
}

/// The first lines of a candidacy in a server's log. Only the next line tells a pre-vote from an election.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidacy {
    pub timeout: Option<Timeout>,
    /// Time and term of `entering candidate state`.
    pub entered: Option<(WallTime, u64)>,
}

/// The timeout that makes a server a candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// The heartbeat timeout of a follower. `leader` is the leader that it has lost, or empty if it had none.
    Heartbeat {
        at: WallTime,
        leader: String,
    },
    Election,
}

/// A vote that a server refused, from its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The time of the refusal by the voter's clock.
    pub at: WallTime,
    /// The time at which the refusal arrived, by the console's clock.
    pub received: WallTime,
    pub voter: String,
    pub candidate: String,
    pub reason: String,
    pub is_pre_vote: bool,
}

/// A leader that its followers lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderLoss {
    pub leader: String,
    /// The time of the first sign of the loss. The elections from then on are attributed to it.
    pub at: WallTime,
    /// The arrival of the latest sign of the loss, by the console's clock.
    pub received: WallTime,
    /// Whether the leader's Raft port has refused the connection of a candidate.
    pub refuses_candidates: bool,
    pub fate: Option<Fate>,
}

/// The observed end of a lost leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The leader's host refuses connections to its ports.
    Died,
    /// Gossip has declared the leader failed. It may be dead, but also paused or cut off.
    Failed,
    Left,
}

impl Deref for Elections {
    type Target = ElectionLog;

    fn deref(&self) -> &ElectionLog {
        &self.log
    }
}

impl DerefMut for Elections {
    fn deref_mut(&mut self) -> &mut ElectionLog {
        &mut self.log
    }
}

impl Elections {
    /// Selects the newest won election until the user moves the selection, because the rows above it may be lost
    /// candidacies. Without a leader, the first row stays selected.
    pub fn preselect(&mut self, has_leader: bool) {
        if self.table.list.selected.is_some() {
            return;
        }
        let won = self.newest().position(|election| has_leader && election.outcome == Outcome::Won);
        let is_by_time = self.table.settings.sort.is_none() && !self.table.settings.reversed;
        let at = (0..self.table.len().min(self.table.list.page)).find(|at| is_by_time && self.table.row(*at) == won);
        self.table.list.at = at.unwrap_or(0);
        self.table.list.top = 0;
    }

    pub fn selected(&self) -> Option<&Election> {
        self.newest().nth(self.table.selected()?)
    }
}
