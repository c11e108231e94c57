//! A follower's request for the index that it must have applied before it answers reads in place of the leader.

use bytes::Bytes;

use super::{Attempted, Encoding, Operation};
use crate::requests::consul::{Server, unsupported};
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, RequestKind, expected};

/// Asks for the read index of reads with this consistency.
pub(crate) struct ReadIndex(pub(crate) Consistency);

impl ReadIndex {
    pub(crate) const METHOD: &str = "Quorate.ReadIndex";

    pub(crate) fn response(index: u64) -> Response {
        Response::of_operation(index, Bytes::new(), false)
    }

    fn request(&self) -> Request {
        Request::call(Self::METHOD, Bytes::new(), ReadOptions { consistency: self.0, ..ReadOptions::default() })
    }

    #[expect(clippy::needless_pass_by_value, reason = "the signature is that of `Encoding`")]
    fn reply(response: Response) -> Result<u64, Error> {
        let Response::Reply { index, .. } = response else { return Err(expected::mismatch()) };
        Ok(index)
    }
}

impl Operation for ReadIndex {
    type Reply = u64;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding { request: Self::request, reply: Self::reply });
    const IS_PUBLIC: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(self.0)
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("a read index")))
    }
}
