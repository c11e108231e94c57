//! Reads a long list of keys piece by piece.

use std::sync::Arc;

use agent_store::query::KvEntry;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};

use crate::backend::Backend;
use crate::requests::calls::kv::KvList;
use crate::requests::calls::lazy_answer::LazyAnswer;
use crate::requests::{Error, Rest};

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::ReadOptions;
    use crate::testing::{Server, set, soon};

    #[tokio::test]
    async fn a_list_is_closed_when_its_reader_has_gone() {
        let server = Server::alone().await;
        let backend = &server.backend;
        for key in ["a", "b"] {
            backend.write(set(key, &"v".repeat(300_000))).await.expect("written");
        }
        let keys = backend.call(KvList { prefix: String::new() }, ReadOptions::STALE).await.expect("read").answer;
        let local = backend.local_server().expect("a server");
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
