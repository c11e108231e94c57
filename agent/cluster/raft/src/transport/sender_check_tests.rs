//! Messages of other clusters, also of those without a cluster ID, before and after this one has its ID.

use std::time::Duration;

use agent_rpc::{Call, Priority, RefusalCode, Service, payload};
use agent_runtime::clock;
use agent_store::command::{AssignClusterId, Command};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use uuid::Uuid;

use super::message::{Message, Request, SnapshotChunk, TransferRequestRecord, id_bytes};
use super::snapshot_transfer_tests::{LONG, lone_leader};
use crate::Raft;
use crate::storage::snapshot::SnapshotFileId;
use crate::tests::set;
use crate::types::{Config, LogId, ServerId, Vote};

const STRANGER: ServerId = ServerId(99);
const TERM: u64 = 9;
const POLLS_MAX: usize = 6_000;

fn leaders_messages(to: ServerId) -> [Message; 3] {
    let vote = Vote::new_committed(TERM, STRANGER);
    let last = Some(LogId::new_term_index(TERM, 900));
    let heartbeat = AppendEntriesRequest::<Config> { vote, prev_log_id: None, leader_commit: last, entries: vec![] };
    let file = SnapshotFileId { last: last.map(Into::into), size: 1, crc: 0 };
    [
        Message::Append(heartbeat.into()),
        Message::Snapshot(SnapshotChunk { vote: (&vote).into(), file, offset: 0, bytes: Vec::new() }),
        Message::Transfer(TransferRequestRecord { from: (&vote).into(), to: id_bytes(to), last: None }),
    ]
}

/// Sends a message until the server has asked its voters about the sender, and demands a refusal.
async fn check_refused(raft: &Raft, cluster: Option<Uuid>, message: Message) {
    let request = Request { to: id_bytes(raft.id().into()), cluster, message };
    let handler = raft.handler();
    for _ in 0..POLLS_MAX {
        let call = Call {
            service: Service::Raft,
            priority: Priority::Urgent,
            peer: ([127, 0, 0, 99], 8300).into(),
            may_be_server: true,
            deadline: clock::now() + LONG,
            payload: payload::encode(&request),
        };
        match handler(call).await.expect_err("a refusal").code {
            RefusalCode::Busy => tokio::time::sleep(Duration::from_millis(10)).await,
            code => return assert_eq!(code, RefusalCode::WrongServer, "{:?}", request.message),
        }
    }
    panic!("the server still asks its voters");
}

#[tokio::test]
async fn a_stranger_is_neither_followed_nor_elected() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = lone_leader(dir.path()).await;
    let raft = &server.raft;
    for message in leaders_messages(raft.id().into()) {
        check_refused(raft, None, message).await;
    }
    raft.write(Command::AssignClusterId(AssignClusterId(Uuid::from_u128(0xa)))).await.expect("written");
    for cluster in [None, Some(Uuid::from_u128(0xb))] {
        let candidate = VoteRequest::<Config>::new(Vote::new(TERM, STRANGER), Some(LogId::new_term_index(TERM, 900)));
        let votes = [false, true].map(|is_pre_vote| Message::RequestVote { request: (&candidate).into(), is_pre_vote });
        for message in leaders_messages(raft.id().into()).into_iter().chain(votes) {
            check_refused(raft, cluster, message).await;
        }
    }
    raft.write(set("still", "leading")).await.expect("written");
    assert_eq!(raft.state().borrow().term, 1);
    server.end().await;
}
