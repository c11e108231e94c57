//! Checks the invariants of Raft: one leader per term, equal histories, no acknowledged write lost, no refused write
//! applied, none applied twice, no vote changed, and linearizable consistent reads. Receives every event of a run;
//! [`Judge::verdict`] checks the complete history.

use std::collections::BTreeMap;

use agent_rpc::payload;
use agent_store::Store;
use agent_store::command::{Command, KvCommand, Outcome};
use openraft::raft::VoteRequest;

use super::history::{Act, Op, OpResult, Versions, order};
use super::locks::LockModel;
use crate::transport::message::{Message, Request};
use crate::types::{Config, ServerId, Vote};

/// Interval of entries at which complete states are compared, besides the ends of snapshots.
const STATES_EVERY: u64 = 8;

/// An entry as applied by the first server.
#[derive(Clone, Debug, PartialEq)]
struct Applied {
    term: u64,
    command: Option<Command>,
    outcome: Outcome,
}

#[derive(Default)]
pub(crate) struct Judge {
    violations: Vec<String>,
    /// The leader of each term.
    leaders: BTreeMap<u64, String>,
    votes: BTreeMap<(ServerId, u64), ServerId>,
    terms: BTreeMap<ServerId, u64>,
    applied: BTreeMap<u64, Applied>,
    /// Checksum of the state after an entry, and the first server that reached it.
    digests: BTreeMap<u64, (u32, String)>,
    /// Last applied index of each process.
    reached: BTreeMap<String, u64>,
    /// The index of each value. All values are unique.
    values: BTreeMap<Vec<u8>, u64>,
    /// A process that starts from a history that the cluster has forgotten, and the last index of that history.
    excused: Option<(String, u64)>,
    excused_vote: Option<ServerId>,
    ops: Vec<Op>,
    now: u64,
    pub(crate) installed: u64,
    pub(crate) applies: u64,
    /// Pairs of digests that servers have compared.
    pub(crate) comparisons: u64,
}

impl Judge {
    pub(crate) fn violation(&mut self, text: String) {
        // Only the first violations are kept; later ones follow from them.
        if self.violations.len() < 10 {
            self.violations.push(text);
        }
    }

    pub(crate) fn first_violation(&self) -> Option<&String> {
        self.violations.first()
    }

    pub(crate) fn terms_led(&self) -> usize {
        self.leaders.len()
    }

    pub(crate) fn leads(&mut self, term: u64, leader: &str) {
        let first = self.leaders.entry(term).or_insert_with(|| leader.to_owned()).clone();
        if first != leader {
            self.violation(format!("two leaders in term {term}: {first} and {leader}"));
        }
    }

    /// Checks a request: its sender leads the term if it sends entries, and voted for itself if it requests votes.
    pub(crate) fn asked(&mut self, bytes: &[u8]) {
        let Ok(asked) = payload::decode::<Request>(bytes) else { return };
        match asked.message {
            Message::Append(record) | Message::PipelinedAppend(record) => {
                let Ok(request) = record.into_request() else { return };
                let leader = request.vote.leader_id;
                self.leads(leader.term, &leader.voted_for.to_string());
                self.observe_term(leader.voted_for, leader.term);
            }
            Message::Vote(asked) | Message::RequestVote { request: asked, is_pre_vote: false } => {
                let candidate = VoteRequest::<Config>::from(asked).vote.leader_id;
                self.granted(candidate.voted_for, candidate.term, candidate.voted_for);
                self.observe_term(candidate.voted_for, candidate.term);
            }
            _ => {}
        }
    }

    pub(crate) fn granted(&mut self, voter: ServerId, term: u64, candidate: ServerId) {
        let first = *self.votes.entry((voter, term)).or_insert(candidate);
        if first != candidate {
            self.violation(format!("{voter} voted twice in term {term}: for {first} and for {candidate}"));
        }
    }

    pub(crate) fn observe_term(&mut self, server: ServerId, term: u64) {
        let highest = self.terms.entry(server).or_default();
        *highest = term.max(*highest);
    }

    /// Forgets the votes of a server with a restored disk.
    pub(crate) fn forget_votes(&mut self, server: ServerId) {
        self.terms.remove(&server);
        self.votes.retain(|(voter, _), _| *voter != server);
    }

    pub(crate) fn last_applied(&self) -> u64 {
        self.applied.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Forgets all that happened after an entry, since all servers are restored from backups. Returns the last index
    /// that is forgotten.
    pub(crate) fn rewind(&mut self, index: u64) -> u64 {
        let last = self.last_applied();
        self.applied.split_off(&(index + 1));
        self.digests.split_off(&(index + 1));
        self.values.retain(|_, at| *at <= index);
        for op in self.ops.iter_mut().filter(|op| op.place().is_some_and(|at| at > index)) {
            (op.result, op.end) = (OpResult::Unknown, u64::MAX);
        }
        self.leaders.clear();
        self.votes.clear();
        self.terms.clear();
        last
    }

    /// Does not compare the entries up to `index` that a process applies, nor the vote that its server starts with.
    pub(crate) fn excuse(&mut self, server: ServerId, place: String, index: u64) {
        self.excused = Some((place, index));
        self.excused_vote = Some(server);
    }

    fn is_excused(&self, place: &str, index: u64) -> bool {
        self.excused.as_ref().is_some_and(|(excused, last)| place.starts_with(excused.as_str()) && index <= *last)
    }

    /// Checks the stored vote of a starting server. A committed vote names the leader that it followed; its own vote
    /// may have gone to another candidate.
    pub(crate) fn starts(&mut self, server: ServerId, vote: Option<Vote>) {
        if self.excused_vote.take_if(|excused| *excused == server).is_some() {
            return;
        }
        let term = vote.map_or(0, |vote| vote.leader_id.term);
        let highest = self.terms.get(&server).copied().unwrap_or_default();
        if term < highest {
            self.violation(format!("{server} starts in term {term}, and has answered in term {highest}: it went back"));
        }
        let Some(vote) = vote else { return };
        let voted_for = vote.leader_id.voted_for;
        if vote.committed {
            return self.leads(term, &voted_for.to_string());
        }
        let granted = self.votes.get(&(server, term)).copied();
        if let Some(granted) = granted.filter(|granted| *granted != voted_for) {
            self.violation(format!(
                "{server} starts with a vote for {voted_for} in term {term}, and gave it to {granted}"
            ));
        }
    }

    pub(crate) fn applied(
        &mut self,
        place: &str,
        term: u64,
        index: u64,
        command: Option<&Command>,
        outcome: &Outcome,
        store: &Store,
    ) {
        self.applies += 1;
        let before = self.reached.insert(place.to_owned(), index).unwrap_or_default();
        if index != before + 1 {
            self.violation(format!("{place} applied entry {index} after entry {before}"));
        }
        if self.is_excused(place, index) {
            return;
        }
        let now = Applied { term, command: command.cloned(), outcome: outcome.clone() };
        match self.applied.get(&index) {
            Some(first) if *first != now => {
                let text = format!("{place} applied another entry {index} than others: {now:?}, they {first:?}");
                self.violation(text);
            }
            Some(_) => {}
            None => self.first(index, now),
        }
        if index.is_multiple_of(STATES_EVERY) {
            self.state(place, index, store);
        }
    }

    fn first(&mut self, index: u64, applied: Applied) {
        let value = match &applied.command {
            Some(Command::Kv(KvCommand::Set { value, .. } | KvCommand::Cas { value, .. })) => Some(value),
            Some(Command::Kv(KvCommand::Lock(fields) | KvCommand::Unlock(fields))) => Some(&fields.value),
            _ => None,
        };
        if let Some(value) = value
            && let Some(before) = self.values.insert(value.to_vec(), index)
        {
            let value = String::from_utf8_lossy(value).into_owned();
            self.violation(format!("{value} was written twice, by entries {before} and {index}"));
        }
        self.applied.insert(index, applied);
    }

    pub(crate) fn installed(&mut self, place: &str, index: u64, store: &Store) {
        let before = self.reached.insert(place.to_owned(), index).unwrap_or_default();
        self.installed += u64::from(before > 0);
        if index < before {
            self.violation(format!("{place} went back from entry {before} to a snapshot of entry {index}"));
        }
        if !self.is_excused(place, index) {
            self.state(place, index, store);
        }
    }

    /// Checks that servers have equal states at the same index.
    fn state(&mut self, place: &str, index: u64, store: &Store) {
        let mut bytes = Vec::new();
        if store.dump(&mut bytes).is_err() {
            return self.violation(format!("{place} cannot tell its state at entry {index}"));
        }
        let digest = crc32fast::hash(&bytes);
        let (first, who) = self.digests.entry(index).or_insert_with(|| (digest, place.to_owned())).clone();
        if first != digest {
            self.violation(format!("{place} and {who} differ in their state after entry {index}"));
        }
    }

    pub(crate) fn begin(&mut self, key: &str, act: Act) -> usize {
        self.now += 1;
        self.ops.push(Op { key: key.to_owned(), act, start: self.now, end: u64::MAX, result: OpResult::Unknown });
        self.ops.len() - 1
    }

    pub(crate) fn end(&mut self, op: usize, result: OpResult) {
        self.now += 1;
        let now = self.now;
        let op = &mut self.ops[op];
        op.result = result;
        if op.result != OpResult::Unknown {
            op.end = now;
        }
    }

    pub(crate) fn count(&self, of: impl Fn(&OpResult) -> bool) -> usize {
        self.ops.iter().filter(|op| of(&op.result)).count()
    }

    /// Replays the log. Returns the versions of each key, and the commands with a wrong result.
    fn replay(&self) -> (BTreeMap<String, Versions>, Vec<String>) {
        let mut keys = BTreeMap::<String, Versions>::new();
        let mut wrong = Vec::new();
        let mut locks = LockModel::default();
        for (index, applied) in &self.applied {
            let (key, value, expected) = match &applied.command {
                Some(Command::Kv(KvCommand::Set { key, value, .. })) => (key, value, Outcome::Done),
                Some(Command::Kv(KvCommand::Cas { key, value, index: asked, .. })) => {
                    let found = keys.get(key).and_then(|versions| versions.last()).map_or(0, |(index, _)| *index);
                    (key, value, Outcome::Cas(found == *asked))
                }
                Some(Command::Kv(KvCommand::Lock(fields))) => (&fields.key, &fields.value, locks.lock(fields)),
                Some(Command::Kv(KvCommand::Unlock(fields))) => (&fields.key, &fields.value, locks.unlock(fields)),
                Some(Command::Session(command)) => {
                    // The keys of an ended session are released: they keep their values.
                    for key in locks.apply(command, &applied.outcome) {
                        if let Some(versions) = keys.get_mut(&key)
                            && let Some((_, value)) = versions.last().cloned()
                        {
                            versions.push((*index, value));
                        }
                    }
                    continue;
                }
                _ => continue,
            };
            if applied.outcome != expected {
                wrong.push(format!("entry {index} resulted in {:?}, expected {expected:?}", applied.outcome));
            }
            if matches!(expected, Outcome::Done | Outcome::Cas(true)) {
                keys.entry(key.clone()).or_default().push((*index, value.to_vec()));
            }
        }
        (keys, wrong)
    }

    fn kept(&self, op: &Op) -> Option<String> {
        let (Act::Set(value) | Act::Cas(value, _)) = &op.act else { return None };
        let name = String::from_utf8_lossy(value);
        let found = self.values.get(value).copied();
        match &op.result {
            OpResult::Wrote(index, _) if found != Some(*index) => {
                Some(format!("{name} was acknowledged as entry {index}, and is {found:?}: lost"))
            }
            OpResult::Refused if found.is_some() => Some(format!("{name} was refused, and is entry {found:?}")),
            OpResult::Wrote(index, outcome) => {
                let applied = self.applied.get(index).map(|applied| &applied.outcome);
                (applied != Some(outcome))
                    .then(|| format!("{name} was answered with {outcome:?}, but applied with {applied:?}"))
            }
            _ => None,
        }
    }

    /// The number of locks that were acquired.
    pub(crate) fn locks(&self) -> usize {
        let is_lock = |applied: &&Applied| matches!(applied.command, Some(Command::Kv(KvCommand::Lock(_))));
        self.applied.values().filter(is_lock).filter(|applied| applied.outcome == Outcome::Cas(true)).count()
    }

    /// Returns all violations. Called after the run.
    pub(crate) fn verdict(&self) -> Vec<String> {
        let (versions, wrong) = self.replay();
        let mut violations = self.violations.clone();
        violations.extend(wrong);
        violations.extend(self.ops.iter().filter_map(|op| self.kept(op)));
        violations.extend(order(&self.ops, &versions));
        violations
    }
}
