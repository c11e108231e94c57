//! Power losses at any moment: synced pages and names are kept, and any others may be. Nothing acknowledged may be
//! lost, and the log must open.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use agent_store::command::{Command, KvCommand};
use futures_util::FutureExt as _;
use openraft::alias::OneshotReceiverOf;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt as _;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use shared_time::WallTime;

use super::*;
use crate::storage::crash_disk::CrashDisk;
use crate::storage::record::SnapshotMetadata;
use crate::storage::snapshot::Snapshots;
use crate::types::{Proposal, ServerId};

fn open(disk: &Arc<CrashDisk>) -> LogStore {
    open_with(disk, |text| panic!("the log failed: {text}"))
}

fn open_with(disk: &Arc<CrashDisk>, on_failure: impl Fn(&str) + Send + Sync + 'static) -> LogStore {
    match LogStore::open(disk.dir("a disk that crashes", "log"), 4 << 10, false, Box::new(on_failure)) {
        Ok((log, _)) => log,
        Err(error) => panic!("it does not open: {error}"),
    }
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    let command =
        Command::Kv(KvCommand::Set { key: format!("{term}/{index}"), value: vec![7; bytes].into(), flags: 0 });
    let proposal = Proposal { at: WallTime::from_micros(1), waited_ms: None, command: command.into() };
    Entry { log_id: LogId::new_term_index(term, index), payload: Payload::Normal(proposal) }
}

/// The expected content of the log, and how much of it was acknowledged.
#[derive(Default)]
struct Model {
    entries: BTreeMap<u64, Entry>,
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// Batches that are not yet acknowledged: the index after each one, and its answer.
    waiting: Vec<(u64, OneshotReceiverOf<Config, io::Result<()>>)>,
    /// Entries before this one are acknowledged.
    acked: u64,
}

impl Model {
    fn next(&self) -> u64 {
        let after = self.purged.map_or(0, |id| id.index + 1);
        self.entries.last_key_value().map_or(after, |(index, _)| (index + 1).max(after))
    }

    fn collect(&mut self) {
        while let Some((end, answer)) = self.waiting.first_mut() {
            let Some(result) = answer.now_or_never() else { break };
            result.expect("answered").expect("appended");
            self.acked = self.acked.max(*end);
            self.waiting.remove(0);
        }
    }

    async fn step(&mut self, log: &mut LogStore, term: u64, rng: &mut SmallRng) {
        match rng.random_range(0..20) {
            0 => {
                let vote = Vote::new(term, ServerId(u128::from(rng.random_range(1..4_u64))));
                log.save_vote(&vote).await.expect("saved");
                self.vote = Some(vote);
            }
            // In this model, acknowledged entries count as committed, and so are never truncated.
            1 if self.next() > self.acked => {
                let from = rng.random_range(self.acked..self.next());
                let last = from.checked_sub(1).map(|at| self.entries.get(&at).map_or(0, |e| e.log_id.leader_id.term));
                let after = last.map(|term| LogId::new_term_index(term, from - 1));
                log.truncate_after(after).await.expect("cut");
                self.entries.retain(|index, _| *index < from);
                self.waiting.iter_mut().for_each(|(end, _)| *end = from.min(*end));
            }
            2 if self.acked > 0 => {
                let Some(id) = self.entries.get(&rng.random_range(0..self.acked)).map(|e| e.log_id) else { return };
                log.purge(id).await.expect("purged");
                self.purged = self.purged.max(Some(id));
                self.entries.retain(|index, _| *index > id.index);
            }
            3 => {
                let committed = self.acked.checked_sub(1).and_then(|at| self.entries.get(&at)).map(|e| e.log_id);
                log.save_committed(committed).await.expect("saved");
            }
            4 => tokio::task::yield_now().await,
            _ => {
                let first = self.next();
                let count = rng.random_range(1..5);
                let batch: Vec<Entry> =
                    (first..first + count).map(|i| entry(term, i, rng.random_range(0..700))).collect();
                let (call, answer) = Config::oneshot();
                log.append(batch.clone(), IOFlushed::signal(call)).await.expect("taken");
                self.entries.extend(batch.into_iter().map(|e| (e.log_id.index, e)));
                self.waiting.push((first + count, answer));
                if rng.random_bool(0.5) {
                    let (end, answer) = self.waiting.pop().expect("just pushed");
                    answer.await.expect("answered").expect("appended");
                    self.acked = self.acked.max(end);
                }
            }
        }
        self.collect();
    }

    /// Checks the log after a crash, and continues from its content.
    async fn check(&mut self, log: &mut LogStore) {
        let state = log.get_log_state().await.expect("a state");
        let entries = log.try_get_log_entries(..).await.expect("readable");
        let next = state.last_log_id.map_or(0, |id| id.index + 1);
        assert!(next >= self.acked, "acknowledged up to {}, there up to {next}", self.acked);
        for found in &entries {
            if let Some(written) = self.entries.get(&found.log_id.index) {
                assert!(found.log_id.index >= self.acked || written == found, "another entry {}", found.log_id);
            }
        }
        for index in self.entries.keys().filter(|index| **index < self.acked) {
            assert!(entries.iter().any(|e| e.log_id.index == *index), "entry {index} is lost");
        }
        let vote = log.read_vote().await.expect("a vote");
        assert_eq!(vote, self.vote, "a vote that was saved");
        self.entries = entries.into_iter().map(|e| (e.log_id.index, e)).collect();
        self.purged = state.last_purged_log_id;
        self.waiting.clear();
    }
}

#[tokio::test]
async fn acknowledged_entries_survive_every_crash() {
    let mut rng = SmallRng::seed_from_u64(printed_seed());
    for _ in 0..20 {
        let mut disk = CrashDisk::new(0);
        let mut model = Model::default();
        for term in 1..20 {
            let mut log = open(&disk);
            model.check(&mut log).await;
            for _ in 0..rng.random_range(0..30) {
                model.step(&mut log, term, &mut rng).await;
            }
            // The answers are collected before the crash: later ones do not count as acknowledged.
            model.collect();
            let after = disk.crash(&mut rng);
            log.close().await;
            disk = after;
        }
    }
}

async fn append(log: &mut LogStore, entries: Vec<Entry>) -> io::Result<()> {
    let (call, answer) = Config::oneshot();
    log.append(entries, IOFlushed::signal(call)).await?;
    answer.await.map_err(io::Error::other)?
}

/// After a failed sync the kernel may take pages for clean that never reached the disk. They read back as written until
/// the power fails.
#[tokio::test]
async fn pages_of_a_failed_sync_are_written_again_before_new_entries() {
    for seed in 0..50 {
        let mut rng = SmallRng::seed_from_u64(seed);
        let disk = CrashDisk::new(seed);
        let mut log = open_with(&disk, |_| {});
        append(&mut log, vec![entry(1, 0, 100)]).await.expect("written");
        disk.harm(|faults| faults.next_sync_fails = true);
        append(&mut log, vec![entry(1, 1, 500)]).await.expect_err("the sync fails");
        log.close().await;
        // The restarted agent finds all entries and continues after them.
        let mut log = open(&disk);
        let next = log.get_log_state().await.expect("a state").last_log_id.map_or(0, |id| id.index + 1);
        append(&mut log, vec![entry(2, next, 100)]).await.expect("written");
        log.close().await;
        let mut log = open(&disk.crash(&mut rng));
        let entries = log.try_get_log_entries(..).await.expect("readable");
        assert_eq!(entries.len() as u64, next + 1, "seed {seed}: what was acknowledged is lost");
    }
}

/// Returns the seed in `CRASH_SEED`, or a random one.
fn printed_seed() -> u64 {
    let given = std::env::var("CRASH_SEED").ok().map(|text| text.parse().expect("a number in CRASH_SEED"));
    let seed = given.unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().0);
    println!("CRASH_SEED={seed}");
    seed
}

#[test]
fn a_written_snapshot_survives_every_crash() {
    let mut rng = SmallRng::seed_from_u64(printed_seed());
    for _ in 0..50 {
        let mut disk = CrashDisk::new(0);
        let mut written: u64 = 0;
        for index in 1..10 {
            let snapshots = Snapshots::open(disk.dir("a disk that crashes", "snapshots"), None, |_| {}).expect("opens");
            let found = snapshots.newest().and_then(|body| body.meta.last).map_or(0, |id| id.index);
            assert!(found >= written, "snapshot {written} is lost, {found} is there");
            let last = Some(LogId::new_term_index(1, index));
            let meta = SnapshotMetadata { last, ..SnapshotMetadata::default() };
            let mut after = None;
            let result = snapshots.write(&meta, |out| {
                out.write_all(&vec![1; 10_000])?;
                if rng.random_bool(0.3) {
                    after = Some(disk.crash(&mut rng));
                }
                Ok(())
            });
            result.expect("written");
            if after.is_none() {
                written = index;
            }
            let after = after.unwrap_or_else(|| disk.crash(&mut rng));
            disk = after;
        }
    }
}
