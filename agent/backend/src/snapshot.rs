//! Saves and restores snapshot archives, on any agent.
//!
//! Saving reads the archive in chunks from one server. Restoring verifies the whole archive first, then writes its
//! state to the log in pieces, which the servers put into effect together. Each step may be repeated, so a restore
//! survives a change of the leader.

use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::time::Duration;

use agent_archive::{Contents, StateError, Unused};
use agent_runtime::clock;
use agent_store::command::{Command, RestoreCommand};
use agent_store::restore::downgrade_piece;
use bytes::Bytes;
use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use uuid::Uuid;

use crate::consul::ArchiveStream;
use crate::routing::execute::RETRY_PAUSE;
use crate::routing::route::AttemptError;
use crate::wire::expected::Expected;
use crate::wire::{Request, Response};
use crate::{Backend, Consistency, Error, Reply};

/// Protects the memory of the servers: a small archive can unpack to a huge state.
const STATE_BYTES_MAX: u64 = 4 << 30;
/// The format of the state that servers must read for the records of a restore.
const PIECE_FORMAT: u32 = 4;
/// How often a chunk is requested before saving fails.
const ATTEMPTS_MAX: u32 = 5;
/// How long a step of a restore is repeated while there is no leader or its outcome is unknown.
const STEP_TIME_MAX: Duration = Duration::from_secs(60);

/// Why a snapshot was not restored. Nothing changed, unless the outcome of the last step is unknown.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Archive(#[from] shared_snapshot::Error),
    #[error(transparent)]
    Backend(#[from] Error),
}

/// Reads the archive of a server's state.
pub enum SnapshotReader {
    Quorate(ChunkReader),
    /// From one of HashiCorp's servers.
    Consul(ArchiveStream),
}

impl SnapshotReader {
    /// Returns the next chunk. None at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        match self {
            Self::Quorate(reader) => reader.next().await,
            Self::Consul(stream) => stream.next().await,
        }
    }
}

/// An archive that the server with this ID has begun to write.
pub(crate) struct OpenedSnapshot {
    pub(crate) server: Uuid,
    pub(crate) id: Uuid,
}

/// Reads the archive of one of our servers, be it this one, in chunks that can be read again.
pub struct ChunkReader {
    backend: Backend,
    server: Uuid,
    id: Uuid,
    /// The number of the next chunk.
    number: u32,
}

impl ChunkReader {
    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        let request = Request::ReadSnapshot { id: self.id, number: self.number };
        let mut last = Error::NoServers;
        for _ in 0..ATTEMPTS_MAX {
            match self.backend.send_to_server(self.server, &request).await {
                Ok(response) => {
                    self.number += 1;
                    return Expected::take(response);
                }
                Err(AttemptError::Permanent(error)) => return Err(error),
                Err(AttemptError::NotApplied(error) | AttemptError::MaybeApplied(error)) => last = error,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(last)
    }
}

impl Drop for ChunkReader {
    fn drop(&mut self) {
        // Another server notices by itself that nobody reads any more.
        if let Some(server) = self.backend.local.as_ref().filter(|server| server.id() == self.server) {
            server.exports().close(self.id);
        }
    }
}

impl Backend {
    /// Starts to read the archive of the state.
    pub async fn save_snapshot(&self, consistency: Consistency) -> Result<Reply<SnapshotReader>, Error> {
        self.check_path()?;
        if self.asks_consul().await {
            let (trip, is_stale) = (self.trip(self.datacenter(), false, None), consistency == Consistency::Stale);
            let reply = trip.run(&|server, _| async move { server.save(is_stale).await }.boxed()).await?;
            return Ok(reply.map(SnapshotReader::Consul));
        }
        let request = Request::OpenSnapshot { stale: consistency == Consistency::Stale };
        let opened: Reply<OpenedSnapshot> = self.send(request).await?;
        Ok(opened.map(|OpenedSnapshot { server, id }| {
            SnapshotReader::Quorate(ChunkReader { backend: self.clone(), server, id, number: 0 })
        }))
    }

    async fn send_to_server(&self, id: Uuid, request: &Request) -> Result<Response, AttemptError> {
        if let Some(server) = self.local.as_ref().filter(|server| server.id() == id) {
            let resolved = self.resolve_at_primary().await.map_err(AttemptError::Permanent)?;
            return server.execute(request, clock::now(), self.permissions().with(&resolved)).await;
        }
        let address = self.servers.address_of(&id.to_string()).ok_or(AttemptError::NotApplied(Error::NoServers))?;
        self.servers.send(address, false, request, Some(self.credentials()), &self.options).await
    }

    /// Replaces the whole state by that of an archive. Returns the records that are kept and not used.
    pub async fn restore_snapshot(&self, archive: File) -> Result<Unused, RestoreError> {
        self.check_path()?;
        if self.asks_consul().await {
            let (trip, archive) = (self.trip(self.datacenter(), true, None), &archive);
            trip.run(&|server, _| async move { server.restore(archive).await }.boxed()).await?;
            return Ok(Unused::default());
        }
        // The first run only checks that the archive is intact and that all of its state can be restored.
        let (archive, contents) = blocking(move || {
            let contents = read(&archive, &Contents::default(), |_| Ok(()))?;
            Ok((archive, contents))
        })
        .await?;
        let id = Uuid::new_v4();
        let is_tagged = self.servers.all_read(PIECE_FORMAT);
        let begin = match contents.access_control {
            _ if is_tagged => RestoreCommand::BeginFormat { id, format: PIECE_FORMAT },
            // Servers of format 2 restore an archive without access control.
            0 => RestoreCommand::Begin { id },
            _ => RestoreCommand::BeginFormat { id, format: 3 },
        };
        self.write_step(begin).await?;
        let restored = self.restore_pieces(id, archive, contents.clone(), is_tagged).await;
        if restored.is_err() {
            // The servers drop the pieces anyway after some time.
            let _ = self.write(Command::Restore(RestoreCommand::Abort { id })).await;
        }
        let switched_off = if self.has_access_control() { 0 } else { contents.access_control };
        restored.map(|()| Unused { switched_off, ..contents.unused })
    }

    /// The index of the last restore that this server has applied. 0 without one, and on a client.
    pub fn restore_index(&self) -> u64 {
        self.local.as_ref().map_or(0, |server| server.store().restore_index())
    }

    async fn restore_pieces(
        &self,
        id: Uuid,
        archive: File,
        contents: Contents,
        is_tagged: bool,
    ) -> Result<(), RestoreError> {
        let (sender, mut pieces) = mpsc::channel::<Bytes>(1);
        let (handle, last_index) = (Handle::current(), contents.last_index);
        let reading = blocking(move || {
            read(&archive, &contents, |piece| handle.block_on(sender.send(piece)).map_err(|_| StateError::Cancelled))
        });
        let too_new = |error| Error::Refused(format!("upgrade all servers to restore this snapshot: {error}"));
        let writing = async {
            let (mut number, mut checksum) = (0, crc32fast::Hasher::new());
            while let Some(records) = pieces.recv().await {
                let records = if is_tagged { records } else { downgrade_piece(&records).map_err(too_new)? };
                checksum.update(&records);
                self.write_step(RestoreCommand::Piece { id, number, records }).await?;
                number += 1;
            }
            Ok::<_, RestoreError>((number, checksum.finalize()))
        };
        // If one of them fails, the other is not needed any more.
        let (_, (pieces, checksum)) = tokio::try_join!(reading, writing)?;
        self.write_step(RestoreCommand::Commit { id, pieces, checksum, last_index }).await?;
        Ok(())
    }

    /// Writes a step, and repeats it until its outcome is known.
    async fn write_step(&self, step: RestoreCommand) -> Result<(), Error> {
        let is_first = matches!(step, RestoreCommand::Begin { .. } | RestoreCommand::BeginFormat { .. });
        let until = clock::now() + STEP_TIME_MAX;
        loop {
            let error = match self.write(Command::Restore(step.clone())).await {
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
            let may_succeed = match error.origin() {
                Error::OutcomeUnknown(_) => true,
                // Before anything was written, the client learns at once that there is no leader.
                Error::NoLeader
                | Error::NoServers
                | Error::NotLeader
                | Error::RateExceeded
                | Error::Throttled(_)
                | Error::Unreachable(_) => !is_first,
                Error::Refused(_)
                | Error::NoPath
                | Error::TooManyWaiting(_)
                | Error::PermissionDenied(_)
                | Error::AclNotFound
                | Error::Remote(_) => false,
            };
            if !may_succeed || clock::now() >= until {
                return Err(error);
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

fn read(
    mut archive: &File,
    known: &Contents,
    send: impl FnMut(Bytes) -> Result<(), StateError>,
) -> Result<Contents, shared_snapshot::Error> {
    archive.rewind().map_err(shared_snapshot::Error::Tar)?;
    let convert = |input: &mut dyn Read| agent_archive::convert(input, known, send);
    let (metadata, contents) = shared_snapshot::read(BufReader::new(archive), STATE_BYTES_MAX, convert)?;
    metadata.check_restorable(contents.size)?;
    Ok(contents)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, shared_snapshot::Error> + Send + 'static,
) -> Result<T, RestoreError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => Ok(result?),
        Err(error) => Err(Error::Refused(format!("read the snapshot: {error}")).into()),
    }
}
