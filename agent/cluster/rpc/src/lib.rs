//! Remote procedure calls between agents on port 8300: multiplexed over a few connections, each with a time limit.
//!
//! The first byte of a connection names its protocol. Consul uses 0 to 9, and the connections of its agents go to a
//! [`ConsulHandler`]; this one is [`wire::PROTOCOL`]. The agent starts [`serve`] with a handler for each [`Service`],
//! and gives a [`Pool`] to the modules that call other agents. Payloads are opaque here. A connection that begins with
//! a TLS handshake has the same protocol inside, so a server with a certificate serves plain and encrypted connections
//! together.

mod answer_order;
mod connection;
mod consul_calls;
#[cfg(test)]
mod consul_calls_tests;
mod liveness;
pub mod msgpack;
mod outbox;
pub mod payload;
mod peer_clock;
mod pool;
mod server;
#[cfg(test)]
mod slow_link_tests;
mod stream;
#[cfg(test)]
mod tests;
mod wire;
mod yamux_stream;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use shared_time::Moment;

pub use self::connection::{Calls, Connection, flush};
pub use self::consul_calls::{AUTO_ENCRYPT_SIGN, ConsulAnswer, read_message};
pub use self::liveness::OVERTIME_MAX;
pub use self::peer_clock::{PeerClock, Stamp};
pub use self::pool::Pool;
pub use self::server::serve;
pub use self::stream::Bytes as ByteStream;
pub use self::wire::{FRAME_BYTES_MAX, WelcomeError};
pub use self::yamux_stream::{YamuxLink, YamuxStream};

/// The services that an agent offers to others. The numbers are part of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Service {
    /// openraft's messages.
    Raft = 1,
    /// Forwarded reads and writes of the replicated state.
    Backend = 2,
    /// The event stream of another agent.
    Events = 3,
    /// Agreement on the servers that bootstrap the cluster.
    Bootstrap = 4,
    /// Reads of the HTTP API that another agent relays.
    Http = 5,
}

impl Service {
    const ALL: [Self; 5] = [Self::Raft, Self::Backend, Self::Events, Self::Bootstrap, Self::Http];

    fn of(byte: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|service| *service as u8 == byte)
    }
}

/// Each priority has a connection of its own, so that small urgent messages never wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// The connection for Raft's votes and heartbeats.
    Urgent = 0,
    /// The connection for all other messages.
    Bulk = 1,
}

impl Priority {
    fn of(byte: u8) -> Option<Self> {
        [Self::Urgent, Self::Bulk].into_iter().find(|priority| *priority as u8 == byte)
    }
}

/// A request as its handler receives it.
#[derive(Debug)]
pub struct Call {
    pub service: Service,
    pub priority: Priority,
    /// The remote address of the connection. Its port is ephemeral.
    pub peer: SocketAddr,
    /// The peer's certificate is that of a server, or the settings do not tell servers from clients.
    pub may_be_server: bool,
    /// At this time the handler is dropped, and the call times out.
    pub deadline: Moment,
    pub payload: Bytes,
}

/// A refusal, with the text of the agent that refused the request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {text}")]
pub struct Refusal {
    pub code: RefusalCode,
    pub text: String,
}

impl Refusal {
    pub fn new(code: RefusalCode, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

/// The reason of a refusal. The request changed nothing, except that after [`RefusalCode::Failed`] and
/// [`RefusalCode::Other`] this is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RefusalCode {
    /// The agent does not offer the service, or not yet.
    #[error("no such service")]
    NoService,
    /// Too many requests are in progress. A later retry may succeed.
    #[error("too busy")]
    Busy,
    /// The payload does not decode.
    #[error("malformed request")]
    Malformed,
    /// The response is larger than a frame may be.
    #[error("answer too large")]
    TooLarge,
    /// The agent is shutting down.
    #[error("stopping")]
    Stopping,
    /// The request is meant for another server than the one at this address.
    #[error("wrong server")]
    WrongServer,
    /// The handler started and failed.
    #[error("failed")]
    Failed,
    /// The request contradicts what the agent has committed.
    #[error("conflict")]
    Conflict,
    /// A refusal code that only a later version knows.
    #[error("refused with code {0}")]
    Other(u8),
}

pub type HandlerResult = Result<Bytes, Refusal>;

/// Handles the requests of one service. Its future is dropped at the deadline, or when the peer cancels the call.
/// A write runs with its [arrival](agent_runtime::arrival).
pub type Handler = Arc<dyn Fn(Call) -> BoxFuture<'static, HandlerResult> + Send + Sync>;

/// The handlers of the services that an agent offers.
pub type Handlers = Vec<(Service, Handler)>;

/// The protocols of HashiCorp's agents that a server answers, by the first byte of the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsulProtocol {
    /// Calls of Consul's RPC, each on a yamux stream of its own.
    Multiplexed = 4,
    Snapshot = 5,
    /// The request for an `auto_encrypt` certificate. This byte comes before the TLS handshake, in which the client
    /// shows no certificate.
    AutoEncrypt = 7,
    Grpc = 8,
}

impl ConsulProtocol {
    fn of(byte: u8) -> Option<Self> {
        [Self::Multiplexed, Self::Snapshot, Self::Grpc].into_iter().find(|protocol| *protocol as u8 == byte)
    }
}

/// A connection of one of HashiCorp's agents, after its first byte.
pub struct ConsulConnection {
    pub protocol: ConsulProtocol,
    pub stream: Box<dyn ByteStream>,
    /// The remote address. Its port is ephemeral.
    pub peer: SocketAddr,
}

/// Serves a connection until it ends.
pub type ConsulHandler = Arc<dyn Fn(ConsulConnection) -> BoxFuture<'static, ()> + Send + Sync>;

/// The reason why a call has no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// No byte of the request was sent. Safe to retry, here or elsewhere.
    #[error("not sent to {address}: {reason}")]
    NeverSent { address: SocketAddr, reason: Unsent },
    /// The request was sent, and the connection ended before its response. The outcome is unknown.
    #[error("the connection to {0} was lost before the response")]
    Closed(SocketAddr),
    /// The request was sent, and its handler took too long or the peer fell silent. The outcome is unknown.
    #[error("no response from {0} in time")]
    TimedOut(SocketAddr),
    /// The request was executed, and its answer by Consul's RPC is too large to be kept in memory.
    #[error("the answer of {address} exceeds the limit of {} MiB", bytes_max >> 20)]
    AnswerTooLarge { address: SocketAddr, bytes_max: usize },
    /// The agent refused the request.
    #[error("{address} refused: {refusal}")]
    Refused { address: SocketAddr, refusal: Refusal },
}

/// The reason why a request was never sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsent {
    #[error("{0}")]
    Dial(DialError),
    #[error("the deadline passed while the request was queued")]
    Deadline,
    #[error("the connection was lost while the request was queued")]
    Closed,
    #[error("{0} requests are already in flight on the connection")]
    TooMany(usize),
    #[error("a payload of {0} bytes exceeds the frame limit")]
    TooLarge(usize),
}

/// The reason why a connection could not be opened.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialError {
    /// The host is up and the port is closed: the process has ended.
    #[error("connection refused")]
    Refused,
    #[error("no connection within {0:?}")]
    TimedOut(Duration),
    /// Closed during the handshake: the agent has too many connections, or is shutting down.
    #[error("the peer closed the connection during the handshake")]
    Closed,
    /// The TLS handshake failed at either end.
    #[error("TLS: {0}")]
    Tls(String),
    /// The server ended the TLS handshake with the alert `unrecognized_name`.
    #[error("TLS: the peer refused: it has no certificate for this port")]
    NoCertificate,
    /// The peer speaks another protocol, or no common version.
    #[error("{0}")]
    Protocol(WelcomeError),
    #[error("{0}")]
    Io(String),
    /// This agent is shutting down.
    #[error("this agent is shutting down")]
    Stopping,
}

/// Limits from the configuration.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Time for the handshake of a new connection (`limits.rpc_handshake_timeout`).
    pub handshake: Duration,
    /// Connections from one address (`limits.rpc_max_conns_per_client`). 0: no limit.
    pub connections_per_address_max: usize,
}
