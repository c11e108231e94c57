//! Servers of other clusters, before and after ours has its ID. None may be followed, voted for or added.
//!
//! A stranger is scripted, so that it can have any term and log, and behave as earlier versions do. Its messages go
//! straight to the handlers, since the judge takes all that the network carries for the history of one cluster.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Call, HandlerResult, Priority, Refusal, RefusalCode, Service, payload};
use agent_runtime::clock;
use agent_store::command::{AssignClusterId, Command};
use futures_util::FutureExt;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::time::sleep;
use uuid::Uuid;

use super::chaos::{report, seeds};
use super::client::leader;
use super::disk::{CrashDisk, held};
use super::schedule::{Fault, MACHINES, Schedule};
use super::world::{World, live};
use crate::membership::affiliation::Affiliation;
use crate::node::Raft;
use crate::storage::snapshot::SnapshotFileId;
use crate::transport::message::{
    Message, Request, Response, SnapshotChunk, TransferRequestRecord, VoteResponseRecord, id_bytes,
};
use crate::types::{Config, Entry, LogId, Payload, ServerId, Vote};

const OUR_CLUSTER: Uuid = Uuid::from_u128(0xa);
const OTHER_CLUSTER: Uuid = Uuid::from_u128(0xb);
/// The number of messages that a stranger sends to each server: enough to outlast a poll of the voters.
const MESSAGES: u32 = 60;
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    EarlierVersion,
    /// The stranger's cluster has no ID yet, as in the middle of an upgrade.
    WithoutId,
    WithId,
    /// The stranger also has the node ID of one of our machines, as after a restore on new servers.
    Predecessor(usize),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Stranger {
    kind: Kind,
    term: u64,
    last_index: u64,
}

/// Draws some strangers, and in most schedules the moment at which our cluster gets its ID.
pub(super) fn draw(rng: &mut SmallRng, span_ms: Range<u64>) -> Vec<(u64, Fault)> {
    let mut faults = Vec::new();
    if rng.random_ratio(3, 4) {
        faults.push((rng.random_range(span_ms.start / 2..span_ms.end / 2), Fault::AssignClusterId));
    }
    for _ in 0..rng.random_range(0..4) {
        let kinds = kinds(rng.random_range(0..MACHINES));
        let kind = kinds[rng.random_range(0..kinds.len())];
        let stranger = Stranger { kind, term: rng.random_range(1..12), last_index: rng.random_range(1..2_000) };
        faults.push((rng.random_range(span_ms.clone()), Fault::Stranger(stranger)));
    }
    faults
}

fn kinds(machine: usize) -> [Kind; 4] {
    [Kind::EarlierVersion, Kind::WithoutId, Kind::WithId, Kind::Predecessor(machine)]
}

impl World {
    pub(super) fn assigns_cluster_id(&self) {
        let Some(raft) = leader(&self.running) else { return };
        self.tasks.spawn("simulated upgrade", async move {
            // After a failure the cluster runs on without an ID.
            let _ = raft.write(Command::AssignClusterId(AssignClusterId(OUR_CLUSTER))).await;
        });
    }

    pub(super) fn meets(&mut self, stranger: Stranger) {
        self.addresses += 1;
        let at = SocketAddr::from(([10, 0, 2, self.addresses], 8300));
        let id = match stranger.kind {
            Kind::Predecessor(n) => self.machines[n].id,
            _ => Uuid::from_u128(1_000 + u128::from(self.addresses)),
        };
        let server = Scripted { stranger, id, at };
        let handler = Arc::new(move |call: Call| async move { server.answer(&call) }.boxed());
        self.net.serve(at, handler, &CrashDisk::new(0), &self.tasks);
        for (raft, tasks) in self.machines.iter().filter_map(|machine| machine.up.clone()) {
            let judge = Arc::clone(&self.judge);
            let rng = SmallRng::seed_from_u64(self.rng.random());
            let end = tasks.token();
            tasks.spawn("simulated stranger", async move {
                if let Some(Err(text)) = end.run_until_cancelled(server.approach(&raft, rng)).await {
                    held(&judge).violation(format!("{} {text} of {stranger:?}", raft.id()));
                }
            });
        }
    }
}

#[derive(Clone, Copy)]
struct Scripted {
    stranger: Stranger,
    id: Uuid,
    at: SocketAddr,
}

impl Scripted {
    fn cluster(self) -> Option<Uuid> {
        matches!(self.stranger.kind, Kind::WithId | Kind::Predecessor(_)).then_some(OTHER_CLUSTER)
    }

    fn vote(self) -> Vote {
        Vote::new_committed(self.stranger.term, self.id.into())
    }

    fn answer(self, call: &Call) -> HandlerResult {
        let id = ServerId::from(self.id);
        let response = match payload::decode::<Request>(&call.payload)?.message {
            Message::Affiliation if self.stranger.kind != Kind::EarlierVersion => Response::Affiliation(Affiliation {
                cluster: self.cluster(),
                voters: vec![id],
                leader: None,
                voted_for: Some(id),
            }),
            Message::PreVote(_) => {
                Response::Vote(VoteResponseRecord::new(&VoteResponse::new(self.vote(), None, false), String::new()))
            }
            _ => return Err(Refusal::new(RefusalCode::Malformed, "unknown message")),
        };
        Ok(payload::encode(&response))
    }

    /// Has the stranger try to be added, followed and elected. The error says what our server did wrong.
    async fn approach(self, raft: &Raft, mut rng: SmallRng) -> Result<(), String> {
        if raft.reconfiguration().add_learner(self.id, "stranger", &self.at.to_string()).await.is_ok() {
            return Err("accepted the membership".to_owned());
        }
        let handler = raft.handler();
        for _ in 0..MESSAGES {
            sleep(INTERVAL).await;
            let has_id = raft.store().cluster_id().is_some();
            let is_member =
                raft.has_log() && raft.state().borrow().peers.iter().any(|peer| peer.id == raft.id().to_string());
            // Two cases are skipped. A new server may join any cluster. And a leader whose cluster has an ID never adds
            // a member of a cluster without an ID, so it sends that member nothing.
            if !is_member || (self.cluster().is_some() && !has_id) {
                continue;
            }
            let message = self.draw_message(raft.id().into(), has_id, &mut rng);
            let request = Request { to: id_bytes(raft.id().into()), cluster: self.cluster(), message };
            let call = Call {
                service: Service::Raft,
                priority: Priority::Urgent,
                peer: self.at,
                may_be_server: true,
                deadline: clock::now() + INTERVAL,
                payload: payload::encode(&request),
            };
            if handler(call).await.is_ok() {
                return Err(format!("accepted {:?}", request.message));
            }
        }
        Ok(())
    }

    /// Draws a random message from the server of the other cluster. It includes vote requests only if `asks_for_votes`:
    /// only a former cluster of the same machines has our servers as voters, and the cluster that succeeds it has an ID
    /// from its start.
    fn draw_message(self, to: ServerId, asks_for_votes: bool, rng: &mut SmallRng) -> Message {
        let vote = self.vote();
        let Stranger { term, last_index, .. } = self.stranger;
        let last = Some(LogId::new_term_index(term, last_index));
        let append = |prev_log_id, entries| {
            Message::Append(AppendEntriesRequest::<Config> { vote, prev_log_id, leader_commit: last, entries }.into())
        };
        match rng.random_range(0..5) {
            0 => append(
                last,
                vec![Entry { log_id: LogId::new_term_index(term, last_index + 1), payload: Payload::Blank }],
            ),
            1 => {
                let file = SnapshotFileId { last: last.map(Into::into), size: 1, crc: 0 };
                Message::Snapshot(SnapshotChunk { vote: (&vote).into(), file, offset: 0, bytes: Vec::new() })
            }
            2 => Message::Transfer(TransferRequestRecord { from: (&vote).into(), to: id_bytes(to), last: None }),
            3 if asks_for_votes => {
                let request = VoteRequest::<Config>::new(Vote::new(term, self.id.into()), last);
                Message::RequestVote { request: (&request).into(), is_pre_vote: rng.random() }
            }
            _ => append(None, Vec::new()),
        }
    }
}

#[test]
fn the_cluster_takes_writes_among_strangers_of_each_kind_before_and_after_it_has_an_id() {
    let strangers = kinds(1).map(|kind| (1_300, Fault::Stranger(Stranger { kind, term: 9, last_index: 900 })));
    let later = [(2_000, Fault::Probe), (3_500, Fault::AssignClusterId), (5_500, Fault::Probe)];
    for seed in seeds(1) {
        let schedule = Schedule::of(seed, [&strangers[..], &later].concat());
        assert!(live(&schedule, None).violations.is_empty(), "{}", report(&schedule, None));
    }
}

#[test]
fn a_server_follows_a_leader_that_joined_while_it_was_away() {
    let faults = vec![
        (1_300, Fault::Split(vec![2])),
        (1_400, Fault::Add(3)),
        (2_200, Fault::Add(4)),
        (3_200, Fault::Remove(0)),
        (4_200, Fault::Transfer),
        (5_000, Fault::Heal),
    ];
    for seed in seeds(2) {
        let schedule = Schedule::of(seed, faults.clone());
        assert!(live(&schedule, None).violations.is_empty(), "{}", report(&schedule, None));
    }
}
