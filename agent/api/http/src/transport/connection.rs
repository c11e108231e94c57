//! State of HTTP connections, shared by `server`, `http2` and `fast_path`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use agent_runtime::connection_limit::ConnectionPermit;
use axum::http::Request;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::request_coalescing::Coalescer;
use super::service::{Origin, Service};

/// How long requests in progress may take after a shutdown has begun.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// State that all connections of a listener share.
pub(super) struct Listener<S> {
    pub(super) service: Arc<S>,
    pub(super) coalescer: Arc<Coalescer>,
    /// Cancelled at shutdown.
    pub(super) stop: CancellationToken,
    /// Limits the half-closed connections whose blocking queries continue.
    pub(super) half_closed: Arc<Semaphore>,
}

/// The client of a connection, and the kind of its current request.
pub(super) struct Client {
    pub(super) peer: SocketAddr,
    /// Cancelled at shutdown. Each connection has a child token of its own, because polling a token takes its lock.
    pub(super) stop: CancellationToken,
    /// Ends blocking queries and streams.
    pub(super) cancel_waits: CancellationToken,
    /// The [`RequestKind`] of the current request.
    request: AtomicU8,
    permit: Mutex<Permit>,
}

/// The limit that a connection counts against.
enum Permit {
    Open { _of_client: ConnectionPermit },
    HalfClosed { _of_listener: OwnedSemaphorePermit },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum RequestKind {
    Read,
    BlockingQuery,
    Write,
}

impl Client {
    pub(super) fn new(peer: SocketAddr, permit: ConnectionPermit, stop: CancellationToken) -> Self {
        Self {
            peer,
            cancel_waits: stop.child_token(),
            stop,
            request: AtomicU8::new(RequestKind::Read as u8),
            permit: Mutex::new(Permit::Open { _of_client: permit }),
        }
    }

    /// Counts a half-closed connection against the listener's limit instead of its client's, because the client has
    /// most likely closed it and may want to open another. Returns false if the listener has too many half-closed
    /// connections.
    pub(super) fn count_as_half_closed(&self, listener: &Listener<impl Service>) -> bool {
        let mut permit = self.permit.lock();
        if let Ok(half_closed) = Arc::clone(&listener.half_closed).try_acquire_owned() {
            *permit = Permit::HalfClosed { _of_listener: half_closed };
        }
        matches!(*permit, Permit::HalfClosed { .. })
    }

    pub(super) fn origin(&self) -> Origin {
        Origin { peer: self.peer, stop: self.cancel_waits.clone() }
    }

    /// Records the kind of a request, at its start.
    pub(super) fn set_request(&self, kind: RequestKind) {
        self.request.store(kind as u8, Ordering::Relaxed);
    }

    pub(super) fn has_request(&self, kind: RequestKind) -> bool {
        self.request.load(Ordering::Relaxed) == kind as u8
    }
}

impl RequestKind {
    pub(super) fn of<B>(request: &Request<B>) -> Self {
        if !request.method().is_safe() {
            return Self::Write;
        }
        let is_blocking =
            request.uri().query().is_some_and(|query| query.contains("index=") || query.contains("hash="));
        if is_blocking { Self::BlockingQuery } else { Self::Read }
    }
}
