//! The relaying end: finds the server, sends it the request, and streams its response to the HTTP client.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{Connection, Pool, Service, payload};
use agent_runtime::clock;
use agent_runtime::limits::RELAYED_REQUESTS;
use agent_runtime::scope::PerAgent;
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use serde::de::DeserializeOwned;
use shared_events::consul_server::ConsulServer;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::protocol::{
    Get, Head, LONG_POLL_WAIT, Part, RelayRequest, admit, decode_headers, encode_headers, is_request_header,
    is_response_header, relayed_endpoint,
};
use crate::handler::context::Context;
use crate::handler::error::Error;
use crate::handler::params::Params;
use crate::handler::relay_error::{Failure, Misdirected};
use crate::handler::{access, response};
use crate::routing::api::Caller;

/// The time for a response, beyond that for which the server may hold the request.
const RESPONSE_MARGIN: Duration = Duration::from_secs(4);

static IN_PROGRESS: PerAgent<Semaphore> = PerAgent::new(|| Semaphore::new(RELAYED_REQUESTS.max()));

struct Server {
    address: SocketAddr,
    is_quorate: bool,
}

/// Relays a request for another node. `path` is decoded, and without the node.
pub(crate) async fn send(caller: &Caller, node: &str, path: &str, request: &Parts) -> Result<Response, Error> {
    let context = &caller.api.context;
    let misdirected = |reason| {
        metrics::counter!("quorate.http.misdirected").increment(1);
        Error::Misdirected { own: context.node.name.clone(), node: node.to_owned(), reason }
    };
    if request.headers.get(axum::http::header::MAX_FORWARDS).is_some_and(|hops| hops == "0") {
        return Err(misdirected(Misdirected::NoForwards));
    }
    let query = request.uri.query().unwrap_or_default();
    let is_relayed = |params: &Params| request.method == Method::GET && relayed_endpoint(path, params).is_some();
    let params = Params::parse(query).filter(is_relayed).ok_or_else(|| misdirected(Misdirected::NotRelayed))?;
    let server = find_server(context, node).ok_or_else(|| misdirected(Misdirected::NoServer))?;
    let pool = context.backend.admit_call()?;
    let token = context.backend.with_token(access::token(&params, &request.headers)).secret();
    let get = RelayRequest::Get(Get {
        node: node.to_owned(),
        datacenter: context.node.datacenter.clone(),
        path: path.to_owned(),
        query: query.to_owned(),
        token: (&*token).into(),
        headers: encode_headers(&request.headers, is_request_header),
    });
    metrics::counter!("quorate.http.relay.sent").increment(1);
    let relayed = exchange(caller, pool, server, &get).await.inspect_err(Failure::count);
    let response = relayed.map_err(|failure| Error::Relay { node: node.to_owned(), failure })?;
    Ok(response::finish(response, response::accepts_gzip(&request.headers)).await)
}

/// Finds a server by its node name, whether it is alive or not. Raft still lists a server that gossip has reaped, or
/// has not met since a restart.
fn find_server(context: &Context, node: &str) -> Option<Server> {
    let members = context.lan.members().borrow().clone();
    if let Some(member) = members.iter().find(|member| member.name == node) {
        let server = ConsulServer::from_member(member).filter(|it| it.tags.datacenter == context.node.datacenter)?;
        return Some(Server { address: server.rpc_socket()?, is_quorate: server.tags.is_quorate });
    }
    let raft = context.backend.status().raft?;
    let peer = raft.peers.iter().find(|peer| peer.node == node)?;
    Some(Server { address: peer.address.parse().ok()?, is_quorate: true })
}

async fn exchange(caller: &Caller, pool: &Pool, server: Server, get: &RelayRequest) -> Result<Response, Failure> {
    if !server.is_quorate {
        return Err(Failure::Unsupported);
    }
    let permit = admit(&IN_PROGRESS).ok_or(Failure::OverLimit(RELAYED_REQUESTS.max()))?;
    let hold = caller.api.context.backend.options().rpc_hold_timeout;
    let (connection, head) = match open(pool, server.address, get, hold).await {
        // Retry once after a lost connection: the new connection shows whether the server's process has exited.
        Err(failure) if failure.is_lost_connection() => open(pool, server.address, get, hold).await?,
        opened => opened?,
    };
    let body = if head.first.rest.is_some() {
        Body::from_stream(parts(connection, head.first, permit, caller.stop.clone()))
    } else {
        Body::from(head.first.bytes)
    };
    let mut response = caller.api.with_configured_headers(Response::new(body));
    *response.status_mut() = StatusCode::from_u16(head.status).map_err(|_| Failure::InvalidResponse)?;
    response.headers_mut().extend(decode_headers(&head.headers, is_response_header));
    Ok(response)
}

async fn open(
    pool: &Pool,
    address: SocketAddr,
    get: &RelayRequest,
    hold: Duration,
) -> Result<(Connection, Head), Failure> {
    let connection = pool.open_for_relay(address).await?;
    let head = call(&connection, get, hold).await?;
    Ok((connection, head))
}

/// Streams the rest of a relayed response body from the server. A failure or `stop` aborts the HTTP response, just
/// as the server's death would abort a direct response.
fn parts(
    connection: Connection,
    first: Part,
    permit: SemaphorePermit<'static>,
    stop: CancellationToken,
) -> impl Stream<Item = Result<Bytes, Failure>> {
    let rest =
        stream::try_unfold((first.rest, connection, permit, stop), |(id, connection, permit, stop)| async move {
            let Some(id) = id else { return Ok(None) };
            let read = stop.run_until_cancelled(call(&connection, &RelayRequest::Read(id), LONG_POLL_WAIT)).await;
            let part: Part = read.ok_or(Failure::Stopped)?.inspect_err(Failure::count)?;
            Ok(Some((part.bytes, (part.rest, connection, permit, stop))))
        });
    // Empty parts are dropped, because HTTP/2 clients take many empty frames for an attack.
    let has_content = |part: &Result<Bytes, Failure>| std::future::ready(!part.as_ref().is_ok_and(Bytes::is_empty));
    stream::iter([Ok(first.bytes)]).chain(rest).filter(has_content)
}

/// Sends one request, which the server may `hold` for that long.
async fn call<T: DeserializeOwned>(
    connection: &Connection,
    request: &RelayRequest,
    hold: Duration,
) -> Result<T, Failure> {
    let reply = connection.call(Service::Http, payload::encode(request), clock::now() + hold + RESPONSE_MARGIN).await?;
    payload::decode(&reply).map_err(|_| Failure::InvalidResponse)
}
