//! The clients: each sends one request at a time, and records requests and responses. They choose any agent, except in
//! a burst, when all read at the same one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::history::{Action, Content, History, Operation, Outcome};
use super::late_writes::Abandoned;
use super::now;
use super::progress::{Progress, Request, Slowness};
use super::request::{RequestError, ask};
use crate::support::Answer;

pub(super) const CLIENTS: usize = 8;
/// The number of keys that all clients use at the same time. The keys are replaced after each [`EPOCH`], which keeps
/// their histories short.
const KEYS: u64 = 4;
const EPOCH: Duration = Duration::from_secs(2);
// Clients without a pause would make the simulation slow, since computation takes no time in it.
/// The mean pause of a client between its requests under a light load.
const REST: Duration = Duration::from_millis(1_200);
/// Under a heavy load, the clients of keys and locks send at each multiple of this time, so that their requests
/// overlap.
const BEAT: Duration = Duration::from_millis(250);
/// Each fault begins within a burst, so that it hits requests in flight. A burst ends the pause of every client, and
/// those of a heavy load make no other during it.
pub(super) const BURST: Duration = Duration::from_millis(10);
/// The turns that each client of keys takes in a burst. A turn has one or two requests.
const BURST_TURNS: usize = 4;
/// The number of further clients that soon give a write up, and write again elsewhere.
pub(super) const IMPATIENT_CLIENTS: usize = 2;
const SHORT_PATIENCE: Duration = Duration::from_millis(300);

/// The consistency mode of reads. Every read is recorded as consistent, whatever the mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reads {
    Consistent,
    /// Stale reads, an intentional fault that the checker must detect.
    Stale,
}

/// State shared by all clients of a run.
pub(super) struct Workload {
    pub(super) agents: Vec<SocketAddr>,
    pub(super) reads: Reads,
    pub(super) began: Instant,
    pub(super) stop: AtomicBool,
    /// Number of acknowledged writes.
    pub(super) acknowledged: AtomicU64,
    pub(super) progress: Progress,
    /// Whether the clients of keys and locks send at each [`BEAT`] and in bursts.
    pub(super) is_heavy: AtomicBool,
    burst_end: Mutex<Instant>,
    burst_began: Condvar,
    burst_agent: AtomicUsize,
    answer_limit: Mutex<Duration>,
    /// Locked while the clients are idle.
    gate: Mutex<()>,
    values: AtomicU64,
}

impl Workload {
    pub(super) fn new(agents: Vec<SocketAddr>, reads: Reads, began: Instant) -> Self {
        Self {
            agents,
            reads,
            began,
            stop: AtomicBool::new(false),
            acknowledged: AtomicU64::new(0),
            progress: Progress::default(),
            is_heavy: AtomicBool::new(false),
            burst_end: Mutex::new(began),
            burst_began: Condvar::new(),
            burst_agent: AtomicUsize::new(0),
            answer_limit: Mutex::new(Slowness::default().answer_limit()),
            gate: Mutex::default(),
            values: AtomicU64::new(0),
        }
    }

    pub(super) fn set_answer_limit(&self, limit: Duration) {
        *self.answer_limit.lock().unwrap_or_else(PoisonError::into_inner) = limit;
    }

    fn answer_limit(&self) -> Duration {
        *self.answer_limit.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request. Returns none without a successful response.
    pub(super) fn succeed(&self, agent: SocketAddr, line: &str, body: &str) -> Option<Answer> {
        ask(agent, line, body, self.answer_limit()).ok().filter(|answer| answer.status == 200)
    }

    /// Pauses between two requests of a client.
    pub(super) fn pace(&self) {
        if !self.goes_on() {
            return;
        }
        if !self.is_heavy.load(Ordering::Relaxed) {
            return self.rest();
        }
        let burst_end = self.burst_end.lock().unwrap_or_else(PoisonError::into_inner);
        if now() >= *burst_end {
            let since_beat = Duration::from_micros(self.micros() % BEAT.as_micros() as u64);
            drop(self.burst_began.wait_timeout(burst_end, BEAT - since_beat));
        }
    }

    pub(super) fn begin_burst(&self, agent: usize) {
        self.burst_agent.store(agent, Ordering::SeqCst);
        *self.burst_end.lock().unwrap_or_else(PoisonError::into_inner) = now() + BURST;
        self.burst_began.notify_all();
    }

    /// Returns the agent of the burst that is under way.
    fn burst_agent(&self) -> Option<usize> {
        let burst_end = *self.burst_end.lock().unwrap_or_else(PoisonError::into_inner);
        (now() < burst_end).then(|| self.burst_agent.load(Ordering::SeqCst))
    }

    /// Keeps the clients of a light load from sending for this long.
    pub(super) fn idle(&self, time: Duration) {
        let _closed = self.gate.lock();
        std::thread::sleep(time);
    }

    fn rest(&self) {
        // The pauses differ, so that the clients of one kind take turns.
        let pause = REST.mul_f64(rand::make_rng::<SmallRng>().random_range(0.5..1.5));
        let burst_end = self.burst_end.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.burst_began.wait_timeout(burst_end, pause));
        drop(self.gate.lock());
    }

    /// Yields 0, 1, 2 and so on for a client's loop, with a pause before each number, until the workload is stopped.
    pub(super) fn turns(&self) -> impl Iterator<Item = u64> {
        (0..).inspect(|_| self.rest()).take_while(|_| self.goes_on())
    }

    pub(super) fn goes_on(&self) -> bool {
        !self.stop.load(Ordering::Relaxed)
    }

    /// Returns a value that no other write has.
    pub(super) fn next_value(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn micros(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).expect("a run ends")
    }

    /// Returns the current prefix of the keys.
    pub(super) fn prefix(&self) -> String {
        format!("e{}/", self.began.elapsed().as_micros() / EPOCH.as_micros())
    }
}

/// The recorded operations of a client.
#[derive(Debug, Default)]
pub(super) struct Recording {
    pub(super) history: History,
    /// Key, value and `ModifyIndex` of every successful read.
    pub(super) seen: Vec<(String, u64, u64)>,
    /// Number of requests that certainly changed nothing.
    pub(super) refused: u64,
    pub(super) abandoned: Vec<Abandoned>,
}

pub(super) fn merged(notes: &mut [Recording]) -> History {
    let mut history = History::new();
    for (key, operations) in notes.iter_mut().flat_map(|notes| std::mem::take(&mut notes.history)) {
        history.entry(key).or_default().extend(operations);
    }
    history
}

pub(super) struct Client<'a> {
    number: usize,
    workload: &'a Workload,
    rng: SmallRng,
    /// Last read content and index of each key.
    known: BTreeMap<String, (Content, u64)>,
    /// For each agent that did not answer, the time until which it gets no requests.
    avoided: Vec<Option<Instant>>,
    /// Replaces the workload's time limit of a response.
    patience: Option<Duration>,
    notes: Recording,
}

impl<'a> Client<'a> {
    pub(super) fn new(number: usize, workload: &'a Workload, rng: SmallRng) -> Self {
        let avoided = vec![None; workload.agents.len()];
        Self { number, workload, rng, known: BTreeMap::new(), avoided, patience: None, notes: Recording::default() }
    }

    pub(super) fn run(mut self) -> Recording {
        while self.workload.goes_on() {
            if let Some(agent) = self.workload.burst_agent() {
                self.burst(agent);
            } else if let Some(agent) = self.agent() {
                self.step(agent);
            } else {
                std::thread::sleep(Duration::from_millis(10));
                continue;
            }
            self.workload.pace();
        }
        self.finish()
    }

    /// Under a heavy load, writes new values to a key at one agent after another, until one is acknowledged. A key with
    /// an abandoned write is then left alone, so that the final read sees that write if it lands late.
    pub(super) fn run_impatiently(mut self) -> Recording {
        self.patience = Some(SHORT_PATIENCE);
        let mut agents = (0..self.workload.agents.len()).cycle();
        while self.workload.goes_on() {
            let key = format!("retried/c{}/{}", self.number, self.notes.abandoned.len());
            while self.workload.is_heavy.load(Ordering::Relaxed) && self.workload.goes_on() {
                let write = Action::Write(self.workload.next_value());
                if self.perform(&key, agents.next().expect("a cycle"), write, 0) {
                    break;
                }
                std::thread::sleep(BURST);
            }
            std::thread::sleep(BEAT);
        }
        self.finish()
    }

    /// Sends requests without a pause, until one fails. Returns whether all have succeeded.
    ///
    /// Most read a key that only this client writes, at another agent, so that no concurrent write can explain a stale
    /// value. The writes have `?cas`, so that a repetition which is executed again has another result.
    pub(super) fn burst(&mut self, agent: usize) -> bool {
        let key = format!("{}c{}", self.workload.prefix(), self.number);
        (0..BURST_TURNS).all(|_| match self.rng.random_range(0..4) {
            0 => self.step(agent),
            1 => self.read(&key, agent),
            _ => {
                let count = self.workload.agents.len();
                let writer = (agent + self.rng.random_range(1..count)) % count;
                let (expects, index) = self.known.get(&key).copied().unwrap_or_default();
                let write = Action::Cas { expects, value: self.workload.next_value() };
                self.perform(&key, writer, write, index) && self.read(&key, agent)
            }
        })
    }

    pub(super) fn read(&mut self, key: &str, agent: usize) -> bool {
        self.perform(key, agent, Action::Read, 0)
    }

    /// Returns the keys that this client has written.
    pub(super) fn keys(&self) -> Vec<String> {
        let has_write = |operations: &[Operation]| operations.iter().any(|operation| operation.action != Action::Read);
        self.notes.history.iter().filter(|(_, operations)| has_write(operations)).map(|(key, _)| key.clone()).collect()
    }

    pub(super) fn finish(self) -> Recording {
        self.notes
    }

    fn agent(&mut self) -> Option<usize> {
        let at = self.rng.random_range(0..self.avoided.len());
        let is_avoided = |until: &Option<Instant>| until.is_some_and(|until| now() < until);
        let order = (0..self.avoided.len()).map(|n| (at + n) % self.avoided.len());
        order.into_iter().find(|agent| !is_avoided(&self.avoided[*agent]))
    }

    /// Sends any request for a key that all clients share.
    fn step(&mut self, agent: usize) -> bool {
        let key = format!("{}k{}", self.workload.prefix(), self.rng.random_range(0..KEYS));
        let (action, index) = self.choose(&key);
        self.perform(&key, agent, action, index)
    }

    /// Sends a request and records it. Returns whether its response has a result.
    fn perform(&mut self, key: &str, agent: usize, action: Action, index: u64) -> bool {
        let began = self.workload.micros();
        let answer = ask(
            self.workload.agents[agent],
            &self.line(key, action, index),
            &self.body(action),
            self.patience.unwrap_or_else(|| self.workload.answer_limit()),
        );
        let ended = self.workload.micros();
        if answer.is_err() {
            self.avoided[agent] = Some(now() + self.workload.answer_limit() / 2);
        }
        let Some(outcome) = outcome(action, &answer) else {
            self.notes.refused += 1;
            std::thread::sleep(Duration::from_millis(2));
            return false;
        };
        if let (Action::Write(value) | Action::Cas { value, .. }, Outcome::Unknown) = (action, outcome) {
            self.notes.abandoned.push(Abandoned { key: key.to_owned(), value, agent, waited: began..ended });
        }
        let ended = if outcome == Outcome::Unknown { u64::MAX } else { ended };
        if let (Outcome::Found(held), Ok(answer)) = (outcome, &answer) {
            self.workload.progress.record(Request::Read, began);
            let index = held.and_then(|_| pair(answer)).map_or(0, |(_, index)| index);
            self.known.insert(key.to_owned(), (held, index));
            if let Some(value) = held {
                self.notes.seen.push((key.to_owned(), value, index));
            }
        }
        if matches!(outcome, Outcome::Done | Outcome::Was(_)) {
            self.workload.progress.record(Request::Write, began);
            self.workload.acknowledged.fetch_add(1, Ordering::Relaxed);
        }
        if outcome == Outcome::Unknown && action == Action::Read {
            return false;
        }
        let operation = Operation { client: self.number, agent, action, outcome, began, ended };
        self.notes.history.entry(key.to_owned()).or_default().push(operation);
        outcome != Outcome::Unknown
    }

    /// Chooses an action, and the index for its condition.
    fn choose(&mut self, key: &str) -> (Action, u64) {
        let value = self.workload.next_value();
        let known = self.known.get(key).copied();
        match (self.rng.random_range(0..100), known) {
            (0..38, _) => (Action::Read, 0),
            (38..64, _) | (_, None) => (Action::Write(value), 0),
            (64..94, Some((expects, index))) => (Action::Cas { expects, value }, index),
            (_, Some((Some(expects), index))) => (Action::Delete { expects }, index),
            (_, Some((None, _))) => (Action::Read, 0),
        }
    }

    fn line(&self, key: &str, action: Action, index: u64) -> String {
        let how = match self.workload.reads {
            Reads::Consistent => "consistent",
            Reads::Stale => "stale",
        };
        match action {
            Action::Read => format!("GET /v1/kv/{key}?{how}"),
            Action::Write(_) => format!("PUT /v1/kv/{key}"),
            Action::Cas { .. } => format!("PUT /v1/kv/{key}?cas={index}"),
            Action::Delete { .. } => format!("DELETE /v1/kv/{key}?cas={index}"),
        }
    }

    /// Returns the value with padding of random length.
    fn body(&mut self, action: Action) -> String {
        let (Action::Write(value) | Action::Cas { value, .. }) = action else { return String::new() };
        let padding = self.rng.random_range(0..1_500);
        format!("{value} {}", ".".repeat(padding))
    }
}

/// Interprets a response. Returns none if the request certainly changed nothing and the response has no information.
fn outcome(action: Action, answer: &Result<Answer, RequestError>) -> Option<Outcome> {
    let answer = match answer {
        Ok(answer) => answer,
        Err(RequestError::NeverSent) => return None,
        Err(RequestError::NoAnswer) => return Some(Outcome::Unknown),
    };
    match (answer.status, action, answer.body.trim()) {
        (200, Action::Read, _) => Some(Outcome::Found(Some(pair(answer)?.0))),
        (404, Action::Read, _) => Some(Outcome::Found(None)),
        (_, Action::Read, _) => None,
        (200, Action::Write(_), "true") => Some(Outcome::Done),
        (200, _, "true") => Some(Outcome::Was(true)),
        (200, _, "false") => Some(Outcome::Was(false)),
        // Errors that guarantee that the write was not appended.
        (500, _, text) if is_refusal(text) => None,
        _ => Some(Outcome::Unknown),
    }
}

/// Whether an error text guarantees that nothing was written. Only its end is compared, since a forwarded error begins
/// with `rpc error making call: `.
fn is_refusal(text: &str) -> bool {
    let is_overtaken = text.contains("could replace a later one") && !text.contains("is unknown");
    let reasons = ["No cluster leader", "not the leader", "No known Consul servers"];
    is_overtaken || reasons.iter().any(|reason| text.ends_with(reason))
}

/// Returns value and `ModifyIndex` of the only key in the body.
fn pair(answer: &Answer) -> Option<(u64, u64)> {
    read(&answer.json()[0])
}

/// Returns value and `ModifyIndex` of a key in JSON.
pub(super) fn read(pair: &serde_json::Value) -> Option<(u64, u64)> {
    let value = STANDARD.decode(pair["Value"].as_str()?).ok()?;
    let text = String::from_utf8(value).ok()?;
    Some((text.split(' ').next()?.parse().ok()?, pair["ModifyIndex"].as_u64()?))
}
