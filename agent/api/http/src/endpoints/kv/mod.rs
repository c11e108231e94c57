//! `/v1/kv/…`: reads, writes, locks and deletes keys.

pub(crate) mod history;
mod json;
pub(crate) mod large_json;

use std::sync::Arc;

use agent_backend::calls::kv::{KvGet, KvKeys, KvList};
use agent_runtime::bulk;
use agent_store::command::{KvCommand, LockFields};
use agent_store::query::KvEntry;
use axum::body::Body;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, Method};
use axum::response::Response;
use bytes::Bytes;
use futures_util::FutureExt;
use shared_acl::{Access, Resource};

use self::json::KvJson;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::params::{parent_segments, unescape_path};
use crate::handler::request::{ApiRequest, ReadParams};
use crate::handler::response::{self, QueryMeta};
use crate::handler::uuid_param;

/// The estimated cost of rendering and freeing the name of one key, expressed in bytes of JSON.
const KEY_NAME_WEIGHT: usize = 64;

pub(crate) async fn kv(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    if request.context.kv.validates_keys {
        validate_key(&request.tail)?;
    }
    match request.method {
        Method::GET if request.params.has("keys") => keys(&request, params).await,
        Method::GET if request.params.has("recurse") => list(&request, params).await,
        Method::GET => get(&request, params).await,
        Method::PUT => put(request).await,
        Method::DELETE => delete(&request).await,
        _ => Err(Error::MethodNotAllowed(request.method.to_string()).into()),
    }
}

pub(super) fn validate_key(key: &str) -> Result<(), Error> {
    if key.trim() != key {
        return Err(Error::InvalidKey("leading or trailing spaces"));
    }
    // Check the key after a second decoding too, because a proxy in front of the agent may decode the path once more.
    let decoded = unescape_path(key).and_then(Result::ok);
    if decoded.is_some_and(|key| parent_segments(&key) > 0) {
        return Err(Error::InvalidKey("an escaped \"..\" segment"));
    }
    Ok(())
}

async fn keys(request: &ApiRequest, params: ReadParams) -> Result<Response, ErrorResponse> {
    // Consul still accepts its original misspelling of this parameter, `seperator`.
    let separator =
        request.params.get("separator").or_else(|| request.params.get("seperator")).unwrap_or_default().to_owned();
    let reply = request.read(KvKeys { prefix: request.tail.clone(), separator }, params).await?;
    let meta = QueryMeta::new(&reply);
    let keys = reply.answer;
    // Consul: listing all keys of an empty store is not a 404.
    if keys.is_empty() && !request.tail.is_empty() {
        return Ok(response::not_found(meta));
    }
    let weight = keys.len() * KEY_NAME_WEIGHT;
    let render = move || response::json_with_meta(request, meta, &keys);
    bulk::run(weight, render).await
}

async fn list(request: &ApiRequest, params: ReadParams) -> Result<Response, ErrorResponse> {
    let reply = request.read(KvList { prefix: request.tail.clone() }, params).await?;
    let meta = QueryMeta::new(&reply);
    let entries = reply.answer;
    if entries.is_empty() {
        return Ok(response::not_found(meta));
    }
    let pairs = |entries: &[Arc<KvEntry>]| entries.iter().cloned().map(KvJson).collect::<Vec<_>>();
    let mut response = large_json::respond(request, entries, |entry| large_json::key_bytes(entry), pairs).await?;
    meta.insert_into(response.headers_mut());
    Ok(response)
}

async fn get(request: &ApiRequest, params: ReadParams) -> Result<Response, ErrorResponse> {
    let key = request.require_tail("key name")?;
    let reply = request.read(KvGet { key }, params).await?;
    let meta = QueryMeta::new(&reply);
    let Some(entry) = reply.answer else { return Ok(response::not_found(meta)) };
    if request.params.has("raw") {
        return Ok(raw_response(&entry, meta));
    }
    response::json_with_meta(request, meta, &[KvJson(entry)])
}

/// The plain value, with headers that prevent browsers from executing it.
fn raw_response(entry: &KvEntry, meta: QueryMeta) -> Response {
    let mut response = Response::new(Body::from(entry.value.clone()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    meta.insert_into(headers);
    response
}

/// Rejects requests with more than one of these parameters.
fn check_conflicts(request: &ApiRequest, flags: &[&str]) -> Result<(), Error> {
    if flags.iter().filter(|flag| request.params.has(flag)).count() > 1 {
        return Err(Error::ConflictingFlags(request.params.encode()));
    }
    Ok(())
}

async fn put(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let key = request.require_tail("key name")?;
    check_conflicts(&request, &["cas", "acquire", "release"])?;
    let flags = request.number("flags")?.unwrap_or(0);
    let cas = request.number("cas")?;
    let limit = request.context.kv.max_value_size;
    let body = request.take_body(limit).await?;
    request.paced(body.len(), put_value(&request, key, body, flags, cas).boxed()).await?
}

async fn put_value(
    request: &ApiRequest,
    key: String,
    body: Bytes,
    flags: u64,
    cas: Option<u64>,
) -> Result<Response, ErrorResponse> {
    // Copied, since the body may be a slice of a larger buffer, which the store would keep alive.
    let value = Bytes::copy_from_slice(&body);
    drop(body);
    let acquire = request.params.get("acquire");
    let command = match (cas, acquire.or(request.params.get("release"))) {
        (Some(index), _) => KvCommand::Cas { key, value, flags, index },
        (None, None) => KvCommand::Set { key, value, flags },
        (None, Some("")) => return Err(invalid(request, &key, Error::MissingId("missing session")).await),
        (None, Some(session)) => match uuid_param::parse(session, "session") {
            Ok(session) if acquire.is_some() => KvCommand::Lock(Box::new(LockFields { key, value, flags, session })),
            Ok(session) => KvCommand::Unlock(Box::new(LockFields { key, value, flags, session })),
            Err(error) if acquire.is_some() => return Err(invalid(request, &key, error).await),
            // A release with an invalid session ID answers `false`, as in Consul, since no such session holds the key.
            Err(_) => {
                let is_allowed = request.require(Resource::Key, &key, Access::Write).await;
                is_allowed.map_err(|error| request.as_leader_error(error))?;
                return response::json(request, &false);
            }
        },
    };
    write(request, command).await
}

/// Returns `error` for an invalid write of a key, or a denial if the token may not write the key.
async fn invalid(request: &ApiRequest, key: &str, error: Error) -> ErrorResponse {
    request.invalid_contents(error, |token| token.require(Resource::Key, key, Access::Write)).await.into()
}

async fn delete(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    check_conflicts(request, &["recurse", "cas"])?;
    let command = if request.params.has("recurse") {
        KvCommand::DeleteTree { prefix: request.tail.clone() }
    } else {
        let key = request.require_tail("key name")?;
        match request.number("cas")? {
            Some(index) => KvCommand::DeleteCas { key, index },
            None => KvCommand::Delete { key },
        }
    };
    write(request, command).await
}

/// Responds with `true`, or for a CAS operation whether it succeeded.
async fn write(request: &ApiRequest, command: KvCommand) -> Result<Response, ErrorResponse> {
    response::json(request, &request.backend.apply(command).await?.unwrap_or(true))
}
