//! `/v1/kv-history/…`, `/v1/kv-purge/…` and `/v1/kv-restore/…`. Quorate's own.

use agent_runtime::clock;
use agent_store::history::{HistoryCommand, HistoryQuery, Point, RestoreTarget, Selection};
use agent_undo::UndoError;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use shared_api::kv_history::{Limits, RestorePlan, View};
use shared_time::WallTime;

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

const PAGE_ROWS: u64 = 100;
const PAGE_ROWS_MAX: u64 = 100_000;

const COMMON_PARAMS: [&str; 6] = ["datacenter", "dc", "ns", "partition", "pretty", "token"];
const READ_PARAMS: [&str; 5] = ["consistent", "index", "max_stale", "stale", "wait"];

pub(crate) async fn history(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let prefix = request.tail.clone();
    let command = match request.method {
        Method::GET if !request.params.has("trash") => return list(&request).await,
        _ if request.params.has("trash") => {
            admit(&request, &["trash"])?;
            if !prefix.is_empty() || !matches!(request.params.get("trash"), Some("" | "true")) {
                return Err(invalid("trash", "no value and no prefix, since there is one trash for all keys").into());
            }
            if request.method == Method::GET {
                return response::json(&request, &agent_undo::usage(&request.backend).await.map_err(refused)?);
            }
            HistoryCommand::SwitchTrash { is_on: request.method == Method::PUT }
        }
        Method::PUT => {
            admit(&request, &["max-age", "max-bytes", "max-versions"])?;
            HistoryCommand::Enable { prefix, limits: limits(&request).await? }
        }
        _ => {
            admit(&request, &[])?;
            HistoryCommand::Disable { prefix }
        }
    };
    request.backend.apply(command).await.map_err(|error| conflict(error.into()))?;
    response::json(&request, &true)
}

pub(crate) async fn purge(request: ApiRequest) -> Result<Response, ErrorResponse> {
    admit(&request, &["recurse"])?;
    agent_undo::purge(&request.backend, selection(&request)?).await.map_err(refused)?;
    response::json(&request, &true)
}

/// Restores keys from their history or the trash. GET previews the changes that PUT makes.
pub(crate) async fn restore(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let target = RestoreTarget { keys: selection(&request)?, point: point(&request)? };
    if request.method == Method::PUT {
        admit(&request, &["at", "cas", "recurse", "to-index"])?;
        let preview_index = number(&request, "cas", 1, u64::MAX)?;
        let plan = agent_undo::restore(&request.backend, target, preview_index).await.map_err(refused)?;
        return Ok(with_status_of(&plan, response::json(&request, &plan)?));
    }
    admit(&request, &["at", "recurse", "to-index"])?;
    let params = request.read_params()?;
    let reply = request.read(target.clone(), params).await.map_err(conflict)?;
    let meta = QueryMeta::new(&reply);
    let previewed = agent_undo::preview(&request.backend, &target, reply.answer, params.to_options().consistency);
    let plan = previewed.await.map_err(refused)?;
    Ok(with_status_of(&plan, response::json_with_meta(&request, meta, &plan)?))
}

/// A restore that lacks keys must not look like a success to a program that reads only the status.
fn with_status_of(plan: &RestorePlan, mut response: Response) -> Response {
    if plan.missing().is_some() {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    response
}

async fn list(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    admit(request, &["limit", "offset", "recurse", "view"])?;
    let view = request.params.get("view").map(|name| serde_json::from_value(name.into())).transpose();
    let query = HistoryQuery {
        keys: selection(request)?,
        view: view.map_err(|_| invalid("view", "versions, writes or deleted"))?.unwrap_or_default(),
        offset: number(request, "offset", 0, u32::MAX.into())?.unwrap_or(0) as usize,
        limit: number(request, "limit", 0, PAGE_ROWS_MAX)?.unwrap_or(PAGE_ROWS) as usize,
    };
    let params = request.read_params()?;
    let reply = request.read(query.clone(), params).await.map_err(conflict)?;
    let meta = QueryMeta::new(&reply);
    let history = agent_undo::add_trash(&request.backend, &query, reply.answer, params.to_options().consistency);
    response::json_with_meta(request, meta, &history.await.map_err(refused)?)
}

fn refused(error: UndoError) -> Error {
    match error {
        UndoError::Backend(error) => conflict(error.into()),
        refusal => Error::Conflict(refusal.to_string()),
    }
}

/// Refuses a request for keys that `block_endpoints` hides below `/v1/kv/`. Also refuses unknown parameters, because a
/// user who adds one such as `?dry-run` does not expect the request to change keys.
fn admit(request: &ApiRequest, params: &[&str]) -> Result<(), Error> {
    let path = format!("/v1/kv/{}", request.tail);
    let is_tree = request.params.get("recurse").is_some_and(|value| value != "false");
    let hides = |blocked: &String| path.starts_with(blocked) || (is_tree && blocked.starts_with(&path));
    if request.context.requests.block_endpoints.iter().any(hides) {
        return Err(Error::EndpointBlocked);
    }
    let of_reads: &[&str] = if request.method == Method::GET { &READ_PARAMS } else { &[] };
    let known = [params, of_reads, &COMMON_PARAMS].concat();
    match request.params.read_pairs().iter().find(|(name, _)| !known.contains(&name.as_str())) {
        Some((name, _)) => Err(Error::BadRequest(format!("unknown parameter {name:?}: use {}", known.join(", ")))),
        None => Ok(()),
    }
}

fn selection(request: &ApiRequest) -> Result<Selection, Error> {
    match request.params.get("recurse") {
        None | Some("false") => request.require_tail("key name").map(Selection::Key),
        Some("" | "true") => Ok(Selection::Prefix(request.tail.clone())),
        Some(_) => Err(invalid("recurse", "true, false or no value")),
    }
}

fn point(request: &ApiRequest) -> Result<Option<Point>, Error> {
    match (number(request, "to-index", 1, u64::MAX)?, request.params.get("at")) {
        (None, None) => Ok(None),
        (Some(index), None) => Ok(Some(Point::Index(index))),
        (None, Some(text)) => {
            let time = shared_go::time::parse(text).map(WallTime::from_micros).filter(|time| *time <= clock::wall());
            let time = time.ok_or_else(|| invalid("at", "a past time with its zone, as 2026-01-31T14:00:00Z"))?;
            Ok(Some(Point::Time(time)))
        }
        _ => Err(Error::BadRequest("give either to-index or at".to_owned())),
    }
}

/// Parses the limits of a history from the parameters. A limit that is not given keeps its current value, since a lower
/// default would drop versions.
async fn limits(request: &ApiRequest) -> Result<Limits, ErrorResponse> {
    let versions = number(request, "max-versions", 1, Limits::VERSIONS_MAX)?;
    let bytes = number(request, "max-bytes", 1 << 10, Limits::BYTES_MAX)?;
    let age = request.params.get("max-age").map(age).transpose()?;
    let query = HistoryQuery { keys: Selection::Key(request.tail.clone()), view: View::Versions, offset: 0, limit: 0 };
    let prefixes = request.read(query, request.read_params()?).await.map_err(conflict)?.answer.prefixes;
    let current = prefixes.iter().find(|it| it.prefix == request.tail).map_or(Limits::DEFAULT, |it| it.limits);
    Ok(Limits {
        versions: versions.unwrap_or(current.versions),
        age: age.unwrap_or(current.age),
        bytes: bytes.unwrap_or(current.bytes),
    })
}

fn age(text: &str) -> Result<i64, Error> {
    let age = shared_go::duration::parse(text).ok().filter(|age| age.as_secs() >= 1);
    age.map(shared_go::duration::to_nanos).ok_or_else(|| invalid("max-age", "a duration of at least 1s, as 720h"))
}

pub(crate) fn number(request: &ApiRequest, name: &str, min: u64, max: u64) -> Result<Option<u64>, Error> {
    let Some(text) = request.params.get(name) else { return Ok(None) };
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.map(Some).ok_or_else(|| invalid(name, &format!("a number from {min} to {max}")))
}

pub(crate) fn invalid(name: &str, expected: &str) -> Error {
    Error::BadRequest(format!("invalid {name}: give {expected}"))
}

/// Turns a refusal of the servers into a conflict. Consul's endpoints would answer it with status 500, which clients
/// retry.
pub(crate) fn conflict(error: Error) -> Error {
    if let Error::Backend(backend) = &error
        && let agent_backend::Error::Refused(reason) = backend.origin()
    {
        return Error::Conflict(reason.clone());
    }
    error
}
