//! The clients of a simulation. They report each operation and its result to the judge.

use std::sync::Arc;
use std::time::Duration;

use agent_store::command::{Command, KvCommand, LockFields, NodeFields, Registration, SessionCommand, SessionFields};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng, SeedableRng};
use shared_events::Role;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::disk::held;
use super::history::{Act, OpResult};
use super::judge::Judge;
use super::schedule::Bug;
use crate::WriteError;
use crate::node::Raft;

const KEYS: u32 = 5;
const PAUSE_MS: u64 = 60;
const VALUE_BYTES_MAX: usize = 300;
/// Time limit of an operation. After that its outcome is unknown.
const PATIENCE: Duration = Duration::from_secs(3);

/// The running servers, by machine.
pub(crate) type RunningServers = Arc<Mutex<Vec<Option<Raft>>>>;

/// Returns the server that considers itself leader; the one with the highest term if there are several.
pub(crate) fn leader(running: &RunningServers) -> Option<Raft> {
    let running = held(running).clone();
    let leads = |raft: &Raft| raft.state().borrow().role == Role::Leader;
    running.into_iter().flatten().filter(leads).max_by_key(|raft| raft.state().borrow().term)
}

pub(crate) struct Client {
    pub(crate) name: String,
    pub(crate) rng: SmallRng,
    pub(crate) running: RunningServers,
    pub(crate) judge: Arc<Mutex<Judge>>,
    pub(crate) bug: Option<Bug>,
    count: u64,
    /// The session with which this client locks keys.
    session: Option<Uuid>,
}

impl Client {
    pub(crate) fn new(
        name: String,
        seed: u64,
        running: &RunningServers,
        judge: &Arc<Mutex<Judge>>,
        bug: Option<Bug>,
    ) -> Self {
        let rng = SmallRng::seed_from_u64(seed);
        Self { name, rng, running: Arc::clone(running), judge: Arc::clone(judge), bug, count: 0, session: None }
    }

    pub(crate) async fn run(mut self) {
        loop {
            sleep(Duration::from_millis(self.rng.random_range(1..=PAUSE_MS))).await;
            let Some(raft) = self.server() else { continue };
            let key = format!("key/{}", self.rng.random_range(0..KEYS));
            match self.rng.random_range(0..14) {
                0..4 => self.read(&raft, key).await,
                4..8 => {
                    let value = self.value();
                    let command = KvCommand::Set { key: key.clone(), value: value.clone().into(), flags: 0 };
                    self.write(&raft, key, command, Act::Set(value)).await;
                }
                10..14 => self.contend(&raft, key).await,
                _ => {
                    // The index may be outdated; then the write fails.
                    let (index, _) = seen(&raft, &key);
                    let value = self.value();
                    let command = KvCommand::Cas { key: key.clone(), value: value.clone().into(), flags: 0, index };
                    self.write(&raft, key, command, Act::Cas(value, index)).await;
                }
            }
        }
    }

    /// Locks or releases a key, or begins or ends the session for that.
    async fn contend(&mut self, raft: &Raft, key: String) {
        let Some(session) = self.session else {
            let id = Uuid::from_u128(self.rng.random());
            let node = NodeFields { name: self.name.clone(), ..NodeFields::default() };
            let register = Registration { node, ..Registration::default() }.into();
            let fields = SessionFields { id, node: self.name.clone(), ..SessionFields::default() };
            let create = Command::Session(SessionCommand::Create(Box::new(fields)));
            for command in [register, create] {
                // The session is remembered even without an answer, since it may exist nevertheless.
                let _ = timeout(PATIENCE, raft.write(command)).await;
            }
            self.session = Some(id);
            return;
        };
        let value = self.value();
        let fields = Box::new(LockFields { key: key.clone(), value: value.clone().into(), flags: 0, session });
        match self.rng.random_range(0..10) {
            0..5 => self.write(raft, key, KvCommand::Lock(fields), Act::Set(value)).await,
            5..9 => self.write(raft, key, KvCommand::Unlock(fields), Act::Set(value)).await,
            _ => {
                let end = if self.rng.random() {
                    SessionCommand::Destroy { id: session }
                } else {
                    SessionCommand::Expire { ids: vec![session] }
                };
                let _ = timeout(PATIENCE, raft.write(Command::Session(end))).await;
                self.session = None;
            }
        }
    }

    /// Chooses a server, mostly one that considers itself leader.
    fn server(&mut self) -> Option<Raft> {
        let all: Vec<Raft> = held(&self.running).iter().flatten().cloned().collect();
        let lead: Vec<Raft> = all.iter().filter(|raft| raft.state().borrow().role == Role::Leader).cloned().collect();
        let some = if lead.is_empty() || self.rng.random_bool(0.1) { all } else { lead };
        some.choose(&mut self.rng).cloned()
    }

    /// Returns a unique value.
    fn value(&mut self) -> Vec<u8> {
        self.count += 1;
        let mut value = format!("{}/{} ", self.name, self.count);
        value.extend(std::iter::repeat_n('.', self.rng.random_range(0..VALUE_BYTES_MAX)));
        value.into_bytes()
    }

    async fn write(&mut self, raft: &Raft, key: String, command: KvCommand, act: Act) {
        let op = held(&self.judge).begin(&key, act);
        let result = match timeout(PATIENCE, raft.write(Command::Kv(command))).await {
            Ok(Ok((index, outcome))) => OpResult::Wrote(index, outcome),
            Ok(Err(WriteError::NotLeader | WriteError::NoSpace(_))) => OpResult::Refused,
            Ok(Err(WriteError::Unknown(_))) | Err(_) => OpResult::Unknown,
        };
        held(&self.judge).end(op, result);
    }

    async fn read(&mut self, raft: &Raft, key: String) {
        let op = held(&self.judge).begin(&key, Act::Read);
        let served = if self.bug == Some(Bug::ReadsWithoutBarrier) {
            true
        } else {
            matches!(timeout(PATIENCE, raft.barrier()).await, Ok(Ok(())))
        };
        let result = if served { Some(seen(raft, &key)) } else { None };
        held(&self.judge).end(op, result.map_or(OpResult::Unknown, |(index, value)| OpResult::Saw(index, value)));
    }
}

/// Returns modify index and value of a key on this server.
fn seen(raft: &Raft, key: &str) -> (u64, Vec<u8>) {
    match raft.store().kv_entry(key) {
        Some(pair) => (pair.modify_index, pair.value.to_vec()),
        None => (0, Vec::new()),
    }
}
