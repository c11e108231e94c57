//! Tells whether the console's own request failed at the agent's limit of connections for one address.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use shared_client::{Error, Failure};
use shared_i18n::t;
use tokio::net::TcpSocket;
use tokio::time::timeout;

use super::{AgentApi, REQUEST_LIMIT, loopback_socket};

/// How long a test connection is watched. An agent closes a connection beyond its limit as soon as it has accepted it.
const CLOSE_TIME: Duration = Duration::from_millis(500);
/// The number of closed connections that suggests a connection limit. Fewer may be chance.
const REFUSALS_MIN: usize = 3;
const OTHER_LOOPBACK: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Whether the agent has refused a request at its connection limit. Consul: only the text tells this limit from the
/// rate limit.
pub(super) fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::Status { code: 429, body } if body.contains("concurrent connections"))
}

/// Whether the connection was closed in a way that a connection limit may explain. Consul: 1.8 then closes it without a
/// response, and later versions do so if a TLS handshake takes over 10 ms.
pub(super) fn may_be_refusal(error: &Error) -> bool {
    matches!(error.failure(), Some(Failure::Closed | Failure::Broken(_)))
}

/// Returns the evidence that a request has failed at the agent's connection limit. A dead tunnel closes connections
/// too, but does so for every source address.
pub(super) async fn evidence(address: &str, error: &Error) -> Option<String> {
    if is_refusal(error) {
        return Some("429 Too Many Requests".to_owned());
    }
    if !may_be_refusal(error) {
        return None;
    }
    let agent = loopback_socket(address)?;
    let (own, other) = tokio::join!(is_closed(Ipv4Addr::LOCALHOST, agent), is_closed(OTHER_LOOPBACK, agent));
    (own? && !other?)
        .then(|| t!("it closes connections from 127.0.0.1, and keeps one from {other}", other = OTHER_LOOPBACK))
}

/// Returns the evidence of a connection limit at an agent that has closed several of the doctor's connections. The
/// agent must answer one more request, which shows that it has not simply stopped.
pub(super) async fn partial_evidence(api: &AgentApi<'_>) -> Option<String> {
    let count = api.run.refused_by.borrow().iter().filter(|node| **node == api.node).count();
    if count < REFUSALS_MIN {
        return None;
    }
    api.get("/v1/status/leader").within(REQUEST_LIMIT).send_any().await.ok()?;
    Some(t!("it closed {count} connections of the doctor, and answers on another", count))
}

/// Opens a connection, sends nothing, and returns whether the agent closes it. `None` if this system cannot connect
/// from `source`.
async fn is_closed(source: Ipv4Addr, agent: SocketAddr) -> Option<bool> {
    let socket = TcpSocket::new_v4().ok()?;
    socket.bind((source, 0).into()).ok()?;
    let stream = timeout(CLOSE_TIME, socket.connect(agent)).await.ok()?.ok()?;
    Some(timeout(CLOSE_TIME, stream.peek(&mut [0])).await.is_ok())
}
