//! Clients that compete for locks, and the check that no two sessions held one at the same time.
//!
//! `LockIndex` grows with each new holder, so that a lock with the same `LockIndex` has the same holder wherever it is
//! read.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;

use super::client::Workload;

pub(super) const LOCKERS: usize = 3;
const LOCKS: u32 = 2;
/// Pause after a request that failed or a lock that is held.
const AGAIN: Duration = Duration::from_millis(20);
const HELD_MS_MAX: u64 = 150;
/// The most attempts with one session, which may have been invalidated together with its node.
const TRIES: usize = 5;

/// A lock as an agent showed it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SeenLock {
    key: String,
    modify_index: u64,
    lock_index: u64,
    session: Option<String>,
}

#[derive(Default)]
pub(super) struct LockResults {
    pub(super) acquired: usize,
    pub(super) seen: Vec<SeenLock>,
}

pub(super) struct Locker<'a> {
    workload: &'a Workload,
    rng: SmallRng,
    results: LockResults,
}

impl<'a> Locker<'a> {
    pub(super) fn new(workload: &'a Workload) -> Self {
        let rng: SmallRng = rand::make_rng();
        Self { workload, rng, results: LockResults::default() }
    }

    pub(super) fn run(mut self) -> LockResults {
        while self.workload.goes_on() {
            let session = r#"{"TTL": "10s", "LockDelay": "0s"}"#;
            let created = self.send("PUT /v1/session/create", session);
            match created.as_ref().and_then(|answer| answer["ID"].as_str()) {
                Some(id) => self.compete(id),
                None => std::thread::sleep(AGAIN),
            }
        }
        self.results
    }

    /// Acquires a lock with this session, holds it for a while, and ends the session or leaves it to its TTL.
    fn compete(&mut self, session: &str) {
        let key = format!("locks/{}", self.rng.random_range(0..LOCKS));
        for _ in 0..TRIES {
            let acquired = self.send(&format!("PUT /v1/kv/{key}?acquire={session}"), "x");
            self.read_lock(&key);
            if acquired.is_some_and(|answer| answer == true) {
                self.results.acquired += 1;
                std::thread::sleep(Duration::from_millis(self.rng.random_range(0..HELD_MS_MAX)));
                self.read_lock(&key);
                break;
            }
            std::thread::sleep(AGAIN);
        }
        match self.rng.random_range(0..10) {
            0..6 => drop(self.send(&format!("PUT /v1/kv/{key}?release={session}"), "x")),
            6..9 => drop(self.send(&format!("PUT /v1/session/destroy/{session}"), "")),
            _ => {}
        }
        self.read_lock(&key);
    }

    fn read_lock(&mut self, key: &str) {
        let mode = if self.rng.random() { "stale" } else { "consistent" };
        let Some(answer) = self.send(&format!("GET /v1/kv/{key}?{mode}"), "") else { return };
        let pair = &answer[0];
        if let (Some(modify_index), Some(lock_index)) = (pair["ModifyIndex"].as_u64(), pair["LockIndex"].as_u64()) {
            let session = pair["Session"].as_str().map(str::to_owned);
            self.results.seen.push(SeenLock { key: key.to_owned(), modify_index, lock_index, session });
        }
    }

    /// Sends a request to a random agent. Returns none without a successful response.
    fn send(&mut self, line: &str, body: &str) -> Option<serde_json::Value> {
        let agent = self.workload.agents[self.rng.random_range(0..self.workload.agents.len())];
        self.workload.pace();
        self.workload.succeed(agent, line, body).map(|answer| answer.json())
    }
}

/// Returns the contradictions among all observed states of the locks, such as two holders with one `LockIndex`.
pub(super) fn anomalies(mut seen: Vec<SeenLock>) -> Vec<String> {
    seen.sort();
    seen.dedup();
    let pairs = seen.windows(2).filter(|pair| pair[0].key == pair[1].key);
    let fault = |pair: &[SeenLock]| {
        let before = &pair[0];
        let after = &pair[1];
        let is_same_version = before.modify_index == after.modify_index;
        let have_two_holders = before.lock_index == after.lock_index
            && before.session.as_ref().zip(after.session.as_ref()).is_some_and(|(one, other)| one != other);
        is_same_version || have_two_holders || after.lock_index < before.lock_index
    };
    pairs
        .filter(|pair| fault(pair))
        .map(|pair| format!("a lock contradicts itself: {:?}, {:?}", pair[0], pair[1]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// (`ModifyIndex`, `LockIndex`, session) of each reading.
    #[track_caller]
    fn check(seen: &[(u64, u64, Option<&str>)], expected: usize) {
        let lock = |(modify_index, lock_index, session): &(u64, u64, Option<&str>)| SeenLock {
            key: "k".to_owned(),
            modify_index: *modify_index,
            lock_index: *lock_index,
            session: session.map(str::to_owned),
        };
        assert_eq!(anomalies(seen.iter().map(lock).collect()).len(), expected, "{seen:?}");
    }

    #[test]
    fn a_lock_has_one_holder_for_each_lock_index() {
        check(&[(5, 1, Some("a")), (7, 1, None), (9, 2, Some("b")), (5, 1, Some("a"))], 0);
        check(&[(5, 1, Some("a")), (6, 1, Some("b"))], 1);
        check(&[(5, 1, Some("a")), (5, 1, Some("b"))], 1);
        check(&[(5, 2, Some("a")), (6, 1, None)], 1);
    }
}
