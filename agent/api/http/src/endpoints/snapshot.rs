//! `/v1/snapshot`: saves the state of the cluster as an archive, and restores it from one.

use std::fs::File;
use std::io;

use agent_backend::Consistency;
use agent_runtime::clock;
use agent_snapshots::SnapshotReader;
use axum::body::Body;
use axum::http::Method;
use axum::http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use axum::response::Response;
use futures_util::stream;
use http_body_util::BodyExt;
use shared_acl::{Access, Scope};
use shared_api::query;
use shared_api::snapshot::{KEPT_FILE, KEPT_SERVER};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, BODY_IDLE_TIMEOUT};
use crate::handler::response::{self, QueryMeta};

const ARCHIVE: HeaderValue = HeaderValue::from_static("application/x-gzip");
/// The size limit of an uploaded archive, in its compressed form.
const ARCHIVE_BYTES_MAX: usize = 4 << 30;

pub(super) async fn snapshot(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method == Method::GET { save(request).await } else { restore(request).await }
}

/// Removes the `rpc error` prefixes of the agents that an error has passed. Consul transfers snapshots by a protocol of
/// their own, whose errors have none.
fn without_agents(error: agent_backend::Error) -> agent_backend::Error {
    error.origin().clone()
}

async fn save(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let reply = agent_snapshots::save(&request.backend, params.to_options().consistency).await;
    let reply = reply.map_err(without_agents)?;
    let meta = QueryMeta::new(&reply);
    // An error ends the connection, so that the client does not take a partial archive for a complete one.
    let chunks = stream::try_unfold(reply.answer, |mut reader: SnapshotReader| async move {
        Ok::<_, agent_backend::Error>(reader.next_chunk().await?.map(|chunk| (chunk, reader)))
    });
    let mut response = Response::new(Body::from_stream(chunks));
    response.headers_mut().insert(CONTENT_TYPE, ARCHIVE);
    meta.insert_into(response.headers_mut());
    Ok(response)
}

async fn restore(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    // An unknown datacenter and a missing permission are reported before the archive is received.
    request.backend.check_path().map_err(without_agents)?;
    let start = clock::now();
    request.require_scope(Scope::Acl, Access::Write).await?;
    // Reads the Raft peers, so that the caller learns of a missing leader before it sends the archive. HashiCorp's
    // servers allow that read only to operators.
    if !request.backend.asks_consul().await {
        request.backend.raft_peers(Consistency::Default).await?;
    }
    let waited = clock::now().since(start);
    let archive = receive(&mut request).await?;
    let restored = agent_snapshots::restore(&request.backend, archive, waited).await.map_err(Error::Restore)?;
    let kept = restored.kept.into_iter().flat_map(|kept| [(KEPT_SERVER, kept.server), (KEPT_FILE, kept.file)]);
    let warning = (!restored.warnings.is_empty()).then(|| (query::WARNING, restored.warnings.join("; ")));
    let mut response = response::empty();
    for (name, text) in kept.chain(warning) {
        if let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) {
            response.headers_mut().insert(HeaderName::from_static(name), value);
        }
    }
    Ok(response)
}

/// Writes the body to a temporary file without a name, so that nothing is left of it.
async fn receive(request: &mut ApiRequest) -> Result<File, Error> {
    if request.content_length().is_some_and(|length| length > ARCHIVE_BYTES_MAX as u64) {
        return Err(Error::DefinitionTooLarge(ARCHIVE_BYTES_MAX));
    }
    let temporary = |error: io::Error| Error::TemporaryFile(std::env::temp_dir().display().to_string(), error);
    let mut file = tokio::fs::File::from_std(tempfile::tempfile().map_err(temporary)?);
    let mut body = std::mem::take(request.body.get_mut());
    let mut length = 0;
    loop {
        let frame = timeout(BODY_IDLE_TIMEOUT, body.frame()).await;
        let frame = frame.map_err(|_| Error::ReceiveBody("timed out".to_owned()))?;
        let Some(frame) = frame else { break };
        let frame = frame.map_err(|error| Error::ReceiveBody(error.to_string()))?;
        if let Some(bytes) = frame.data_ref() {
            length += bytes.len();
            if length > ARCHIVE_BYTES_MAX {
                return Err(Error::DefinitionTooLarge(ARCHIVE_BYTES_MAX));
            }
            file.write_all(bytes).await.map_err(temporary)?;
        }
    }
    file.flush().await.map_err(temporary)?;
    Ok(file.into_std().await)
}
