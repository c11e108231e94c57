//! Requests from clones of [`super::Gossip`] to the pool's task, and the replies that are still due.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_swim::query::{QueryParams, QueryRefusal, QueryResult};
use agent_swim::user_event::FireEventRefusal;
use agent_swim::{ForceLeaveRefusal, JoinCause, Notice, Operation, OperationId};
use shared_api::coordinate::Coordinate;
use tokio::sync::oneshot;

type Reply<T> = oneshot::Sender<T>;

#[derive(Debug)]
pub(super) enum Request {
    Join { to: SocketAddr, cause: JoinCause, reply: Reply<Result<(), agent_swim::PushPullError>> },
    Ping { name: String, reply: Reply<()> },
    WithoutReply(Operation),
    SendDirect { to: SocketAddr, payload: Vec<u8> },
    ForceLeave { name: String, prune: bool, unresponsive: bool, reply: Reply<Result<(), ForceLeaveRefusal>> },
    Leave { reply: Reply<()> },
    FireEvent { name: String, payload: Vec<u8>, reply: Reply<Result<(), FireEventRefusal>> },
    Query { params: QueryParams, reply: Reply<Result<QueryResult, QueryRefusal>> },
    Coordinates { reply: Reply<PoolCoordinates> },
    SetCoordinate { name: String, coordinate: Coordinate },
}

/// Network coordinates of a pool at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PoolCoordinates {
    /// The index for blocking queries. It grows with every change, and is at least 1.
    pub index: u64,
    /// This agent's own coordinate; `None` if coordinates are disabled.
    pub own: Option<Coordinate>,
    /// Members whose coordinate is known, ourselves included, by name.
    pub members: Vec<(String, Coordinate)>,
}

/// Reply channels of operations that the state machine has not finished.
/// A reply is dropped when its caller has gone away.
#[derive(Debug, Default)]
pub(super) struct PendingReplies {
    last_id: OperationId,
    joins: BTreeMap<OperationId, Reply<Result<(), agent_swim::PushPullError>>>,
    force_leaves: BTreeMap<OperationId, Reply<Result<(), ForceLeaveRefusal>>>,
    pings: BTreeMap<OperationId, Reply<()>>,
    leaves: Vec<Reply<()>>,
    events: BTreeMap<OperationId, Reply<Result<(), FireEventRefusal>>>,
    queries: BTreeMap<OperationId, Reply<Result<QueryResult, QueryRefusal>>>,
}

impl PendingReplies {
    /// Turns a request into an operation and keeps its reply channel.
    /// A request for coordinates is answered from `coordinates` at once.
    pub(super) fn start(
        &mut self,
        request: Request,
        coordinates: impl FnOnce() -> PoolCoordinates,
    ) -> Option<Operation> {
        self.last_id += 1;
        let id = self.last_id;
        Some(match request {
            Request::Join { to, cause, reply } => {
                self.joins.insert(id, reply);
                Operation::Join { id, to, cause }
            }
            Request::Ping { name, reply } => {
                // Abandoned pings are dropped here, since no notice ends an unanswered one.
                self.pings.retain(|_, reply| !reply.is_closed());
                self.pings.insert(id, reply);
                Operation::Ping { id, name }
            }
            Request::WithoutReply(operation) => operation,
            Request::SendDirect { to, payload } => Operation::SendDirect { to, payload },
            Request::ForceLeave { name, prune, unresponsive, reply } => {
                self.force_leaves.insert(id, reply);
                Operation::ForceLeave { id, name, prune, unresponsive }
            }
            Request::Leave { reply } => {
                self.leaves.push(reply);
                Operation::Leave
            }
            Request::FireEvent { name, payload, reply } => {
                self.events.insert(id, reply);
                Operation::FireEvent { id, name, payload, coalesce: false }
            }
            Request::Query { params, reply } => {
                self.queries.insert(id, reply);
                Operation::Query { id, params }
            }
            Request::Coordinates { reply } => {
                let _ = reply.send(coordinates());
                return None;
            }
            Request::SetCoordinate { name, coordinate } => Operation::SetCoordinate { name, coordinate },
        })
    }

    /// Sends the reply of the operation that `notice` ends. Other notices are ignored.
    pub(super) fn finish(&mut self, notice: Notice) {
        match notice {
            Notice::JoinEnded { id, outcome } => send(self.joins.remove(&id), outcome),
            Notice::ForceLeaveEnded { id, outcome } => send(self.force_leaves.remove(&id), outcome),
            Notice::FireEventEnded { id, outcome } => send(self.events.remove(&id), outcome),
            Notice::QueryEnded { id, outcome } => send(self.queries.remove(&id), outcome),
            Notice::PingAnswered { id } => send(self.pings.remove(&id), ()),
            Notice::Left => self.leaves.drain(..).for_each(|reply| send(Some(reply), ())),
            _ => {}
        }
    }
}

fn send<T>(reply: Option<Reply<T>>, outcome: T) {
    if let Some(reply) = reply {
        let _ = reply.send(outcome);
    }
}
