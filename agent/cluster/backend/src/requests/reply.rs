//! The options and the reply of a read.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll};
use std::time::Duration;

use agent_rpc::payload;
use agent_runtime::{bulk, clock};
use agent_store::Store;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_acl::{Authorizer, ReadFilter};

use crate::requests::Error;
use crate::requests::calls::Read;
use crate::requests::operations::pieces::Rest;
use crate::requests::wire::expected;
use crate::server::freshness::STATE_AGE_MAX;

/// Consul's consistency modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    #[default]
    Default,
    Consistent,
    Stale,
}

/// A blocking query waits until the index of its answer is greater than `min_index`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    pub consistency: Consistency,
    /// The index that a blocking query has seen. 0: do not block.
    pub min_index: u64,
    /// How long a blocking query waits. 0 stands for [`crate::requests::Options::default_query_time`].
    pub wait: Duration,
}

impl ReadOptions {
    /// The options of a stale read that does not block: any server answers from its current state.
    pub const STALE: Self = Self { consistency: Consistency::Stale, min_index: 0, wait: Duration::ZERO };
}

/// Identifies one among the answers to a call, as an entity tag does in HTTP: equal tags mean equal rows.
///
/// The server tags an answer after it has applied the token. A cache may therefore serve its copy to any token whose
/// reply has the same tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ETag(pub u64);

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Reply<T> {
    /// The index of the answer, which is at least 1.
    pub index: u64,
    pub answer: T,
    pub known_leader: bool,
    /// The time since the answering server's state was known to have all of the leader's commits.
    pub last_contact_ms: u64,
    /// Rows that the token may not read were left out.
    pub is_filtered: bool,
    /// The tag of the answer. Only Quorate servers of this datacenter tag answers, and only those with rows of the
    /// catalog or sessions.
    pub etag: Option<ETag>,
}

impl<T> Reply<T> {
    /// Whether the answering server's state is so old that the other servers may have gone on without it.
    pub fn is_outdated(&self) -> bool {
        Duration::from_millis(self.last_contact_ms) > STATE_AGE_MAX
    }

    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reply<U> {
        let Self { index, answer, known_leader, last_contact_ms, is_filtered, etag } = self;
        Reply { index, answer: convert(answer), known_leader, last_contact_ms, is_filtered, etag }
    }

    pub fn try_map<U, E>(self, convert: impl FnOnce(T) -> Result<U, E>) -> Result<Reply<U>, E> {
        let Self { index, answer, known_leader, last_contact_ms, is_filtered, etag } = self;
        Ok(Reply { index, answer: convert(answer)?, known_leader, last_contact_ms, is_filtered, etag })
    }

    /// A reply without Consul's `QueryMeta`.
    pub fn without_index(answer: T) -> Self {
        Self { index: 1, answer, known_leader: true, last_contact_ms: 0, is_filtered: false, etag: None }
    }
}

/// An answer that is computed or decoded on demand, so that a caller who has a copy with its [`ETag`] does neither.
pub enum LazyAnswer<R: Read> {
    /// This server's own store has the answer. `token` is set if the request's token may read only a part of it.
    Pending { view: Arc<Store>, call: R, token: Option<Arc<Authorizer>> },
    /// The answer as another server has sent it. Empty if the request has named its tag as known.
    Encoded(Bytes),
    /// The first piece of a long list of keys, for a caller that takes pieces. See [`crate::Backend::pieces`].
    Partial { first: Bytes, rest: Box<Rest> },
    /// Evaluated already: for a limited token, or from the reply of a server in another format.
    Ready { answer: R::Reply, weight: usize },
}

impl<R: Read> Reply<LazyAnswer<R>> {
    /// Computes or decodes the answer. A large answer first waits for its turn among the agent's bulk work.
    pub async fn evaluate(self) -> Result<Reply<R::Reply>, Error> {
        let weight = if matches!(self.answer, LazyAnswer::Ready { .. }) { 0 } else { self.answer.weight() };
        bulk::try_run(weight, || self.try_map(LazyAnswer::evaluate)).await?
    }
}

impl<R: Read> LazyAnswer<R> {
    /// The estimated work of evaluating and rendering the answer, for `agent_runtime::bulk`.
    pub fn weight(&self) -> usize {
        match self {
            Self::Pending { view, call, .. } => call.weight(view),
            Self::Encoded(bytes) | Self::Partial { first: bytes, .. } => bytes.len(),
            Self::Ready { weight, .. } => *weight,
        }
    }

    pub fn evaluate(self) -> Result<R::Reply, Error> {
        match self {
            Self::Pending { view, call, token } => {
                let mut answer = match token {
                    Some(token) => call.filter(&view, &ReadFilter::new(&token))?,
                    None => call.run(&view),
                };
                call.drop_expired(&mut answer, clock::wall());
                Ok(answer)
            }
            Self::Encoded(bytes) => payload::decode(&bytes)
                .map_err(|error| Error::Unreachable(format!("decode the reply to {}: {error}", R::METHOD))),
            Self::Partial { .. } => Err(expected::mismatch()),
            Self::Ready { answer, .. } => Ok(answer),
        }
    }

    /// Encodes the answer as it travels between agents. The answer of another server passes through as it is.
    pub async fn encode(self) -> Result<Bytes, Error> {
        match self {
            Self::Encoded(bytes) => Ok(bytes),
            answer => bulk::try_run(answer.weight(), || Ok(payload::encode(&answer.evaluate()?))).await?,
        }
    }
}

/// Lets identical blocking queries share one watch of the store: one request watches, the others follow it. The HTTP
/// API implements this trait, and sends the response of the watching request to all of them.
pub trait SharedWatch: Send + Sync {
    /// Adds this request to the group of identical requests. Returns true if another request of the group watches the
    /// store on its behalf. Called before each read of the state.
    fn follows_another(self: Arc<Self>) -> bool;

    /// Returns `Ready` once no other request watches the store on behalf of this request.
    fn poll_released(&self, cx: &mut Context<'_>) -> Poll<()>;

    /// Called when this request has seen a change and is about to read the state. Requests that join later need a newer
    /// answer.
    fn on_change(&self);

    /// Called when this request stops watching without an answer, so that another request takes its place.
    fn leave(&self);

    /// The size of this request's response, or of the one that it has received from another request.
    fn response_bytes(&self) -> &AtomicUsize;
}
