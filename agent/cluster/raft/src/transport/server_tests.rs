//! One server that has agreed to found a cluster, and the messages of a peer that the test plays.

use std::collections::BTreeMap;
use std::path::Path;

use agent_rpc::{Call, Priority, RefusalCode, Service, payload};
use agent_runtime::clock;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use shared_time::WallTime;
use uuid::Uuid;

use super::message::{AppendRequestRecord, Message, Request, Response, id_bytes};
use super::snapshot_transfer_tests::{LONG, Server, nobody, port, server};
use crate::bootstrap::plan::Founder;
use crate::tests::{set, until};
use crate::types::{Config, Entry, LogId, Payload, Peer, Proposal, ServerId, Stamp, Vote};

const OWN: ServerId = ServerId(1);
const FOUNDER: ServerId = ServerId(2);
const OUTSIDER: ServerId = ServerId(3);
const CLOSED_PORT: &str = "127.0.0.1:1";

async fn without_log(dir: &Path) -> Server {
    server(port().await, dir, OWN.0, nobody(), |handler| handler, |_| {}).await
}

async fn agree(server: &Server) {
    let founder = |id: ServerId| (Uuid::from_u128(id.0), Founder { name: id.to_string(), address: CLOSED_PORT.into() });
    server.raft.initializer().agree(&[OWN, FOUNDER].map(founder).into()).await.expect("written");
}

async fn send(server: &Server, message: Message) -> Result<Response, RefusalCode> {
    let call = Call {
        service: Service::Raft,
        priority: Priority::Urgent,
        peer: ([127, 0, 0, 1], 1).into(),
        may_be_server: true,
        deadline: clock::now() + LONG,
        payload: payload::encode(&Request { to: id_bytes(OWN), cluster: None, message }),
    };
    let response = server.raft.handler()(call).await.map_err(|refusal| refusal.code)?;
    Ok(payload::decode(&response).expect("a response"))
}

/// Whether the candidate gets the pre-vote, and the vote.
async fn votes_for(server: &Server, candidate: ServerId) -> Vec<bool> {
    let request = VoteRequest::<Config>::new(Vote::new(1, candidate), Some(LogId::new_term_index(0, 0)));
    let mut granted = Vec::new();
    for is_pre_vote in [true, false] {
        match send(server, Message::RequestVote { request: (&request).into(), is_pre_vote }).await {
            Ok(Response::VoteWithObjection { response, .. }) => {
                granted.push(VoteResponse::<Config>::from(response).vote_granted);
            }
            other => panic!("no vote: {other:?}"),
        }
    }
    granted
}

#[tokio::test]
async fn a_server_without_a_log_votes_only_for_its_fellow_founders() {
    let dir = tempfile::tempdir().expect("a directory");
    let server = without_log(dir.path()).await;
    assert_eq!(votes_for(&server, FOUNDER).await, [false, false], "before the agreement");
    agree(&server).await;
    assert_eq!(votes_for(&server, OUTSIDER).await, [false, false]);
    assert_eq!(votes_for(&server, FOUNDER).await, [true, true]);
    server.end().await;
}

fn first_entry() -> Entry {
    let peer = |id: ServerId| (id, Peer { name: id.to_string(), address: CLOSED_PORT.into() });
    let members = BTreeMap::from([OWN, FOUNDER].map(peer));
    Entry { log_id: LogId::new_term_index(0, 0), payload: Payload::Membership(members.into()) }
}

fn second_entry(at_micros: i64) -> Entry {
    let command = set("key", "value").into();
    let proposal = Proposal { at: WallTime::from_micros(at_micros), waited_ms: None, command };
    Entry { log_id: LogId::new_term_index(1, 1), payload: Payload::Normal(proposal) }
}

fn append(prev_log_id: Option<LogId>, entries: Vec<Entry>) -> AppendRequestRecord {
    let vote = Vote::new_committed(1, FOUNDER);
    AppendEntriesRequest::<Config> { vote, prev_log_id, leader_commit: None, entries }.into()
}

#[tokio::test]
async fn a_follower_stops_if_its_leader_has_an_entry_of_the_same_term_and_index_but_another_time() {
    let sent_again: fn(Entry) -> AppendRequestRecord = |entry| append(Some(first_entry().log_id), vec![entry]);
    let heartbeat: fn(Entry) -> AppendRequestRecord = |entry| {
        let mut heartbeat = append(Some(entry.log_id), Vec::new());
        heartbeat.stamps.push(Stamp::of(&entry).into());
        heartbeat
    };
    for (name, message) in [("the entry itself", sent_again), ("a heartbeat", heartbeat)] {
        let dir = tempfile::tempdir().expect("a directory");
        let server = without_log(dir.path()).await;
        agree(&server).await;
        send(&server, Message::Append(append(None, vec![first_entry(), second_entry(5)]))).await.expect("appended");
        until(&server.raft, "a member", |state| state.peers.len() == 2).await;
        let same = send(&server, Message::Append(message(second_entry(5)))).await;
        assert_eq!((same.err(), server.tasks.failure()), (None, None), "{name}");
        let other = send(&server, Message::Append(message(second_entry(6)))).await;
        assert_eq!(other.err(), Some(RefusalCode::Conflict), "{name}");
        assert!(server.tasks.failure().is_some_and(|reason| reason.contains("diverged at entry 2")), "{name}");
        server.end().await;
    }
}
