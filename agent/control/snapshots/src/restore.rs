//! Restores a snapshot: verifies the whole archive, then writes its state to the log in pieces, which the servers put
//! into effect together. Each step may be repeated, so a restore survives a change of the leader.

use std::fmt::Debug;
use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::time::Duration;

use agent_archive::{Contents, Unused};
use agent_backend::operations::snapshot::{FindKeptState, Keeping, UploadSnapshot};
use agent_backend::{Backend, Error, RETRY_PAUSE};
use agent_runtime::arrival::{self, Arrival};
use agent_runtime::clock;
use agent_state_file::StateError;
use agent_store::command::{Command, FORMAT_MIN, RestoreCommand};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use shared_api::snapshot::{KeptState, Restored};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use uuid::Uuid;

/// The size limit of the unpacked state. It protects the servers' memory, since a small archive can unpack to a huge
/// state.
pub const STATE_BYTES_MAX: u64 = 4 << 30;
/// How long a step of a restore is repeated while there is no leader or its outcome is unknown.
const STEP_TIME_MAX: Duration = Duration::from_secs(60);
/// How long the answer to a restore waits for the snapshot of the replaced state. Gigabytes are written in this time.
const KEEPING_TIME_MAX: Duration = Duration::from_secs(300);
/// A restore that has waited longer for the servers is a late write. A slow link alone must not reach this.
const HELD_AFTER: Duration = Duration::from_secs(2);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Why a snapshot was not restored. Nothing changed, unless the outcome of the last step is unknown.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error(transparent)]
    Archive(#[from] shared_snapshot::Error),
    #[error(transparent)]
    Backend(#[from] Error),
}

/// The warning of a restore that has taken effect, and cannot name a file with the state that it has replaced.
#[derive(Debug, thiserror::Error)]
#[error("no server has confirmed that it keeps the replaced state ({}); one that does logs the file", .0.join("; "))]
struct NotKept(Vec<String>);

/// Replaces the whole state by that of an archive, and logs the result. `waited` is the time for which the
/// caller has already waited for the servers.
pub fn restore(backend: &Backend, archive: File, waited: Duration) -> BoxFuture<'_, Result<Restored, RestoreError>> {
    Box::pin(async move {
        let restored = if backend.asks_consul().await {
            backend.perform(UploadSnapshot(archive)).await?.unwrap_or_else(|| {
                let warning = "the replaced state is not kept: the servers run Consul, or Quorate before 0.8.0";
                Restored { kept: None, warnings: vec![warning.to_owned()] }
            })
        } else {
            restore_by_log(backend, archive, waited).await?
        };
        let kept_on = restored.kept.as_ref().map(|kept| kept.server.as_str());
        let kept_file = restored.kept.as_ref().map(|kept| kept.file.as_str());
        tracing::info!(target: "agent.server.snapshot", kept_on, kept_file, "restored snapshot");
        for warning in &restored.warnings {
            tracing::warn!(target: "agent.server.snapshot", "{warning}");
        }
        Ok(restored)
    })
}

/// Passes the steps that restore a verified `state` to `apply`, for a server that has no cluster yet.
pub fn restore_steps(
    state: &mut dyn Read,
    contents: &Contents,
    last_index: u64,
    apply: &mut dyn FnMut(RestoreCommand),
) -> Result<(), StateError> {
    let id = Uuid::new_v4();
    apply(begin(id));
    let mut pieces = 0;
    let mut checksum = crc32fast::Hasher::new();
    agent_archive::convert(state, contents, |records| {
        checksum.update(&records);
        apply(RestoreCommand::Piece { id, number: pieces, records });
        pieces += 1;
        Ok(())
    })?;
    apply(RestoreCommand::Commit { id, pieces, checksum: checksum.finalize(), last_index });
    Ok(())
}

/// The first step of a restore. No record of an archive needs a later format than all servers read.
fn begin(id: Uuid) -> RestoreCommand {
    RestoreCommand::BeginFormat { id, format: FORMAT_MIN }
}

async fn restore_by_log(backend: &Backend, archive: File, waited: Duration) -> Result<Restored, RestoreError> {
    // The first run only checks that the archive is intact and that all of its state can be restored.
    let (archive, contents) = blocking(move || {
        let contents = read(&archive, &Contents::default(), |_| Ok(()))?;
        Ok((archive, contents))
    })
    .await?;
    let id = Uuid::new_v4();
    // A restore is meant to replace the writes beside it, but not those that a caller has made after giving it up.
    let arrival = (waited > HELD_AFTER).then(|| Arrival::now().earlier_by(waited));
    arrival::scope(arrival, write_step(backend, begin(id))).await?;
    let restored = restore_pieces(backend, id, archive, contents.clone()).await;
    if restored.is_err() {
        // A failed abort is harmless, because the servers drop the pieces after some time anyway.
        let _ = backend.write(Command::Restore(RestoreCommand::Abort { id })).await;
    }
    restored?;
    let switched_off = if backend.has_access_control() { 0 } else { contents.access_control };
    let mut warnings = Vec::from_iter(Unused { switched_off, ..contents.unused }.warning());
    let kept = find_kept_state(backend, id).await.map_err(|warning| warnings.push(warning.to_string())).ok();
    Ok(Restored { kept, warnings })
}

/// Waits until a server has written the state that a restore has replaced.
async fn find_kept_state(backend: &Backend, restore: Uuid) -> Result<KeptState, NotKept> {
    let until = clock::now() + KEEPING_TIME_MAX;
    let mut reasons = Vec::new();
    for (id, name) in backend.servers_by_preference() {
        let reason = loop {
            match backend.perform(FindKeptState { server: Some(id), restore }).await {
                Ok(Keeping::Kept(kept)) => return Ok(kept),
                Ok(Keeping::Writing) if clock::now() < until => {}
                Ok(Keeping::Writing) => break "it is still writing".to_owned(),
                Ok(Keeping::Failed(reason)) => break reason,
                Err(error) => break error.origin().to_string(),
            }
        };
        reasons.push(format!("{name}: {reason}"));
    }
    Err(NotKept(reasons))
}

async fn restore_pieces(backend: &Backend, id: Uuid, archive: File, contents: Contents) -> Result<(), RestoreError> {
    let (sender, mut pieces) = mpsc::channel::<Bytes>(1);
    let handle = Handle::current();
    let last_index = contents.last_index;
    let reading = blocking(move || {
        read(&archive, &contents, |piece| handle.block_on(sender.send(piece)).map_err(|_| StateError::Cancelled))
    });
    let writing = async {
        let mut number = 0;
        let mut written_bytes = 0;
        let mut report_at = clock::now();
        let mut checksum = crc32fast::Hasher::new();
        while let Some(records) = pieces.recv().await {
            checksum.update(&records);
            written_bytes += records.len();
            write_step(backend, RestoreCommand::Piece { id, number, records }).await?;
            number += 1;
            if clock::now() >= report_at {
                tracing::info!(target: "agent", written_bytes, "snapshot restore progress");
                report_at = clock::now() + PROGRESS_INTERVAL;
            }
        }
        Ok::<_, RestoreError>((number, checksum.finalize()))
    };
    // If either the reading or the writing fails, the other is cancelled.
    let (_, (pieces, checksum)) = tokio::try_join!(reading, writing)?;
    write_step(backend, RestoreCommand::Commit { id, pieces, checksum, last_index }).await?;
    Ok(())
}

/// Writes a step, and repeats it until its outcome is known.
async fn write_step(backend: &Backend, step: RestoreCommand) -> Result<(), Error> {
    let is_first = matches!(step, RestoreCommand::BeginFormat { .. });
    let until = clock::now() + STEP_TIME_MAX;
    loop {
        let error = match backend.write(Command::Restore(step.clone())).await {
            Ok(_) => return Ok(()),
            Err(error) => error,
        };
        let may_succeed = match error.origin() {
            Error::OutcomeUnknown(_) => true,
            // The first step is not retried for a missing leader or a rate limit, so that the client learns of it at
            // once, while nothing is written yet.
            Error::NoLeader
            | Error::NoServers
            | Error::NotLeader
            | Error::TokenUnresolved
            | Error::RateExceeded
            | Error::Throttled(_)
            | Error::Unreachable(_) => !is_first,
            Error::Refused(_)
            | Error::RefusedForGood(_)
            | Error::WriteIdRefused
            | Error::NoPath
            | Error::TooManyWaiting(_)
            | Error::PermissionDenied(_)
            | Error::AclNotFound(_)
            | Error::Remote(_) => false,
        };
        if !may_succeed || clock::now() >= until {
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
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
