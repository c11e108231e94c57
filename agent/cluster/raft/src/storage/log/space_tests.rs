//! Full disks, and truncated log files.

use std::path::Path;
use std::time::Duration;

use futures_util::FutureExt as _;
use openraft::storage::RaftLogStorageExt as _;

use super::tests::{SMALL_SEGMENT_BYTES, indexes, set};
use super::*;
use crate::storage::crash_disk::CrashDisk;
use crate::storage::file::{MemoryDisk, RealDisk};
use crate::types::{ServerId, Vote};

fn open(disk: Arc<dyn Disk>) -> Result<LogStore, RecoverError> {
    let on_failure = Box::new(|text: &str| panic!("the log failed: {text}"));
    LogStore::open(disk, SMALL_SEGMENT_BYTES, false, on_failure).map(|(log, _)| log)
}

/// Appends entries until there is no space, as Raft does. Returns the next index.
async fn fill(log: &mut LogStore, mut next: u64) -> u64 {
    while log.has_space(100, Duration::ZERO).await.is_ok() {
        log.blocking_append([set(1, next, 40)]).await.expect("appended");
        next += 1;
    }
    next
}

#[tokio::test]
async fn a_log_on_a_full_disk_refuses_entries_and_takes_votes_until_there_is_space() {
    let disk = CrashDisk::new(1);
    let mut log = open(disk.dir("a small disk", "log")).expect("a log");
    disk.harm(|faults| faults.full = true);
    let next = fill(&mut log, 0).await;
    assert!((5..100).contains(&next), "what was allocated is used: {next} entries");
    let reason = log.has_space(100, Duration::ZERO).await.expect_err("full").reason;
    assert!(reason.starts_with("no space for the Raft log in a small disk/log: "), "{reason}");
    for term in 2..10 {
        log.save_vote(&Vote::new(term, ServerId(1))).await.expect("saved on a full disk");
    }
    disk.harm(|faults| faults.full = false);
    log.has_space(100, Duration::from_secs(60)).await.expect("space again");
    assert!(log.no_space().borrow().is_none());
    log.blocking_append([set(9, next, 40)]).await.expect("appended");
    log.close().await;
    let log = open(disk.dir("a small disk", "log")).expect("opens");
    assert_eq!(indexes(&log).await.len() as u64, next + 1);
    log.close().await;
}

#[tokio::test]
async fn a_disk_stays_full_while_entries_wait_that_do_not_fit() {
    let disk = CrashDisk::new(1);
    let log = open(disk.dir("a small disk", "log")).expect("a log");
    disk.harm(|faults| faults.full = true);
    let first = log.has_space(6_000, Duration::ZERO).await.expect_err("full");
    let later = log.has_space(6_000, Duration::from_millis(1_500)).await.expect_err("still full");
    assert_eq!(later.since, first.since);
    log.has_space(100, Duration::ZERO).await.expect("a small entry fits");
    log.close().await;
}

#[tokio::test]
async fn entries_appended_without_space_wait_for_it() {
    let disk = CrashDisk::new(1);
    let mut log = open(disk.dir("a small disk", "log")).expect("a log");
    disk.harm(|faults| faults.full = true);
    let mut other = log.clone();
    let mut appended = std::pin::pin!(other.blocking_append([set(1, 0, 6_000)]));
    assert!(appended.as_mut().now_or_never().is_none());
    let mut no_space = log.no_space();
    no_space.wait_for(Option::is_some).await.expect("the log runs");
    assert!(log.has_space(1, Duration::ZERO).await.is_err(), "nothing may follow entries that wait");
    assert!(appended.as_mut().now_or_never().is_none());
    disk.harm(|faults| faults.full = false);
    appended.await.expect("appended");
    log.blocking_append([set(1, 1, 40)]).await.expect("appended");
    log.close().await;
}

#[tokio::test]
async fn closing_a_log_does_not_wait_for_a_full_disk() {
    let disk = CrashDisk::new(1);
    let reason = Arc::new(Mutex::new(String::new()));
    let on_reason = Arc::clone(&reason);
    let on_failure = Box::new(move |text: &str| *on_reason.lock() = text.to_owned());
    let dir = disk.dir("a small disk", "log");
    let (log, _) = LogStore::open(dir, SMALL_SEGMENT_BYTES, false, on_failure).expect("a log");
    disk.harm(|faults| faults.full = true);
    let mut other = log.clone();
    let mut appended = std::pin::pin!(other.blocking_append([set(1, 0, 6_000)]));
    assert!(appended.as_mut().now_or_never().is_none());
    log.stop_waiting();
    appended.await.expect_err("it has no space");
    log.close().await;
    assert!(reason.lock().contains("a small disk"));
}

#[tokio::test]
async fn a_full_disk_shows_in_the_usage_and_a_purge_to_its_point_deletes_segments() {
    let disk = CrashDisk::new(1);
    let dir = disk.dir("a small disk", "log");
    let mut log = open(Arc::clone(&dir) as _).expect("a log");
    log.blocking_append((0..100).map(|index| set(1, index, 40)).collect::<Vec<_>>()).await.expect("appended");
    disk.harm(|faults| faults.full = true);
    let applied = Some(fill(&mut log, 100).await - 1);
    let usage = log.usage().borrow().clone();
    assert!(usage.is_snapshot_due(Coverage { last: None, bytes: 0 }, applied));
    let upto = usage.purge_point(Coverage { last: applied, bytes: 0 }).expect("something to purge");
    let files = dir.list().expect("names").len();
    log.purge_now(LogId::new_term_index(1, upto)).await.expect("purged");
    assert!(dir.list().expect("names").len() <= files.div_ceil(2));
    log.close().await;
}

/// A segment of any size must not look truncated, also to earlier releases, which apply the same rule.
#[tokio::test]
async fn a_log_opens_wherever_its_entries_end_in_a_small_segment() {
    for bytes in 3_600..4_000 {
        let disk: Arc<dyn Disk> = Arc::new(MemoryDisk::default());
        let mut log = open(Arc::clone(&disk)).expect("a log");
        log.blocking_append([set(1, 0, bytes)]).await.expect("appended");
        log.close().await;
        let recovered = recover::recover(&*disk, SEGMENT_BYTES, true).expect("opens").expect("is there");
        assert_eq!(recovered.index.next(), 1);
    }
}

/// The power fails right after a truncation returned, and before anything else is written.
#[tokio::test]
async fn a_truncation_survives_a_power_loss() {
    let mut rng = <rand::rngs::SmallRng as rand::SeedableRng>::seed_from_u64(7);
    for seed in 0..20 {
        let disk = CrashDisk::new(seed);
        let mut log = open(disk.dir("a disk that crashes", "log")).expect("a log");
        log.blocking_append((0..10).map(|index| set(1, index, 40)).collect::<Vec<_>>()).await.expect("appended");
        log.truncate_after(Some(LogId::new_term_index(1, 4))).await.expect("truncated");
        // There is nothing to truncate, so this must not wait.
        log.truncate_after(Some(LogId::new_term_index(1, 4))).await.expect("truncated");
        let after = disk.crash(&mut rng);
        log.close().await;
        let log = open(after.dir("a disk that crashes", "log")).expect("opens");
        assert_eq!(indexes(&log).await, [0, 1, 2, 3, 4], "seed {seed}");
        log.close().await;
    }
}

async fn open_truncated(dir: &Path, size: u64) -> Result<usize, String> {
    let disk = || Arc::new(RealDisk::open(dir.to_owned()).expect("a directory"));
    let file = dir.join(frame::segment_name(1));
    let mut log = open(disk()).expect("a log");
    log.blocking_append((0..10).map(|index| set(1, index, 40)).collect::<Vec<_>>()).await.expect("appended");
    log.close().await;
    std::fs::File::options().write(true).open(&file).and_then(|file| file.set_len(size)).expect("cut");
    match open(disk()) {
        Ok(log) => {
            let count = indexes(&log).await.len();
            log.close().await;
            Ok(count)
        }
        Err(error) => {
            assert_eq!(file.metadata().expect("there").len(), size, "nothing was changed");
            Err(error.to_string())
        }
    }
}

#[tokio::test]
async fn a_truncated_log_is_refused_with_the_next_step() {
    let whole = {
        let dir = tempfile::tempdir().expect("a directory");
        let (log, _) = super::tests::open(&(Arc::new(RealDisk::open(dir.path().to_owned()).expect("a disk")) as _))
            .expect("a log");
        log.clone()
            .blocking_append((0..10).map(|index| set(1, index, 40)).collect::<Vec<_>>())
            .await
            .expect("appended");
        let end = log.shared.lock().end();
        log.close().await;
        end
    };
    for size in [200, whole - 70, whole - 8, whole, whole + 8] {
        let dir = tempfile::tempdir().expect("a directory");
        let refused = open_truncated(dir.path(), size).await.expect_err("refused");
        let file = dir.path().join(frame::segment_name(1));
        let next_step = format!("truncate -s {SMALL_SEGMENT_BYTES} {}", file.display());
        assert!(refused.contains("was truncated") && refused.ends_with(&next_step), "{size}: {refused}");
        std::fs::File::options().write(true).open(&file).and_then(|f| f.set_len(SMALL_SEGMENT_BYTES)).expect("longer");
        let log = open(Arc::new(RealDisk::open(dir.path().to_owned()).expect("a disk"))).expect("opens");
        assert!(indexes(&log).await.len() <= 10);
        log.close().await;
    }
    // A file that was truncated behind its last entry has lost nothing, and opens.
    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(open_truncated(dir.path(), whole + 64).await, Ok(10));
}
