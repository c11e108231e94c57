//! The answer to a call, before it is computed or decoded.

use std::sync::Arc;

use agent_rpc::payload;
use agent_runtime::{bulk, clock};
use agent_store::Store;
use bytes::Bytes;
use shared_acl::{Authorizer, ReadFilter};

use crate::requests::calls::Read;
use crate::requests::{Error, Reply};

/// An answer that is computed or decoded on demand, so that a caller who has a copy with its `ETag` does neither.
pub enum LazyAnswer<R: Read> {
    /// This server's own store has the answer. `token` is set if the request's token may read only a part of it.
    Pending { view: Arc<Store>, call: R, token: Option<Arc<Authorizer>> },
    /// The answer as another server has sent it. Empty if the request has named its tag as known.
    Encoded(Bytes),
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
            Self::Encoded(bytes) => bytes.len(),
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
