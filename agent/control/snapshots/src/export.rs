//! Saves snapshots: this server writes the archive of its state, and readers take it in chunks, here or over RPC.
//!
//! A thread writes as far as a few chunks ahead of the reader. Both ends have a time limit, because either may be gone.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_archive::Export;
use agent_backend::operations::Attempted;
use agent_backend::operations::snapshot::{OpenSnapshot, OpenedSnapshot, ReadSnapshot};
use agent_backend::server::{Handler, Invocation, LocalServer};
use agent_backend::{AttemptError, Consistency, Reply};
use agent_runtime::clock;
use agent_runtime::limits::SNAPSHOT_DOWNLOADS;
use agent_store::Store;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use shared_events::RaftState;
use shared_snapshot::{Metadata, Server};
use shared_time::{Moment, WallTime};
use tokio::runtime::Handle;
use tokio::sync::{Mutex as AsyncMutex, mpsc};
use tokio::time::timeout;
use uuid::Uuid;

/// The size of a chunk: large enough for a fast transfer, and small enough that many readers use little memory.
const CHUNK_BYTES: usize = 256 << 10;
/// Chunks written ahead of the reader.
const CHUNKS_AHEAD: usize = 2;
/// A reader that has requested no chunk for this long counts as gone.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

/// A chunk of an archive, or `None` at the end of the archive.
type Chunk = Result<Option<Bytes>, ExportError>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum ExportError {
    #[error("{} snapshots are being saved already, try again later", SNAPSHOT_DOWNLOADS.max())]
    TooMany,
    #[error("the snapshot was read too slowly: save it again")]
    TooSlow,
    #[error("chunk {requested} of the snapshot was requested instead of {next}")]
    OutOfOrder { requested: u32, next: u32 },
    /// Writing the archive failed. Only the text is kept, since a chunk may be read twice.
    #[error("{0}")]
    Write(String),
}

/// The snapshots that are being read from this server.
#[derive(Clone, Default)]
struct Exports(Arc<Mutex<BTreeMap<Uuid, Arc<Reading>>>>);

struct Reading {
    last_read: Mutex<Moment>,
    /// Whether the whole archive was read. The last chunk is kept for a reader that did not get the response.
    is_finished: AtomicBool,
    position: AsyncMutex<Position>,
}

struct Position {
    chunks: mpsc::Receiver<Chunk>,
    /// The number of the next chunk.
    next: u32,
    /// The previous chunk, kept for a reader that did not get the response and asks again.
    last: Chunk,
}

/// Lets a server write the archives of its state.
pub fn install(server: &LocalServer) {
    let exports = Exports::default();
    server.set_handler::<OpenSnapshot>(exports.clone());
    server.set_handler::<ReadSnapshot>(exports);
}

impl Handler<OpenSnapshot> for Exports {
    async fn handle(&self, open: &OpenSnapshot, invocation: Invocation<'_>) -> Attempted<OpenSnapshot> {
        let server = invocation.server;
        invocation.until_consistent(if open.stale { Consistency::Stale } else { Consistency::Default }).await?;
        let state = server.raft().state().borrow().clone();
        let (id, index) = self.open(server.store(), &state).await.map_err(AttemptError::refused)?;
        let exports = self.clone();
        let answer = OpenedSnapshot { server: server.id(), id, close: Some(Box::new(move || exports.close(id))) };
        let (known_leader, last_contact_ms) = server.contact();
        Ok(Reply { index, known_leader, last_contact_ms, ..Reply::without_index(answer) })
    }
}

impl Handler<ReadSnapshot> for Exports {
    async fn handle(&self, read: &ReadSnapshot, _: Invocation<'_>) -> Attempted<ReadSnapshot> {
        self.read(read.id, read.number).await.map_err(AttemptError::refused)
    }
}

impl Exports {
    /// Starts to write the archive of a view. Returns the ID for [`Self::read`] and the index of the last change.
    async fn open(&self, view: Arc<Store>, raft: &RaftState) -> Result<(Uuid, u64), ExportError> {
        let id = Uuid::new_v4();
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let position = Position { chunks, next: 0, last: Ok(None) };
        let now = clock::now();
        {
            let mut open = self.0.lock();
            open.retain(|_, reading| now.since(*reading.last_read.lock()) < IDLE_TIME_MAX);
            if open.values().filter(|reading| !reading.is_finished.load(Ordering::Relaxed)).count()
                >= SNAPSHOT_DOWNLOADS.max()
            {
                SNAPSHOT_DOWNLOADS.reached();
                metrics::counter!("quorate.snapshot.refused").increment(1);
                return Err(ExportError::TooMany);
            }
            let is_finished = AtomicBool::new(false);
            let reading = Reading { last_read: Mutex::new(now), is_finished, position: AsyncMutex::new(position) };
            open.insert(id, Arc::new(reading));
        }
        let applied = view.index_of_entry(raft.applied);
        let exported = Arc::clone(&view);
        let export = tokio::task::spawn_blocking(move || Export::new(&exported))
            .await
            .map_err(|error| ExportError::Write(error.to_string()))?;
        let index = export.last_index().max(applied);
        let at = clock::wall();
        let handle = Handle::current();
        let metadata = metadata(&view, raft, index, at);
        tokio::task::spawn_blocking(move || {
            let mut out = ChunkWriter { sender, handle, buffer: BytesMut::new() };
            let written = shared_snapshot::write(&mut out, metadata, at, |out| export.write(out));
            // A failure to send is ignored: it means that the reader is gone.
            let _ = out.send(written.map(|()| None).map_err(|error| ExportError::Write(error.to_string())));
        });
        Ok((id, index))
    }

    /// Returns the chunk with this number, which is the next or the last one again.
    async fn read(&self, id: Uuid, number: u32) -> Chunk {
        let reading = self.0.lock().get(&id).cloned().ok_or(ExportError::TooSlow)?;
        let mut position = reading.position.lock().await;
        *reading.last_read.lock() = clock::now();
        if number.checked_add(1) == Some(position.next) {
            return position.last.clone();
        }
        if number != position.next {
            return Err(ExportError::OutOfOrder { requested: number, next: position.next });
        }
        // The channel closes without a final chunk if the writer has waited too long for the reader.
        let chunk = position.chunks.recv().await.unwrap_or(Err(ExportError::TooSlow));
        (position.next, position.last) = (number + 1, chunk.clone());
        reading.is_finished.store(!matches!(chunk, Ok(Some(_))), Ordering::Relaxed);
        chunk
    }

    /// Ends the reading of a snapshot.
    fn close(&self, id: Uuid) {
        self.0.lock().remove(&id);
    }
}

/// The metadata of the archive of a state.
pub fn metadata(view: &Store, raft: &RaftState, index: u64, at: WallTime) -> Metadata {
    let server = |peer: &shared_events::RaftPeer| Server {
        suffrage: u8::from(!peer.voter),
        id: peer.id.clone(),
        address: peer.address.clone(),
    };
    let servers = raft.peers.iter().map(server).collect();
    Metadata { cluster_id: view.cluster_id().map(|id| id.to_string()), ..Metadata::new(raft.term, index, at, servers) }
}

/// Sends what is written in chunks. Blocks while the reader is behind.
struct ChunkWriter {
    sender: mpsc::Sender<Chunk>,
    handle: Handle,
    buffer: BytesMut,
}

impl ChunkWriter {
    fn send(&mut self, end: Chunk) -> io::Result<()> {
        if !self.buffer.is_empty() {
            let chunk = self.buffer.split().freeze();
            self.send_chunk(Ok(Some(chunk)))?;
        }
        self.send_chunk(end)
    }

    fn send_chunk(&self, chunk: Chunk) -> io::Result<()> {
        let sent = self.handle.block_on(timeout(IDLE_TIME_MAX, self.sender.send(chunk)));
        sent.ok().and_then(Result::ok).ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= CHUNK_BYTES {
            let chunk = self.buffer.split().freeze();
            self.send_chunk(Ok(Some(chunk)))?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
