//! Serves `consul snapshot` for a Consul client: a request, followed by an archive that is either downloaded or
//! uploaded.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, Consistency, Error};
use agent_rpc::msgpack::decode;
use agent_rpc::{ByteStream, ConsulConnection};
use agent_store::command::Secret;
use bytes::{Buf, BytesMut};
use serde::Deserialize;
use shared_acl::{Access, Scope};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::Context;
use super::connection::{ReadError, read_message};
use crate::audit;
use crate::incoming::{Meta, MethodError};

const SAVE: u8 = 0;
const RESTORE: u8 = 1;
/// The longest pause while an archive arrives.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The size limit of an uploaded archive, equal to the limit over HTTP.
const ARCHIVE_BYTES_MAX: u64 = 4 << 30;
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Request {
    datacenter: String,
    token: Secret,
    allow_stale: bool,
    op: u8,
}

/// Serves one request.
pub(super) async fn serve(connection: ConsulConnection, context: &Context) {
    let mut stream = connection.stream;
    let mut received = BytesMut::new();
    let memory = Arc::new(Semaphore::new(0));
    let request = match read_message(&mut stream, &mut received, &memory, &mut Vec::new(), false).await {
        Ok(Some(request)) => request,
        Ok(None) => return,
        Err(error) => return error.count(),
    };
    let Ok(request) = decode::<Request>(&request) else { return ReadError::Garbage.count() };
    metrics::counter!("consul.rpc.request").increment(1);
    let backend = context.backend.with_sent_token(request.token.as_str()).in_datacenter(&request.datacenter);
    let method = if request.op == SAVE { "Snapshot.Save" } else { "Snapshot.Restore" };
    let audited = audit::begin(context, connection.peer, method, request.token.as_str()).await;
    let outcome = match request.op {
        SAVE => save(&mut stream, &backend, request.allow_stale).await,
        RESTORE => restore(&mut stream, received, &backend).await,
        op => Err(MethodError::Rejected(format!("unrecognized snapshot op type: {op}"))),
    };
    if let Some(audited) = audited {
        audited.complete_rpc(audit::result(&outcome));
    }
    if let Err(error) = outcome {
        metrics::counter!("consul.rpc.request_error").increment(1);
        answer(&mut stream, Meta { known_leader: false, ..Meta::at(1) }, &error.to_string()).await;
    }
    let _ = timeout(IDLE_MAX, stream.shutdown()).await;
}

async fn answer(stream: &mut Box<dyn ByteStream>, meta: Meta, error: &str) -> bool {
    let answer = meta.write().field("Error", error).finish();
    agent_rpc::flush(stream, &mut BytesMut::from(&*answer)).await
}

/// Sends the archive after the answer. An error ends the connection, so that the client does not take a part for the
/// whole.
async fn save(stream: &mut Box<dyn ByteStream>, backend: &Backend, allow_stale: bool) -> Result<(), MethodError> {
    let consistency = if allow_stale { Consistency::Stale } else { Consistency::Default };
    let reply = agent_snapshots::save(backend, consistency).await?;
    let mut is_open = answer(stream, Meta::new(&reply), "").await;
    let mut archive = reply.answer;
    while is_open {
        match archive.next_chunk().await {
            Ok(Some(chunk)) => is_open = agent_rpc::flush(stream, &mut BytesMut::from(chunk)).await,
            Ok(None) => break,
            Err(error) => {
                tracing::warn!(target: "agent.server.snapshot", %error, "failed to send a snapshot");
                break;
            }
        }
    }
    Ok(())
}

async fn restore(stream: &mut Box<dyn ByteStream>, received: BytesMut, backend: &Backend) -> Result<(), MethodError> {
    backend.authorizer().await?.require_scope(Scope::Acl, Access::Write).map_err(Error::from)?;
    let archive = receive(stream, received).await?;
    let restored = agent_snapshots::restore(backend, archive, Duration::ZERO).await.map_err(MethodError::rejected)?;
    // Consul skips the field that it does not know. A Quorate agent of another datacenter reads it.
    let answer = Meta::at(1).write().field("Error", "").field("QuorateRestored", &restored).finish();
    agent_rpc::flush(stream, &mut BytesMut::from(&*answer)).await;
    Ok(())
}

/// Writes the archive to a temporary file without a name, until the client ends its half of the connection.
async fn receive(stream: &mut Box<dyn ByteStream>, mut received: BytesMut) -> Result<File, MethodError> {
    let failed = |error: std::io::Error| MethodError::Rejected(format!("receive the snapshot: {error}"));
    let mut file = tokio::fs::File::from_std(tempfile::tempfile().map_err(failed)?);
    let mut length = 0;
    loop {
        length += received.len() as u64;
        if length > ARCHIVE_BYTES_MAX {
            return Err(MethodError::Rejected(format!("the snapshot is larger than {} GiB", ARCHIVE_BYTES_MAX >> 30)));
        }
        while received.has_remaining() {
            file.write_buf(&mut received).await.map_err(failed)?;
        }
        received.reserve(CHUNK_BYTES);
        match timeout(IDLE_MAX, stream.read_buf(&mut received)).await {
            Ok(Ok(0)) => break,
            Ok(read) => read.map(drop).map_err(failed)?,
            Err(_) => return Err(MethodError::rejected("receive the snapshot: timed out")),
        }
    }
    file.flush().await.map_err(failed)?;
    Ok(file.into_std().await)
}
