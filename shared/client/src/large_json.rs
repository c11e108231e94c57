//! Decodes a large body while it arrives, so that the memory holds its rows, and not its text too.

use std::io::{self, BufReader, Read};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot};

use crate::{Answer, BODY_BYTES_MAX, Error, from_go_json};

/// A smaller body is decoded as a whole, which is faster and needs no thread.
const WHOLE_BYTES_MAX: usize = 1 << 20;
const QUEUED_CHUNKS_MAX: usize = 16;

impl Answer {
    /// As [`Self::json`], for lists that grow with the datacenter.
    pub async fn large_json<T: DeserializeOwned + Send + 'static>(self) -> Result<T, Error> {
        self.large_json_by(from_go_json, |body| serde_json::from_reader(BufReader::new(body))).await
    }

    /// Like [`Self::large_json`], with the caller's decoders: `whole` for a small body, `stream` for a large one.
    pub async fn large_json_by<T: Send + 'static>(
        self,
        whole: impl FnOnce(&[u8]) -> serde_json::Result<T>,
        stream: fn(&mut dyn Read) -> serde_json::Result<T>,
    ) -> Result<T, Error> {
        let url = self.url.clone();
        let (sender, decoded) = oneshot::channel();
        let decoder = move |mut body: Chunks| drop(sender.send(stream(&mut body)));
        let decoded = match self.read_or_stream(Box::new(decoder)).await? {
            Some(body) => Ok(whole(&body)),
            None => decoded.await,
        };
        match decoded {
            Ok(decoded) => decoded.map_err(|error| Error::Decode { url, cause: error.to_string() }),
            Err(_) => Err(Error::Decode { url, cause: "the decoding thread failed".to_owned() }),
        }
    }

    /// Returns a small body. A large one is streamed to `decoder`, which runs on another thread.
    fn read_or_stream(
        mut self,
        decoder: Box<dyn FnOnce(Chunks) + Send>,
    ) -> BoxFuture<'static, Result<Option<Bytes>, Error>> {
        async move {
            let mut head = BytesMut::new();
            while head.len() <= WHOLE_BYTES_MAX {
                match self.chunk().await? {
                    Some(chunk) => head.extend_from_slice(&chunk),
                    None => return Ok(Some(head.freeze())),
                }
            }
            let mut length = head.len();
            let (sender, rest) = mpsc::channel(QUEUED_CHUNKS_MAX);
            // The decoder's thread ends when the sender is dropped, and so also when this future is cancelled.
            tokio::task::spawn_blocking(move || decoder(Chunks { current: head.freeze(), rest }));
            while let Some(chunk) = self.chunk().await? {
                length += chunk.len();
                if length > BODY_BYTES_MAX {
                    return Err(crate::too_large(self.url));
                }
                if sender.send(chunk).await.is_err() {
                    break;
                }
            }
            Ok(None)
        }
        .boxed()
    }
}

struct Chunks {
    current: Bytes,
    rest: mpsc::Receiver<Bytes>,
}

impl Read for Chunks {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Some(next) = self.rest.blocking_recv() else { break };
            self.current = next;
        }
        (&mut self.current).reader().read(out)
    }
}
