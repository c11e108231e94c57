//! PURE: decides from the servers' checkpoints whose state differs.
//!
//! Only a majority of the voters with equal digests at one position outvotes a server, or clears it. A difference
//! without such a majority is reported, and has no other effect.

use std::collections::BTreeMap;

use agent_store::Digest;
use shared_events::{RaftPeer, StateDifference};

use super::checkpoints::{Checkpoint, Position};

/// A server of the configuration.
pub(super) struct Replica {
    pub(super) peer: RaftPeer,
    /// The server's checkpoints, oldest first. Empty if it does not answer, or if its digests cannot be compared.
    pub(super) checkpoints: Vec<Checkpoint>,
}

impl Replica {
    fn at(&self, position: Position) -> Option<&Checkpoint> {
        self.checkpoints.iter().find(|checkpoint| checkpoint.position == position)
    }

    /// The checkpoints of this replica and of `other` at the latest position that they have in common.
    pub(super) fn latest_pair<'a>(&'a self, other: &'a Self) -> Option<(&'a Checkpoint, &'a Checkpoint)> {
        self.checkpoints.iter().rev().find_map(|own| Some((own, other.at(own.position)?)))
    }

    /// Compares this server's state with the majority's. Uses its latest checkpoint at whose position a majority of the
    /// voters has equal digests.
    pub(super) fn verdict(&self, all: &[Self]) -> Option<Verdict> {
        self.checkpoints.iter().rev().find_map(|Checkpoint { position, digest, .. }| {
            let tables = digest.differing_tables(majority_digest(all, *position)?);
            Some(Verdict { index: position.index, tables })
        })
    }
}

fn majority_digest(all: &[Replica], position: Position) -> Option<&Digest> {
    let voters = || all.iter().filter(|replica| replica.peer.voter);
    // At least two equal digests are needed, so that a single voter does not outvote its learner.
    let needed = (voters().count() / 2 + 1).max(all.len().min(2));
    let digests = || voters().filter_map(|voter| Some(&voter.at(position)?.digest));
    digests().find(|digest| digests().filter(|other| other == digest).count() >= needed)
}

#[derive(Clone)]
pub(super) struct Verdict {
    pub(super) index: u64,
    /// The tables that differ. Empty if the server agrees with the majority.
    pub(super) tables: Vec<String>,
}

/// The latest verdict on each server, by ID. It stands until there is one at the same index or a later one.
#[derive(Default)]
pub(super) struct Verdicts(pub(super) BTreeMap<String, Verdict>);

impl Verdicts {
    /// Returns the differences that `own` knows of, each with its index.
    pub(super) fn update(&mut self, own: &Replica, all: &[Replica]) -> Vec<(u64, StateDifference)> {
        self.0.retain(|id, _| all.iter().any(|replica| replica.peer.id == *id));
        for replica in all {
            if let Some(verdict) = replica.verdict(all).filter(|verdict| verdict.index >= self.index(replica)) {
                self.0.insert(replica.peer.id.clone(), verdict);
            }
        }
        all.iter().filter_map(|replica| self.difference(own, replica, all)).collect()
    }

    /// The latest verdict on a server, if it says that the server's state differs from the majority's.
    pub(super) fn against(&self, id: &str) -> Option<&Verdict> {
        self.0.get(id).filter(|verdict| !verdict.tables.is_empty())
    }

    fn index(&self, replica: &Replica) -> u64 {
        self.0.get(&replica.peer.id).map_or(0, |verdict| verdict.index)
    }

    fn difference(&self, own: &Replica, replica: &Replica, all: &[Replica]) -> Option<(u64, StateDifference)> {
        let RaftPeer { id, node, .. } = replica.peer.clone();
        let against = self.against(&id);
        let Verdict { index, tables } = match against {
            Some(verdict) => verdict.clone(),
            // A server also lists itself in a difference that no majority has decided, since either side may be wrong.
            None if id == own.peer.id => all.iter().find_map(|other| self.undecided(own, other))?,
            None => self.undecided(own, replica)?,
        };
        Some((index, StateDifference { id, node, tables, is_outvoted: against.is_some() }))
    }

    /// A difference between two servers that no majority has decided.
    fn undecided(&self, own: &Replica, other: &Replica) -> Option<Verdict> {
        let (ours, theirs) = own.latest_pair(other)?;
        let index = ours.position.index;
        let tables = ours.digest.differing_tables(&theirs.digest);
        let is_decided = |replica: &Replica| self.against(&replica.peer.id).is_some() || index < self.index(replica);
        let is_open = !(tables.is_empty() || is_decided(own) || is_decided(other));
        is_open.then_some(Verdict { index, tables })
    }
}

#[cfg(test)]
mod tests {
    use agent_store::Store;
    use agent_store::command::{Command, KvCommand};
    use shared_time::WallTime;

    use super::*;

    /// `states` has a letter for the state at each index, or `.` for no checkpoint. A final `-` marks a learner.
    fn replica((number, states): (usize, &str)) -> Replica {
        let checkpoint = |(index, state): (u64, char)| {
            let mut store = Store::default();
            let set = KvCommand::Set { key: "k".to_owned(), value: state.to_string().into(), flags: 0 };
            store.apply(1, WallTime::default(), Command::Kv(set));
            Checkpoint { number: index, position: Position { index, ..Position::default() }, digest: store.digest() }
        };
        let checkpoints = (1..).zip(states.chars()).filter(|(_, state)| state.is_alphabetic()).map(checkpoint);
        let id = number.to_string();
        let peer = RaftPeer { node: id.clone(), id, address: String::new(), voter: !states.ends_with('-') };
        Replica { peer, checkpoints: checkpoints.collect() }
    }

    /// Server 0 judges the rounds. `1!` is an outvoted server, and `1?` one that differs without a majority.
    #[track_caller]
    fn check(rounds: &[&str], expected: &str) {
        let mut verdicts = Verdicts::default();
        let mut found = Vec::new();
        for round in rounds {
            let all: Vec<Replica> = round.split(' ').enumerate().map(replica).collect();
            found = verdicts.update(&all[0], &all);
        }
        assert!(found.iter().all(|(_, it)| it.tables == ["kv"]), "{found:?}");
        let mark = |it: &StateDifference| format!("{}{}", it.node, if it.is_outvoted { '!' } else { '?' });
        assert_eq!(found.iter().map(|(_, it)| mark(it)).collect::<String>(), expected);
    }

    #[test]
    fn only_states_at_one_position_are_compared() {
        check(&["a a a"], "");
        check(&["a .b ..c"], "");
        check(&["a .b .b"], "");
    }

    #[test]
    fn a_majority_of_the_voters_outvotes_the_others() {
        check(&["x a a"], "0!");
        check(&["a a x"], "2!");
        check(&["ab ab x"], "2!");
        check(&["x x a a a"], "0!1!");
        check(&["a a . x-"], "3!");
    }

    #[test]
    fn without_a_majority_nobody_is_outvoted() {
        check(&["a x"], "0?1?");
        check(&["a x ."], "0?1?");
        check(&["a x y"], "0?1?2?");
        check(&["a a x x"], "0?2?3?");
        check(&["x a a . ."], "0?1?2?");
        check(&["a x a-"], "0?1?");
        check(&["a x-"], "0?1?");
        check(&["a a a", "ab ax ."], "0?1?");
    }

    #[test]
    fn a_verdict_stands_until_a_majority_agrees_with_the_server() {
        check(&["x a a", "x . ."], "0!");
        check(&["x a a", "x a"], "0!");
        check(&["ax ab ab", "ax ab ."], "0!");
        check(&["x a a", "xb ab a"], "");
        check(&["a a x", "a a a"], "");
        check(&["a a x", "a a"], "");
        check(&["x a a", "x"], "");
        check(&["xb ab ab a a", "xb ab . a a"], "");
    }
}
