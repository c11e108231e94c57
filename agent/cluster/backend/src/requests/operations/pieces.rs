//! Carries a long list of keys in pieces. The reply has the first one, and the reader asks for each further one when it
//! has passed the last one on. The server that has read the list keeps it meanwhile, in `server/open_lists.rs`.

use agent_rpc::payload;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Attempted, Encoding, Operation};
use crate::requests::consul::{Server, unsupported};
use crate::requests::wire::{Request, Response};
use crate::requests::{AttemptError, Consistency, Error, ReadOptions, RequestKind, Rest, expected};

impl Rest {
    pub(crate) fn read(&self, from: usize) -> ReadPiece {
        let Self { holder, via, list, .. } = *self;
        ReadPiece { server: Some(via), onward: (holder != via).then_some(holder), list, from }
    }
}

/// Reads the keys of an open list from a position on.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadPiece {
    #[serde(skip)]
    server: Option<Uuid>,
    /// The server to which the receiver passes the request on.
    onward: Option<Uuid>,
    pub(crate) list: Uuid,
    pub(crate) from: usize,
}

/// Encoded keys, and the position of the next piece if there is one.
pub(crate) type Piece = (Bytes, Option<usize>);

impl ReadPiece {
    pub(crate) const METHOD: &str = "Quorate.ReadPiece";

    /// Decodes the request of another agent.
    pub(crate) fn received(arguments: &[u8]) -> Option<Self> {
        let sent: Self = payload::decode_untrusted(arguments).ok()?;
        Some(Self { server: sent.onward, onward: None, ..sent })
    }

    pub(crate) fn response((keys, next): Piece) -> Response {
        Response::of_operation(next.unwrap_or(0) as u64, keys, false)
    }

    fn request(&self) -> Request {
        Request::call(Self::METHOD, payload::encode(self), ReadOptions::STALE)
    }

    fn reply(response: Response) -> Result<Piece, Error> {
        let Response::Reply { index, answer, .. } = response else { return Err(expected::mismatch()) };
        let next = usize::try_from(index).map_err(|_| expected::mismatch())?;
        Ok((answer, (next > 0).then_some(next)))
    }
}

impl Operation for ReadPiece {
    type Reply = Piece;
    const ENCODING: Option<Encoding<Self>> = Some(Encoding { request: Self::request, reply: Self::reply });
    const IS_PUBLIC: bool = true;
    const IS_SCAN: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(Consistency::Stale)
    }

    fn server(&self) -> Option<Uuid> {
        self.server
    }

    async fn ask_consul(&self, _: &Server<'_>) -> Attempted<Self> {
        Err(AttemptError::Permanent(unsupported("a list in pieces")))
    }
}
