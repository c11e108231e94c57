//! Transfers snapshot archives to and from HashiCorp's servers. Each transfer has a connection of its own, which
//! carries a request, its answer, and the archive in one of the two directions.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::time::Duration;

use agent_rpc::msgpack::decode;
use agent_rpc::{ByteStream, read_message};
use agent_runtime::bulk;
use bytes::{Bytes, BytesMut};
use flate2::write::GzDecoder;
use serde::Deserialize;
use shared_api::snapshot::Restored;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::reply::to_millis;
use super::{MethodCall, Server};
use crate::requests::{AttemptError, Error, Reply, classify_consul_error};

const SAVE: u8 = 0;
const RESTORE: u8 = 1;
/// The longest pause while an archive is on its way.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The time limit for the server's answer, which comes only after it has made the archive, or has verified and restored
/// it.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(600);
const CHUNK_BYTES: usize = 64 << 10;
/// The approximate ratio by which an archive is compressed.
const INFLATION: usize = 10;

/// An archive that a server sends.
pub struct ArchiveStream {
    stream: Box<dyn ByteStream>,
    received: BytesMut,
    /// Finds the end of the archive. The connection ends in the same way when the server stops.
    gzip: Box<GzDecoder<io::Sink>>,
}

impl ArchiveStream {
    fn new(stream: Box<dyn ByteStream>, received: BytesMut) -> Self {
        Self { stream, received, gzip: Box::new(GzDecoder::new(io::sink())) }
    }

    /// Returns the next chunk. None at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.received.is_empty() {
            self.received.reserve(CHUNK_BYTES);
            let read = timeout(IDLE_MAX, self.stream.read_buf(&mut self.received)).await;
            read.map_err(|_| failed("timed out"))?.map_err(failed)?;
        }
        let chunk = self.received.split().freeze();
        if chunk.is_empty() {
            self.gzip.try_finish().map_err(|_| failed("the archive is incomplete: save it again"))?;
            return Ok(None);
        }
        bulk::run_now(chunk.len() * INFLATION, || self.gzip.write_all(&chunk)).map_err(failed)?;
        Ok(Some(chunk))
    }
}

fn failed(reason: impl std::fmt::Display) -> Error {
    Error::Unreachable(format!("transfer a snapshot: {reason}"))
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Answer {
    error: String,
    index: u64,
    known_leader: bool,
    /// Consul's `LastContact`, in nanoseconds.
    last_contact: i64,
    quorate_restored: Option<Restored>,
}

impl Server<'_> {
    /// Starts to read an archive of the state. With `is_stale`, any server may make it, and not only the leader.
    pub(crate) async fn save(&self, is_stale: bool) -> Result<Reply<ArchiveStream>, AttemptError> {
        let mut stream = self.open(SAVE, is_stale).await?;
        let mut received = BytesMut::new();
        let Answer { index, known_leader, last_contact, .. } = self.answer(&mut stream, &mut received).await?;
        let last_contact_ms = to_millis(last_contact);
        Ok(Reply {
            index: index.max(1),
            answer: ArchiveStream::new(stream, received),
            known_leader,
            last_contact_ms,
            is_filtered: false,
            etag: None,
        })
    }

    /// Replaces the state by that of an archive. The server verifies it first.
    pub(crate) async fn restore(&self, archive: &File) -> Result<Option<Restored>, AttemptError> {
        let unsent = |error: io::Error| AttemptError::NotApplied(failed(error));
        let mut archive = archive.try_clone().map_err(unsent)?;
        archive.rewind().map_err(unsent)?;
        let mut archive = tokio::fs::File::from_std(archive);
        let mut stream = self.open(RESTORE, false).await?;
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
        while archive.read_buf(&mut chunk).await.map_err(unsent)? > 0 {
            // A failed write ends the upload without an error, because a server that refuses the archive has sent its
            // answer already.
            if !matches!(timeout(IDLE_MAX, stream.write_all(&chunk)).await, Ok(Ok(()))) {
                break;
            }
            chunk.clear();
        }
        let _ = timeout(IDLE_MAX, stream.shutdown()).await;
        Ok(self.answer(&mut stream, &mut BytesMut::new()).await?.quorate_restored)
    }

    async fn open(&self, operation: u8, is_stale: bool) -> Result<Box<dyn ByteStream>, AttemptError> {
        let request = self.caller.arguments().field("AllowStale", &is_stale).field("Op", &operation);
        let MethodCall { arguments, .. } = MethodCall::new("", request);
        let opened = self.transport.open_snapshot(&arguments).await;
        opened.map_err(|error| AttemptError::NotApplied(failed(error)))
    }

    async fn answer(&self, stream: &mut Box<dyn ByteStream>, received: &mut BytesMut) -> Result<Answer, AttemptError> {
        let message = timeout(ANSWER_TIME_MAX, read_message(stream, received)).await;
        let message = message.map_err(|_| AttemptError::MaybeApplied(failed("timed out")))?;
        let message = message.ok_or_else(|| AttemptError::MaybeApplied(failed("the connection ended")))?;
        let answer: Answer = decode(&message).map_err(|reason| self.garbage(&reason.into()))?;
        if answer.error.is_empty() { Ok(answer) } else { Err(classify_consul_error(&answer.error)) }
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    async fn receive(sent: &[u8]) -> Result<Vec<u8>, Error> {
        let (mut server, client) = tokio::io::duplex(CHUNK_BYTES);
        AsyncWriteExt::write_all(&mut server, sent).await.expect("sent");
        drop(server);
        let mut stream = ArchiveStream::new(Box::new(client), BytesMut::new());
        let mut archive = Vec::new();
        while let Some(chunk) = stream.next().await? {
            archive.extend_from_slice(&chunk);
        }
        Ok(archive)
    }

    #[tokio::test]
    async fn an_archive_that_ends_at_any_earlier_byte_is_an_error() {
        let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
        gzip.write_all(b"the state of the cluster").expect("compressed");
        let archive = gzip.finish().expect("compressed");
        assert_eq!(receive(&archive).await.expect("whole"), archive);
        for length in 0..archive.len() {
            assert!(receive(&archive[..length]).await.is_err(), "{length} bytes");
        }
    }
}
