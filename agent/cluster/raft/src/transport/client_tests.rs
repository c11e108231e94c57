//! openraft's clients with a peer that answers over real sockets.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Pool, Service, payload, serve};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_tls::Certificates;
use futures_util::{StreamExt, stream};
use openraft::errors::RPCError;
use openraft::network::{RPCOption, RaftNetworkFactory as _, RaftNetworkV2 as _};
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteRequest, VoteResponse};
use openraft::storage::RaftLogStorageExt as _;
use tokio::sync::mpsc;

use super::client::ClientFactory;
use super::message::{AppendResponseRecord, Message, Request, Response, VoteResponseRecord};
use super::snapshot_transfer_tests::{LIMITS, LONG, port};
use crate::election::observations::Observations;
use crate::election::vote_reason::Objection;
use crate::storage::file::MemoryDisk;
use crate::storage::log::{LogStore, SEGMENT_BYTES_IN_MEMORY};
use crate::types::{Config, Entry, LogId, Payload, Peer, ServerId, Vote};

const PURGED: u64 = 9;

type Answer = AppendResponseRecord;

/// Runs `test` with clients whose log begins after entry 9, and with a peer that answers with `respond`.
async fn with_peer<T, F: Future<Output = T>>(
    respond: impl Fn(Message) -> Response + Send + Sync + 'static,
    test: impl FnOnce(ClientFactory, Peer) -> F,
) -> T {
    let tasks = Tasks::new();
    let (notices, _received) = mpsc::channel(16);
    let (log, _) = LogStore::open(
        Arc::new(MemoryDisk::default()),
        SEGMENT_BYTES_IN_MEMORY,
        false,
        Box::new(|text| panic!("the log failed: {text}")),
    )
    .expect("a log");
    log.purge_now(LogId::new_term_index(1, PURGED)).await.expect("purged");
    let listener = port().await;
    let peer = Peer { name: "two".to_owned(), address: listener.local_addr().expect("an address").to_string() };
    let respond = Arc::new(respond);
    let handler = Arc::new(move |call: agent_rpc::Call| {
        let request: Request = payload::decode(&call.payload).expect("decoded");
        let response = payload::encode(&respond(request.message));
        Box::pin(async move { Ok(response) }) as _
    });
    serve(listener, vec![(Service::Raft, handler)], None, LIMITS, Certificates::default(), &tasks);
    let own = Peer { name: "one".to_owned(), address: "127.0.0.1:1".to_owned() };
    let clients = ClientFactory {
        id: ServerId(1),
        pool: Pool::new(None, &tasks),
        observed: Observations::new(ServerId(1), own, notices),
        log: log.clone(),
        published: Default::default(),
    };
    let result = test(clients, peer).await;
    log.close().await;
    assert!(tasks.end(Duration::from_secs(60)).await, "every task ends");
    result
}

/// Sends a message without entries after `prev` to a peer that answers `answer`.
async fn append(
    is_for_heartbeats: bool,
    prev: Option<u64>,
    answer: Answer,
) -> Result<AppendResult<Config>, RPCError<Config>> {
    let respond = move |_| Response::Append(answer.clone());
    with_peer(respond, async |mut clients, peer| {
        let mut client = if is_for_heartbeats {
            clients.new_heartbeat_client(ServerId(2), &peer).await
        } else {
            clients.new_client(ServerId(2), &peer).await
        };
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(1, ServerId(1)),
            prev_log_id: prev.map(|index| LogId::new_term_index(1, index)),
            entries: Vec::new(),
            leader_commit: None,
        };
        client.append_entries(request, RPCOption::new(LONG)).await
    })
    .await
}

/// `expected` is the acknowledged index, or a part of the error.
#[track_caller]
fn check(found: Result<AppendResult<Config>, RPCError<Config>>, expected: Result<Option<u64>, &str>) {
    match (found, expected) {
        (Ok(Ok(found)), Ok(expected)) => assert_eq!(found.map(|id| id.index), expected),
        (Err(RPCError::Network(error)), Err(text)) => assert!(error.to_string().contains(text), "{error}"),
        (found, expected) => panic!("{found:?}, expected {expected:?}"),
    }
}

#[tokio::test]
async fn a_stream_whose_next_entries_are_purged_ends_with_an_error() {
    let purged = "entries up to 9 are purged: a snapshot is needed";
    check(append(false, Some(10), Answer::Success).await, Ok(Some(10)));
    check(append(false, Some(9), Answer::Success).await, Ok(Some(9)));
    check(append(false, Some(8), Answer::Success).await, Err(purged));
    check(append(false, None, Answer::Success).await, Err(purged));
    check(append(true, Some(8), Answer::Success).await, Ok(Some(8)));
    check(append(true, None, Answer::Success).await, Ok(None));
}

#[tokio::test]
async fn a_peer_that_installs_a_snapshot_answers_heartbeats_and_takes_no_entries() {
    let installing = Answer::Partial(None);
    check(append(false, Some(9), installing.clone()).await, Err("it is still installing a snapshot"));
    check(append(true, Some(9), installing).await, Ok(Some(9)));
}

/// Whether this server considers itself excluded after a voter's refusal.
async fn is_excluded_by(respond: impl Fn(Message) -> Response + Send + Sync + 'static) -> bool {
    with_peer(respond, async |mut clients, peer| {
        let observed = clients.observed.clone();
        let mut client = clients.new_client(ServerId(2), &peer).await;
        let request = VoteRequest::new(Vote::new(3, ServerId(1)), None);
        let response = client.pre_vote(request, RPCOption::new(LONG)).await.expect("answered");
        assert!(!response.vote_granted);
        observed.elections.is_excluded(clock::now())
    })
    .await
}

#[tokio::test]
async fn a_candidate_understands_an_objection() {
    let objecting = |objection| {
        move |message| {
            assert!(matches!(message, Message::RequestVote { is_pre_vote: true, .. }), "{message:?}");
            let refused = VoteResponse::<Config>::new(Vote::new(3, ServerId(2)), None, false);
            Response::VoteWithObjection { response: VoteResponseRecord::new(&refused, "no".to_owned()), objection }
        }
    };
    assert!(is_excluded_by(objecting(Some(Objection::NotInConfiguration))).await);
    assert!(is_excluded_by(objecting(Some(Objection::DuplicateId))).await);
    assert!(!is_excluded_by(objecting(None)).await);
}

/// Replicates requests, given as (previous, last) index, from a log that ends at 40. Returns the acknowledged indexes,
/// with `None` for an error, and what the peer received.
async fn replicate(requests: &[(u64, u64)]) -> (Vec<Option<u64>>, Vec<String>) {
    let id = |index| LogId::new_term_index(1, index);
    let entries =
        move |prev: u64, last: u64| (prev + 1..=last).map(move |at| Entry { log_id: id(at), payload: Payload::Blank });
    let (received, messages) = std::sync::mpsc::channel();
    let respond = move |message| {
        let (kind, record) = match message {
            Message::Append(record) => ("plain", record),
            Message::PipelinedAppend(record) => ("pipelined", record),
            other => panic!("{other:?}"),
        };
        let request = record.into_request().unwrap();
        received.send(format!("{}+{} {kind}", request.prev_log_id.unwrap().index, request.entries.len())).unwrap();
        Response::Append(Answer::Success)
    };
    let request = |&(prev, last): &(u64, u64)| AppendEntriesRequest::<Config> {
        vote: Vote::new_committed(1, ServerId(1)),
        prev_log_id: Some(id(prev)),
        entries: entries(prev, last).collect(),
        leader_commit: None,
    };
    let acknowledged = with_peer(respond, async |mut clients, peer| {
        clients.log.blocking_append(entries(PURGED, 40)).await.unwrap();
        let mut client = clients.new_client(ServerId(2), &peer).await;
        let mut acknowledged = Vec::new();
        let requests = stream::iter(requests.iter().map(request).collect::<Vec<_>>());
        let mut answers = client.stream_append(requests, RPCOption::new(LONG)).await.unwrap();
        while let Some(answer) = answers.next().await {
            acknowledged.push(answer.ok().map(|matching| matching.unwrap().unwrap().index));
        }
        acknowledged
    })
    .await;
    let mut messages: Vec<String> = messages.try_iter().collect();
    messages.sort();
    (acknowledged, messages)
}

#[tokio::test]
async fn small_batches_follow_each_other_and_a_large_one_is_awaited() {
    let (acknowledged, messages) = replicate(&[(10, 11), (11, 12), (12, 30), (30, 31)]).await;
    assert_eq!(acknowledged, [11, 12, 30, 31].map(Some));
    assert_eq!(messages, ["10+1 plain", "11+1 pipelined", "12+18 pipelined", "30+1 plain"]);
}

#[tokio::test]
async fn no_answer_counts_for_a_later_commit_notice() {
    let (acknowledged, messages) = replicate(&[(10, 11), (11, 11)]).await;
    assert_eq!(acknowledged, [Some(11)]);
    assert_eq!(messages, ["10+1 plain", "11+0 plain"]);
    let (acknowledged, messages) = replicate(&[(10, 11), (11, 11), (11, 12)]).await;
    assert_eq!(acknowledged, [Some(12)]);
    assert_eq!(messages, ["10+1 plain", "11+1 pipelined"]);
}
