//! Reads the archive of one server's state.

use agent_backend::operations::snapshot::{DownloadSnapshot, OpenSnapshot, OpenedSnapshot, ReadSnapshot};
use agent_backend::{ArchiveStream, Backend, Consistency, Error, Reply};
use bytes::Bytes;
use futures_util::future::BoxFuture;

/// Starts to read the archive of the state.
pub fn save(backend: &Backend, consistency: Consistency) -> BoxFuture<'_, Result<Reply<SnapshotReader>, Error>> {
    Box::pin(async move {
        let stale = consistency == Consistency::Stale;
        if backend.asks_consul().await {
            return Ok(backend.perform(DownloadSnapshot { stale }).await?.map(SnapshotReader::Consul));
        }
        let reply = backend.perform(OpenSnapshot { stale }).await?;
        let mut reply = reply.map(|opened| ChunkReader { backend: backend.clone(), opened, number: 0, first: None });
        // Any server forwards the opening, but chunks come only from the server that writes the archive. Reading one
        // now reports that server as unreachable before the caller has announced a success.
        reply.answer.first = reply.answer.next().await?;
        Ok(reply.map(|reader| SnapshotReader::Quorate(Box::new(reader))))
    })
}

/// Reads the archive of a server's state.
pub enum SnapshotReader {
    Quorate(Box<ChunkReader>),
    /// The archive comes from a Consul server.
    Consul(ArchiveStream),
}

impl SnapshotReader {
    /// Returns the next chunk. None at the end.
    pub fn next_chunk(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, Error>> {
        Box::pin(async move {
            match self {
                Self::Quorate(reader) => reader.next().await,
                Self::Consul(stream) => stream.next().await,
            }
        })
    }
}

/// Reads the archive of a Quorate server, which may be this one, in chunks that can be requested again.
pub struct ChunkReader {
    backend: Backend,
    opened: OpenedSnapshot,
    /// The number of the next chunk to request.
    number: u32,
    /// The first chunk, from when [`save`] has read it until the caller takes it.
    first: Option<Bytes>,
}

impl ChunkReader {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let read = ReadSnapshot { server: Some(self.opened.server), id: self.opened.id, number: self.number };
        let chunk = self.backend.perform(read).await?;
        self.number += 1;
        Ok(chunk)
    }
}

impl Drop for ChunkReader {
    fn drop(&mut self) {
        if let Some(close) = self.opened.close.take() {
            close();
        }
    }
}
