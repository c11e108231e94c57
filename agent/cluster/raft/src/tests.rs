//! One whole Raft server without peers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::tasks::Tasks;
use agent_store::command::{Command, KvCommand, Outcome};
use openraft::async_runtime::WatchReceiver as _;
use shared_events::Role;
use tokio::sync::mpsc;

use super::*;

pub(super) fn options(dir: Option<PathBuf>) -> Options {
    Options {
        dir,
        node_id: uuid::Uuid::from_u128(7),
        node_name: "one".to_owned(),
        address: "127.0.0.1:8300".to_owned(),
        multiplier: 1,
        bootstrap: true,
        retention: crate::Retention {
            snapshot_threshold: 16_384,
            snapshot_interval: Duration::from_secs(30),
            trailing_logs: 10_240,
        },
    }
}

/// Waits until the server leads.
pub(super) async fn leads(raft: &Raft) {
    let mut state = raft.state();
    let led = state.wait_for(|s| s.role == Role::Leader && s.confirmed && s.applied > 0);
    let led = tokio::time::timeout(Duration::from_secs(30), led).await.map(|led| led.is_ok());
    assert!(matches!(led, Ok(true)), "no leader: {:?}", *raft.state().borrow());
}

#[tokio::test]
async fn a_lone_voter_leads_at_once() {
    let tasks = Tasks::new();
    let (notices, mut received) = mpsc::channel(64);
    let raft = Raft::open(options(None), &tasks, notices, Arc::new(|_, _| {})).await.expect("opens");
    leads(&raft).await;
    raft.barrier().await.expect("reads as the leader");
    raft.shutdown().await;
    assert!(tasks.end(Duration::from_secs(30)).await, "every task ends");
    let mut seen = Vec::new();
    while let Ok(notice) = received.try_recv() {
        seen.push(notice);
    }
    assert!(seen.iter().any(|n| matches!(n, Notice::Raft(RaftEvent::LeaderElected { term: 1, .. }))), "{seen:?}");
}

#[tokio::test]
async fn an_operation_on_a_stopped_server_does_not_wait() {
    let tasks = Tasks::new();
    let (notices, _notices) = mpsc::channel(64);
    let raft = Raft::open(options(None), &tasks, notices, Arc::new(|_, _| {})).await.expect("opens");
    leads(&raft).await;
    raft.shutdown().await;
    assert!(tasks.end(Duration::from_secs(30)).await, "every task ends");
    let day = Duration::from_secs(86_400);
    let ordered = tokio::time::timeout(Duration::from_secs(30), raft.operate(Operation::Transfer(None), day)).await;
    assert!(matches!(ordered, Ok(Err(ChangeError::NotLeader))), "{ordered:?}");
}

pub(super) fn set(key: &str, value: &str) -> Command {
    Command::Kv(KvCommand::Set { key: key.to_owned(), value: value.as_bytes().to_vec().into(), flags: 0 })
}

pub(super) fn value(raft: &Raft, key: &str) -> Option<String> {
    raft.store().kv_entry(key).map(|pair| String::from_utf8_lossy(&pair.value).into_owned())
}

pub(super) async fn open_in(
    dir: &std::path::Path,
    change: impl Fn(&mut Options),
) -> (Raft, Tasks, mpsc::Receiver<Notice>) {
    let tasks = Tasks::new();
    let (notices, received) = mpsc::channel(4_096);
    let mut options = options(Some(dir.join("raft")));
    change(&mut options);
    let raft = Raft::open(options, &tasks, notices, Arc::new(|_, _| {})).await.expect("opens");
    leads(&raft).await;
    (raft, tasks, received)
}

pub(super) async fn end(raft: Raft, tasks: Tasks) {
    raft.shutdown().await;
    assert!(tasks.end(Duration::from_secs(30)).await, "every task ends");
}

#[tokio::test]
async fn writes_survive_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    let (first, outcome) = raft.write(set("a", "1")).await.expect("written");
    assert_eq!(outcome, Outcome::Done);
    assert_eq!(value(&raft, "a").as_deref(), Some("1"), "an acknowledged write is readable");
    let (second, _) = raft.write(set("b", "2")).await.expect("written");
    assert_eq!(second, first + 1);
    let term = raft.state().borrow().term;
    end(raft, tasks).await;
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    raft.barrier().await.expect("reads as the leader");
    assert_eq!((value(&raft, "a").as_deref(), value(&raft, "b").as_deref()), (Some("1"), Some("2")));
    assert_eq!(raft.state().borrow().term, term + 1, "a restart is a new term");
    end(raft, tasks).await;
}

/// Writes `keys` keys, and waits for a snapshot after each half.
async fn write_with_snapshots(raft: &Raft, keys: u64) {
    for at in 0..keys {
        raft.write(set(&format!("key/{at}"), "x")).await.expect("written");
        if (at + 1) % (keys / 2) == 0 {
            until(raft, "a snapshot", |s| s.snapshot > at).await;
        }
    }
}

#[tokio::test]
async fn a_snapshot_replaces_the_entries_before_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let small = |options: &mut Options| {
        options.retention.snapshot_threshold = 1;
        options.retention.trailing_logs = 5;
        options.retention.snapshot_interval = Duration::ZERO;
    };
    let (raft, tasks, _notices) = open_in(dir.path(), small).await;
    write_with_snapshots(&raft, 100).await;
    end(raft, tasks).await;
    let kept = std::fs::read_dir(dir.path().join("raft/snapshots")).expect("a directory").count();
    assert_eq!(kept, 2);
    let (raft, tasks, _notices) = open_in(dir.path(), small).await;
    raft.barrier().await.expect("reads as the leader");
    for at in 0..100 {
        assert_eq!(value(&raft, &format!("key/{at}")).as_deref(), Some("x"), "key {at}");
    }
    end(raft, tasks).await;
}

#[tokio::test]
async fn new_snapshot_settings_apply_at_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let rare = |options: &mut Options| options.retention.snapshot_interval = Duration::from_secs(3_600);
    let (raft, tasks, _notices) = open_in(dir.path(), rare).await;
    raft.set_retention(super::Retention { snapshot_threshold: 1, snapshot_interval: Duration::ZERO, trailing_logs: 5 });
    write_with_snapshots(&raft, 2).await;
    end(raft, tasks).await;
}

#[tokio::test]
async fn concurrent_writes_are_all_applied() {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    let before = raft.state().borrow().applied;
    let writers = (0..64).map(|writer| {
        let raft = raft.clone();
        async move {
            for at in 0..20 {
                raft.write(set(&format!("{writer}/{at}"), "x")).await.expect("written");
            }
        }
    });
    futures_util::future::join_all(writers).await;
    let mut state = raft.state();
    let all = state.wait_for(|s| s.applied == before + 64 * 20);
    assert!(tokio::time::timeout(Duration::from_secs(30), all).await.is_ok(), "{:?}", *raft.state().borrow());
    end(raft, tasks).await;
}

/// Writes eight keys at once. All but the first go through the queue of proposals.
async fn write_together(raft: &Raft) -> Vec<Result<(u64, agent_store::command::Outcome), WriteError>> {
    let writes = futures_util::future::join_all((0..8).map(|key| raft.write(set(&key.to_string(), "x"))));
    tokio::time::timeout(Duration::from_secs(30), writes).await.expect("every write is answered")
}

#[tokio::test]
async fn queued_writes_end_when_raft_stops() {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    let (written, ()) = tokio::join!(biased; write_together(&raft), raft.shutdown());
    for (key, written) in written.into_iter().enumerate() {
        let is_applied = value(&raft, &key.to_string()).is_some();
        assert!(matches!(written, Err(WriteError::Unknown(_))) || is_applied, "{written:?}");
    }
    assert!(write_together(&raft).await.iter().all(Result::is_err));
    assert!(tasks.end(Duration::from_secs(30)).await, "every task ends");
}

#[tokio::test]
async fn without_bootstrap_there_is_no_leader_and_writes_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let tasks = Tasks::new();
    let (notices, _notices) = mpsc::channel(64);
    let mut options = options(Some(dir.path().join("raft")));
    options.bootstrap = false;
    let raft = Raft::open(options, &tasks, notices, Arc::new(|_, _| {})).await.expect("opens");
    for written in write_together(&raft).await {
        assert!(matches!(written, Err(WriteError::NotLeader)), "{written:?}");
    }
    assert!(matches!(raft.barrier().await, Err(WriteError::NotLeader)));
    end(raft, tasks).await;
}

#[tokio::test]
async fn an_election_is_reported_in_order() {
    let dir = tempfile::tempdir().expect("a directory");
    for start in 0..2 {
        let (raft, tasks, mut received) = open_in(dir.path(), |_| {}).await;
        end(raft, tasks).await;
        let mut seen = Vec::new();
        while let Ok(notice) = received.try_recv() {
            seen.push(match notice {
                Notice::Election(ElectionEvent::HeartbeatLost { .. }) => "heartbeat lost",
                Notice::Election(ElectionEvent::Started { .. }) => "started",
                Notice::Election(ElectionEvent::VoteGranted { tally: 1, need: 1, .. }) => "granted",
                Notice::Election(ElectionEvent::Ended(_)) => "ended",
                Notice::Raft(RaftEvent::LeaderElected { .. }) => "elected",
                Notice::Raft(RaftEvent::LeaderConfirmed { .. }) => "confirmed",
                Notice::Raft(RaftEvent::Gap { .. }) => "gap",
                _ => continue,
            });
        }
        let expected = ["heartbeat lost", "started", "granted", "ended", "elected", "confirmed"];
        assert_eq!(seen, expected, "start {start}");
    }
}

/// Adds all files below `dir` to `into` with their content, and all directories with none.
pub(super) fn files(dir: &std::path::Path, into: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            into.insert(path.clone(), Vec::new());
            files(&path, into);
        } else {
            into.insert(path.clone(), std::fs::read(&path).expect("readable"));
        }
    }
}

/// Checks that a server's directory is refused with `words` after `harm`, and left as it is. `has_server_id` is whether
/// the directory still has the server ID, which proves that there was a log.
async fn check_refused(has_server_id: bool, harm: impl FnOnce(&std::path::Path), words: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |options| {
        options.retention.snapshot_threshold = 5;
        options.retention.snapshot_interval = Duration::ZERO;
    })
    .await;
    for at in 0..20 {
        raft.write(set(&format!("key/{at}"), "x")).await.expect("written");
    }
    until(&raft, "a snapshot", |s| s.snapshot > 0).await;
    end(raft, tasks).await;
    if !has_server_id {
        std::fs::remove_file(dir.path().join("server-id")).expect("was has_server_id");
    }
    harm(&dir.path().join("raft"));
    let mut before = BTreeMap::new();
    let mut after = BTreeMap::new();
    files(dir.path(), &mut before);
    let (notices, _notices) = mpsc::channel(64);
    let options = options(Some(dir.path().join("raft")));
    let refused = Raft::open(options, &Tasks::new(), notices, Arc::new(|_, _| {})).await;
    let text = refused.err().expect("refused").to_string();
    assert!(text.contains(words) && text.contains("nothing was changed"), "{text}");
    files(dir.path(), &mut after);
    assert!(before == after, "a refusal changed something: {:?} became {:?}", before.keys(), after.keys());
}

fn segment(raft: &std::path::Path) -> PathBuf {
    let entries = std::fs::read_dir(raft.join("log")).expect("a log");
    entries.map(|e| e.expect("an entry").path()).min().expect("a segment")
}

#[tokio::test]
async fn a_missing_log_is_not_replaced_by_a_new_one() {
    let gone = "raft/log is gone, but this server had one";
    check_refused(true, |raft| std::fs::remove_dir_all(raft).expect("removed"), gone).await;
    check_refused(true, |raft| std::fs::remove_dir_all(raft.join("log")).expect("removed"), gone).await;
    check_refused(true, |raft| std::fs::remove_file(segment(raft)).expect("removed"), gone).await;
    let with_snapshots = "raft/log is gone, but there are snapshots";
    check_refused(false, |raft| std::fs::remove_file(segment(raft)).expect("removed"), with_snapshots).await;
}

#[tokio::test]
async fn a_log_without_its_head_is_not_replaced_by_a_new_one() {
    let cut = |length| {
        move |raft: &std::path::Path| {
            std::fs::File::options().write(true).open(segment(raft)).expect("opens").set_len(length).expect("cut");
        }
    };
    check_refused(true, cut(0), "its head is not valid").await;
    check_refused(true, cut(64), "no frame follows its head").await;
    for at in [0, 20] {
        let flip = move |raft: &std::path::Path| {
            let file = std::fs::File::options().read(true).write(true).open(segment(raft)).expect("opens");
            let mut byte = [0];
            std::os::unix::fs::FileExt::read_exact_at(&file, &mut byte, at).expect("read");
            std::os::unix::fs::FileExt::write_all_at(&file, &[byte[0] ^ 1], at).expect("written");
        };
        check_refused(false, flip, "its head is not valid").await;
    }
}

/// Waits until the state matches `when`.
pub(super) async fn until(raft: &Raft, what: &str, when: impl Fn(&shared_events::RaftState) -> bool) {
    let mut state = raft.state();
    let seen = tokio::time::timeout(Duration::from_secs(10), state.wait_for(|s| when(s))).await;
    assert!(seen.is_ok_and(|s| s.is_ok()), "not {what}: {:?}", *raft.state().borrow());
}

#[tokio::test]
async fn a_failed_snapshot_stops_nothing_and_is_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    let small = |options: &mut Options| {
        options.retention.snapshot_threshold = 5;
        options.retention.snapshot_interval = Duration::ZERO;
    };
    let (raft, tasks, _notices) = open_in(dir.path(), small).await;
    // A directory with the name of the temporary file makes snapshots fail, since it cannot be removed as a file.
    let obstacle = dir.path().join("raft/snapshots/new.tmp");
    std::fs::create_dir(&obstacle).expect("a directory");
    for at in 0..50 {
        raft.write(set(&format!("key/{at}"), "x")).await.expect("written");
    }
    raft.barrier().await.expect("still leads");
    assert_eq!((raft.state().borrow().snapshot, tasks.failure()), (0, None));
    std::fs::remove_dir(&obstacle).expect("removed");
    until(&raft, "a snapshot without another write", |s| s.snapshot > 0).await;
    end(raft, tasks).await;
    let (raft, tasks, _notices) = open_in(dir.path(), small).await;
    assert_eq!(value(&raft, "key/49").as_deref(), Some("x"));
    end(raft, tasks).await;
}

#[tokio::test]
async fn the_agent_stops_when_raft_stops_by_itself() {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    raft.core().shutdown().await.expect("stops");
    let stopped = tokio::time::timeout(Duration::from_secs(30), tasks.fatal().cancelled()).await;
    assert!(stopped.is_ok(), "the agent goes on");
    let text = tasks.failure().expect("a reason");
    let place = dir.path().join("raft").display().to_string();
    assert!(text.starts_with("raft stopped: ") && text.contains(&place) && text.contains("free space"), "{text}");
    end(raft, tasks).await;
}

#[tokio::test]
async fn a_write_in_flight_learns_why_raft_has_failed() {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    raft.write(set("before", "x")).await.expect("written");
    raft.core().external_request(|_| panic!("planted")).await.expect("queued");
    let error = raft.write(set("during", "x")).await.expect_err("Raft has failed").to_string();
    assert!(error.contains("panicked"), "{error}");
    end(raft, tasks).await;
}

#[tokio::test]
async fn stopping_raft_on_purpose_is_no_failure() {
    let (raft, tasks, _notices) = open_in(tempfile::tempdir().expect("a directory").path(), |_| {}).await;
    raft.shutdown().await;
    until(&raft, "ended", |s| s.role == Role::Shutdown).await;
    assert_eq!(tasks.failure(), None);
    end(raft, tasks).await;
}

#[tokio::test]
async fn the_older_snapshot_is_used_when_the_newest_is_damaged() {
    let dir = tempfile::tempdir().expect("a directory");
    let small = |options: &mut Options| {
        options.retention.snapshot_threshold = 1;
        options.retention.trailing_logs = 0;
        options.retention.snapshot_interval = Duration::ZERO;
    };
    let (raft, tasks, _notices) = open_in(dir.path(), small).await;
    write_with_snapshots(&raft, 100).await;
    let purged = || raft.core().metrics().borrow_watched().purged.as_ref().map(|id| id.index);
    end(raft.clone(), tasks).await;
    assert!(purged().is_some(), "nothing was purged");
    let newest = std::fs::read_dir(dir.path().join("raft/snapshots")).expect("a directory");
    let newest = newest.map(|e| e.expect("an entry").path()).max().expect("a snapshot");
    let mut bytes = std::fs::read(&newest).expect("readable");
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    std::fs::write(&newest, bytes).expect("written");
    let (raft, tasks, _notices) = open_in(dir.path(), small).await;
    for at in 0..100 {
        assert_eq!(value(&raft, &format!("key/{at}")).as_deref(), Some("x"), "key {at}");
    }
    end(raft, tasks).await;
}

#[tokio::test]
async fn a_lone_server_corrects_its_address_in_the_configuration() {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    end(raft, tasks).await;
    let moved = |options: &mut Options| {
        options.address = "127.0.0.2:8300".to_owned();
        options.node_name = "two".to_owned();
    };
    for start in ["corrected", "unchanged"] {
        let (raft, tasks, _notices) = open_in(dir.path(), moved).await;
        let is_new = |s: &shared_events::RaftState| {
            s.peers.iter().all(|p| p.address == "127.0.0.2:8300" && p.node == "two" && p.voter)
        };
        until(&raft, start, is_new).await;
        raft.write(set("a", "1")).await.expect("still leads");
        end(raft, tasks).await;
    }
}
