//! Carries a long list of keys in pieces. The reply has the first one, and the reader asks for each further one when it
//! has passed the last one on. The server that has read the list keeps it meanwhile, in `server/open_lists.rs`.

use std::sync::Arc;

use agent_rpc::payload;
use agent_store::query::KvEntry;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Attempted, Encoding, Operation};
use crate::Backend;
use crate::requests::calls::kv::KvList;
use crate::requests::consul::{Server, unsupported};
use crate::requests::wire::{Request, Response, expected};
use crate::requests::{Consistency, Error, LazyAnswer, ReadOptions};
use crate::routing::route::{AttemptError, RequestKind};

/// Where the further pieces of a list are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rest {
    /// The server that keeps the list, and the one that has passed the reply on, which may be the same.
    pub(crate) holder: Uuid,
    pub(crate) via: Uuid,
    /// The random ID of the list. It stands for the token, which has decided what the list contains.
    pub(crate) list: Uuid,
    /// The position of the next key.
    pub(crate) from: usize,
    /// The approximate size of these pieces.
    pub bytes: usize,
}

impl Rest {
    fn read(&self, from: usize) -> ReadPiece {
        let Self { holder, via, list, .. } = *self;
        ReadPiece { server: Some(via), onward: (holder != via).then_some(holder), list, from }
    }
}

/// A reader's position in an open list.
struct Cursor {
    backend: Backend,
    rest: Rest,
    next: Option<usize>,
}

impl Drop for Cursor {
    /// Closes a list whose reader has gone, by a read beyond its end.
    fn drop(&mut self) {
        if self.next.is_some() {
            let backend = self.backend.clone();
            let beyond_end = self.rest.read(usize::MAX);
            self.backend
                .tasks()
                .spawn_until_end("close a list", async move { drop(backend.perform(beyond_end).await) });
        }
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

impl Backend {
    /// The keys of a [`LazyAnswer::Partial`], piece by piece. A piece is fetched only when the stream is polled.
    pub fn pieces(&self, first: Bytes, rest: &Rest) -> BoxStream<'static, Result<Vec<Arc<KvEntry>>, Error>> {
        let cursor = Cursor { backend: self.clone(), rest: rest.clone(), next: Some(rest.from) };
        let further = stream::try_unfold(cursor, |mut cursor| async move {
            let Some(from) = cursor.next else { return Ok(None) };
            let (keys, next) = cursor.backend.perform(cursor.rest.read(from)).await?;
            cursor.next = next;
            Ok(Some((keys, cursor)))
        });
        let decode = |keys| std::future::ready(LazyAnswer::<KvList>::Encoded(keys).evaluate());
        stream::iter([Ok(first)]).chain(further).and_then(decode).boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Server, set, soon};

    #[tokio::test]
    async fn a_list_is_closed_when_its_reader_has_gone() {
        let server = Server::alone().await;
        let backend = &server.backend;
        for key in ["a", "b"] {
            backend.write(set(key, &"v".repeat(300_000))).await.expect("written");
        }
        let keys = backend.call(KvList { prefix: String::new() }, ReadOptions::STALE).await.expect("read").answer;
        let local = backend.local.as_ref().expect("a server");
        let (first, rest) = local.open_lists.open(local.id(), keys);
        let rest = rest.expect("a second piece");
        let pieces = backend.pieces(first, &rest);
        assert!(backend.perform(rest.read(0)).await.is_ok());
        drop(pieces);
        soon(async {
            while backend.perform(rest.read(0)).await.is_ok() {
                tokio::task::yield_now().await;
            }
        })
        .await;
        server.end().await;
    }
}
