//! The two lines that the audit log has for each request.

use std::net::SocketAddr;

use agent_backend::Error;
use agent_runtime::clock;
use serde::Serialize;
use serde_json::{Map, Value};
use shared_acl::Authorizer;
use shared_text::format::clean_document;
use shared_text::stray_tokens;
use shared_time::WallTime;
use uuid::Uuid;

/// The most bytes that are logged of each text that the caller has chosen.
const TEXT_BYTES_MAX: usize = 2_048;
/// The most parameters that are logged for a request, which is enough for the largest transaction.
const PARAMS_MAX: usize = 512;

const RPC: &str = "RPC";

#[derive(Serialize)]
pub struct Request {
    /// The HTTP method, or [`RPC`].
    operation: String,
    endpoint: String,
    pub(crate) remote_addr: SocketAddr,
    #[serde(skip_serializing_if = "String::is_empty")]
    user_agent: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    host: String,
    #[serde(skip_serializing_if = "Map::is_empty")]
    query_params: Map<String, Value>,
    #[serde(skip)]
    kind: &'static str,
}

impl Request {
    pub fn http(method: &str, path: &str, peer: SocketAddr, host: &str, user_agent: &str) -> Self {
        Self {
            operation: cut(method),
            endpoint: cut(path),
            remote_addr: peer,
            user_agent: cut(user_agent),
            host: cut(host),
            query_params: Map::new(),
            kind: "HTTPEvent",
        }
    }

    pub fn rpc(method: &str, peer: SocketAddr) -> Self {
        Self { kind: "RPCEvent", ..Self::http(RPC, method, peer, "", "") }
    }

    pub(crate) fn is_read(&self) -> bool {
        self.operation == "GET"
    }

    /// Adds a parameter. Only the first value of a name is logged, since that is the one which the API uses.
    pub fn add_param(&mut self, name: &str, value: &str) {
        if self.query_params.len() < PARAMS_MAX {
            self.query_params.entry(cut(name)).or_insert_with(|| cut(value).into());
        }
    }
}

/// A change that an HTTP request has asked the servers for, named as its RPC is.
#[derive(Serialize)]
pub(crate) struct Change {
    method: String,
    names: Map<String, Value>,
}

impl From<Request> for Change {
    fn from(call: Request) -> Self {
        Self { method: call.endpoint, names: call.query_params }
    }
}

#[derive(Serialize)]
pub(crate) struct Event {
    /// The ID that both lines of a request share.
    request_id: Uuid,
    version: &'static str,
    r#type: &'static str,
    auth: Auth,
    pub(crate) request: Request,
}

#[derive(Default, Serialize)]
struct Auth {
    accessor_id: String,
    description: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    create_time: Option<WallTime>,
}

#[derive(Serialize)]
struct Line<'a> {
    created_at: WallTime,
    event_type: &'static str,
    payload: Payload<'a>,
}

#[derive(Serialize)]
struct Payload<'a> {
    id: Uuid,
    timestamp: WallTime,
    #[serde(flatten)]
    event: &'a Event,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    changes: &'a [Change],
    #[serde(skip_serializing_if = "Option::is_none")]
    response: Option<Response>,
    stage: &'static str,
}

#[derive(Serialize)]
struct Response {
    status: String,
}

impl Event {
    /// Describes a request and its caller.
    pub(crate) fn new(authorizer: Result<&Authorizer, &Error>, has_acls: bool, request: Request) -> Self {
        let unnamed = |description: &str| Auth { description: description.to_owned(), ..Auth::default() };
        let auth = match authorizer.map(Authorizer::token) {
            Ok(Some(token)) => Auth {
                accessor_id: token.accessor.clone(),
                description: token.description.clone(),
                create_time: (token.create_time > 0).then(|| WallTime::from_micros(token.create_time)),
            },
            Ok(None) if has_acls => unnamed("agent recovery token, or acl.down_policy"),
            Ok(None) => unnamed("ACLs are disabled"),
            Err(error) if error.is_token_unresolved() => unnamed("unresolved token"),
            Err(_) => unnamed("unknown token"),
        };
        Self { request_id: Uuid::new_v4(), version: "1", r#type: request.kind, auth, request }
    }

    /// Encodes one line of the request. The first line has no status and no changes.
    pub(crate) fn line(&self, status: Option<u16>, changes: &[Change]) -> String {
        let response = status.map(|status| Response { status: status.to_string() });
        let stage = if response.is_some() { "OperationComplete" } else { "OperationStart" };
        let timestamp = clock::wall();
        let payload = Payload { id: Uuid::new_v4(), timestamp, event: self, changes, response, stage };
        let line = Line { created_at: timestamp, event_type: "audit", payload };
        // serde_json fails only for a map whose keys are no texts.
        clean_document(&serde_json::to_string(&line).expect("all keys are texts"))
    }
}

fn cut(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    let shown = stray_tokens::hide(&text[..end]).into_owned();
    if end < text.len() { shown + "..." } else { shown }
}
