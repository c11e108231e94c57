//! The read of the last hour's changes. A server keeps them beside its state, in `server/recent_changes.rs`.

use agent_rpc::payload;
use agent_store::Store;
use bytes::Bytes;
use shared_acl::{Authorizer, Denial};
use shared_api::changes::RecentChanges;

use super::{Attempted, Encoding, Operation};
use crate::requests::consul::{Server, unsupported};
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, RequestKind, expected};

/// Lists the changes that have a higher index than `after`. Any server answers.
pub struct ListChanges {
    pub after: u64,
}

impl ListChanges {
    /// The method name under which the operation travels as a call.
    pub(crate) const METHOD: &str = "Quorate.Changes";

    pub(crate) fn response(changes: RecentChanges) -> Response {
        let answer = payload::encode(&changes);
        Response::of_operation(changes.index, answer, changes.filtered)
    }

    fn request(&self) -> Request {
        Request::call(Self::METHOD, Bytes::new(), ReadOptions { min_index: self.after, ..ReadOptions::STALE })
    }

    fn reply(response: Response) -> Result<RecentChanges, Error> {
        let Response::Reply { answer, .. } = response else { return Err(expected::mismatch()) };
        payload::decode(&answer).map_err(|_| expected::mismatch())
    }
}

impl Operation for ListChanges {
    type Reply = RecentChanges;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding { request: Self::request, reply: Self::reply });
    const NEEDS_STATE: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    /// Any token may ask, because the handler filters the reply.
    fn authorize(&self, _: &Store, _: &Authorizer) -> Result<(), Denial> {
        Ok(())
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("the list of changes")))
    }
}
