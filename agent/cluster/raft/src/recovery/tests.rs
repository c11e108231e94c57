//! Servers that start with a `peers.json`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::tasks::Tasks;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use shared_time::WallTime;
use tokio::sync::mpsc;

use crate::storage::file::RealDisk;
use crate::storage::log::{LogStore, SEGMENT_BYTES};
use crate::storage::record::{self, SnapshotMetadata};
use crate::storage::snapshot::Snapshots;
use crate::tests::{end, files, open_in, options, set, until, value};
use crate::transport::snapshot_transfer_tests::{nobody, port, server};
use crate::types::{Entry, LogId, Membership, Payload, Peer, Proposal, ServerId, StoredMembership};
use crate::{OpenError, Raft};

const OWN: u128 = 7;
const OTHER: u128 = 8;

fn peers_json(ids: &[(u128, bool)]) -> String {
    let one = |(id, voter): &(u128, bool)| {
        let id = uuid::Uuid::from_u128(*id);
        format!(r#"{{"id":"{id}","address":"127.0.0.1:{}","non_voter":{}}}"#, 8300 + id.as_u128() - OWN, !voter)
    };
    format!("[{}]", ids.iter().map(one).collect::<Vec<_>>().join(","))
}

fn write_peers_json(dir: &Path, text: &str) {
    fs::write(dir.join("raft/peers.json"), text).expect("written");
}

/// The data directory of a lone server with ten keys.
async fn data_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let (raft, tasks, _notices) = open_in(dir.path(), |_| {}).await;
    for at in 0..10 {
        raft.write(set(&format!("key/{at}"), "x")).await.expect("written");
    }
    end(raft, tasks).await;
    dir
}

/// Starts a server and checks that it leads, has all keys and the expected configuration, and deleted `peers.json`.
async fn check_recovered(dir: &Path, expected: &[(u128, bool)]) {
    let (raft, tasks, _notices) = open_in(dir, |_| {}).await;
    let servers = |s: &shared_events::RaftState| {
        s.peers.iter().map(|p| (p.id.parse::<uuid::Uuid>().expect("an ID").as_u128(), p.voter)).collect::<Vec<_>>()
    };
    assert_eq!(servers(&raft.state().borrow()), expected);
    raft.barrier().await.expect("leads");
    for at in 0..10 {
        assert_eq!(value(&raft, &format!("key/{at}")).as_deref(), Some("x"), "key {at}");
    }
    raft.write(set("later", "y")).await.expect("leads");
    assert!(!dir.join("raft/peers.json").exists(), "the file is still there");
    let peers_info = || fs::read_to_string(dir.join("raft/peers.info.json")).unwrap_or_default();
    // The file is written after the change of state, and no later change announces it.
    let current = async {
        while !expected.iter().all(|(id, _)| peers_info().contains(&format!("{id:012x}\""))) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), current).await.expect("peers.info.json is current");
    end(raft, tasks).await;
}

#[tokio::test]
async fn a_peers_file_replaces_the_configuration_and_loses_nothing() {
    let dir = data_dir().await;
    for servers in [&[(OWN, true), (OTHER, false)][..], &[(OWN, true)]] {
        write_peers_json(dir.path(), &peers_json(servers));
        check_recovered(dir.path(), servers).await;
        check_recovered(dir.path(), servers).await;
    }
    assert!(fs::read_to_string(dir.path().join("raft/peers.info")).expect("explained").contains("peers.json"));
}

#[tokio::test]
async fn peers_info_json_is_a_valid_peers_json() {
    let dir = data_dir().await;
    write_peers_json(dir.path(), &peers_json(&[(OWN, true), (OTHER, false)]));
    check_recovered(dir.path(), &[(OWN, true), (OTHER, false)]).await;
    fs::copy(dir.path().join("raft/peers.info.json"), dir.path().join("raft/peers.json")).expect("copied");
    check_recovered(dir.path(), &[(OWN, true), (OTHER, false)]).await;
}

fn copy(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("removed");
    }
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to)
        } else {
            fs::copy(entry.path(), to).map(|_| ()).expect("copied")
        }
    }
}

/// After each step of a recovery, a kill leaves log and snapshots from before or after it, with or without the file.
#[tokio::test]
async fn a_killed_recovery_is_repeated_or_complete() {
    let old = data_dir().await;
    let new = tempfile::tempdir().expect("a directory");
    copy(old.path(), new.path());
    let wanted = [(OWN, true), (OTHER, false)];
    write_peers_json(new.path(), &peers_json(&wanted));
    // Raft is opened without an election, so that no entry follows the recovery.
    let (notices, _notices) = mpsc::channel(64);
    let tasks = Tasks::new();
    let pool = agent_rpc::Pool::new(None, &tasks);
    let options = options(Some(new.path().join("raft")));
    let raft = Raft::prepare(options, None, pool, &tasks, notices, Arc::new(|_, _| {})).await;
    end(raft.expect("recovers"), tasks).await;
    let step = |log: &Path, snapshots: &Path, is_there: bool| {
        let dir = tempfile::tempdir().expect("a directory");
        copy(old.path(), dir.path());
        copy(&log.join("raft/log"), &dir.path().join("raft/log"));
        copy(&snapshots.join("raft/snapshots"), &dir.path().join("raft/snapshots"));
        if is_there {
            write_peers_json(dir.path(), &peers_json(&wanted));
        }
        dir
    };
    let old = old.path();
    let new = new.path();
    let torn = step(old, old, true);
    fs::write(torn.path().join("raft/snapshots/new.tmp"), "half of one").expect("written");
    let states = [torn, step(old, new, true), step(new, new, true), step(old, new, false), step(new, new, false)];
    for dir in states {
        check_recovered(dir.path(), &wanted).await;
    }
    check_recovered(step(old, old, false).path(), &[(OWN, true)]).await;
}

/// Writes the log of one server of three which does not know whether its last entries are committed. After the first
/// entry, each of `terms` is an entry with a key; those up to `committed` are known to be committed.
async fn three_with_a_tail(dir: &Path, terms: &[u64], committed: u64) {
    let disk = Arc::new(RealDisk::open(dir.join("raft/log")).expect("a directory"));
    let (mut log, _) = LogStore::open(disk, SEGMENT_BYTES, false, Box::new(|_| ())).expect("opens");
    let place =
        |n: u128| (ServerId(n), Peer { name: format!("n{n}"), address: format!("127.0.0.1:{}", 8300 + n - OWN) });
    let membership = Membership::from(BTreeMap::from([place(OWN), place(OTHER), place(9)]));
    let command = |at: usize, term: u64| {
        let value = if term == 3 { "x".to_owned() } else { format!("of {term}") };
        Proposal { at: WallTime::from_micros(5), waited_ms: None, command: set(&format!("key/{at}"), &value).into() }
    };
    let mut entries = vec![Entry { log_id: LogId::new_term_index(0, 0), payload: Payload::Membership(membership) }];
    entries.extend(terms.iter().enumerate().map(|(at, term)| Entry {
        log_id: LogId::new_term_index(*term, at as u64 + 1),
        payload: Payload::Normal(command(at, *term)),
    }));
    let last = *terms.last().expect("some");
    log.save_vote(&crate::types::Vote::new_committed(last, ServerId(9))).await.expect("saved");
    log.blocking_append(entries).await.expect("appended");
    log.save_committed(Some(LogId::new_term_index(3, committed))).await.expect("saved");
    log.close().await;
}

#[tokio::test]
async fn entries_not_known_to_be_committed_are_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    three_with_a_tail(dir.path(), &[3; 10], 4).await;
    write_peers_json(dir.path(), r#"["127.0.0.1:8300"]"#);
    check_recovered(dir.path(), &[(OWN, true)]).await;
}

#[tokio::test]
async fn diverged_logs_agree_on_the_one_with_the_later_term() {
    let one = tempfile::tempdir().expect("a directory");
    let other = tempfile::tempdir().expect("a directory");
    three_with_a_tail(one.path(), &[3, 3, 3, 3, 4], 3).await;
    three_with_a_tail(other.path(), &[3, 3, 3, 3, 3, 3, 3], 2).await;
    let ports = [port().await, port().await];
    let address = |at: usize| ports[at].local_addr().expect("an address");
    let line = |id: u128, at| format!(r#"{{"id":"{}","address":"{}"}}"#, uuid::Uuid::from_u128(id), address(at));
    let text = format!("[{},{}]", line(OWN, 0), line(OTHER, 1));
    write_peers_json(one.path(), &text);
    write_peers_json(other.path(), &text);
    let [first, second] = ports;
    let one = server(first, one.path(), OWN, nobody(), |handler| handler, |_| ()).await;
    let other = server(second, other.path(), OTHER, nobody(), |handler| handler, |_| ()).await;
    for server in [&one, &other] {
        // Six entries are kept, and the leader adds its first one.
        until(&server.raft, "agreed", |s| s.applied >= 7).await;
        let values: Vec<_> = (0..7).map(|at| value(&server.raft, &format!("key/{at}"))).collect();
        let x = Some("x".to_owned());
        assert_eq!(values, [x.clone(), x.clone(), x.clone(), x, Some("of 4".to_owned()), None, None]);
    }
    one.end().await;
    other.end().await;
}

#[tokio::test]
async fn recovery_continues_from_a_snapshot_ahead_of_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    three_with_a_tail(dir.path(), &[3; 10], 4).await;
    let store = {
        let other = data_dir().await;
        let (raft, tasks, _notices) = open_in(other.path(), |_| {}).await;
        let store = raft.store();
        end(raft, tasks).await;
        store
    };
    let disk = Arc::new(RealDisk::open(dir.path().join("raft/snapshots")).expect("a directory"));
    let snapshots = Snapshots::open(disk, None, |_| ()).expect("opens");
    let meta = SnapshotMetadata {
        last: Some(LogId::new_term_index(4, 50)),
        membership: StoredMembership::default(),
        ..SnapshotMetadata::default()
    };
    assert!(record::read_meta(record::Encoded::Tagged(&record::write_meta(&meta, Vec::new()))).is_ok());
    snapshots.write(&meta, |out| store.dump(out)).expect("written");
    write_peers_json(dir.path(), &peers_json(&[(OWN, true)]));
    check_recovered(dir.path(), &[(OWN, true)]).await;
}

async fn refusal(dir: &Path) -> String {
    let (notices, _notices) = mpsc::channel(64);
    let refused = Raft::open(options(Some(dir.join("raft"))), &Tasks::new(), notices, Arc::new(|_, _| {})).await;
    match refused {
        Err(OpenError::Refused(text)) => text,
        Err(other) => panic!("{other:?}"),
        Ok(_) => panic!("not refused"),
    }
}

#[tokio::test]
async fn an_invalid_peers_json_is_refused_with_the_reason_and_changes_nothing() {
    let dir = data_dir().await;
    let cases = [
        ("[{".to_owned(), "invalid JSON array"),
        ("[]".to_owned(), "no voter"),
        (peers_json(&[(OTHER, true)]), "does not have this server"),
        (peers_json(&[(OWN, false)]), "no voter"),
        (r#"["127.0.0.1:8300", "10.0.0.9:8300"]"#.to_owned(), "10.0.0.9:8300 has no \"id\""),
        (" ".repeat(2 << 20), "more than 1048576 bytes"),
    ];
    for (text, words) in cases {
        write_peers_json(dir.path(), &text);
        let mut before = BTreeMap::new();
        let mut after = BTreeMap::new();
        files(dir.path(), &mut before);
        let refusal = refusal(dir.path()).await;
        let place = dir.path().join("raft/peers.json").display().to_string();
        for words in [words, &place, "nothing was changed", "start the agent again"] {
            assert!(refusal.contains(words), "{words}: {refusal}");
        }
        files(dir.path(), &mut after);
        assert!(before == after, "{text}: a refusal changed something");
    }
    fs::remove_file(dir.path().join("raft/peers.json")).expect("removed");
    check_recovered(dir.path(), &[(OWN, true)]).await;
}

#[tokio::test]
async fn a_server_without_data_has_nothing_to_recover() {
    let dir = tempfile::tempdir().expect("a directory");
    fs::create_dir(dir.path().join("raft")).expect("made");
    write_peers_json(dir.path(), &peers_json(&[(OWN, true)]));
    let refusal = refusal(dir.path()).await;
    assert!(refusal.contains("no Raft data yet"), "{refusal}");
    assert_eq!(fs::read_dir(dir.path().join("raft")).expect("there").count(), 1, "something was written");
}
