//! Decodes a large body while it arrives, so that the memory holds its rows, and not its text too.

use std::io::{self, BufReader, Read};

use bytes::{Buf, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use crate::{Answer, BODY_BYTES_MAX, Error, decode};

/// A smaller body is decoded as a whole, which is faster and needs no thread.
const WHOLE_BYTES_MAX: usize = 1 << 20;
const QUEUED_CHUNKS_MAX: usize = 16;

impl Answer {
    /// As [`Self::json`], for lists that grow with the datacenter.
    pub async fn large_json<T: DeserializeOwned + Send + 'static>(mut self) -> Result<T, Error> {
        let mut head = BytesMut::new();
        while head.len() <= WHOLE_BYTES_MAX {
            match self.chunk().await? {
                Some(chunk) => head.extend_from_slice(&chunk),
                None => return decode(self.url, &head),
            }
        }
        let (sender, rest) = mpsc::channel(QUEUED_CHUNKS_MAX);
        let (mut length, body) = (head.len(), Chunks { current: head.freeze(), rest });
        // The thread ends with the sender, so also when this future is dropped.
        let decoder = tokio::task::spawn_blocking(|| serde_json::from_reader(BufReader::new(body)));
        while let Some(chunk) = self.chunk().await? {
            length += chunk.len();
            if length > BODY_BYTES_MAX {
                return Err(crate::too_large(self.url));
            }
            if sender.send(chunk).await.is_err() {
                break;
            }
        }
        drop(sender);
        let decoded = decoder.await.unwrap_or_else(|error| Err(serde_json::Error::io(error.into())));
        decoded.map_err(|error| Error::Decode { url: self.url, cause: error.to_string() })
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
