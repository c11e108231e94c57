//! The server's side of HTTP/2 connections, with the limits that the HTTPS port, gRPC and DNS over HTTPS share.
//!
//! A stream that has been reset no longer counts as a request in progress, but h2 keeps it in memory until the server
//! has accepted it and its frames have been written. [`HTTP2_RESETS`] limits each way in which such streams pile up.

#[cfg(test)]
mod tests;
mod write_stall;

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use h2::server::{Builder, SendResponse};
use h2::{PingPong, Reason, RecvStream};
use http::Request;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use self::write_stall::{Watched, WriteStall};
use crate::limits::HTTP2_RESETS;

/// The flow-control window with which HTTP/2 begins, for a stream and for a connection.
pub const DEFAULT_WINDOW_BYTES: u32 = 65_535;
/// A connection without requests ends if its client reads nothing for this long. After an error, h2 would wait for ever
/// to write its GOAWAY.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);

/// The limits in which the servers differ.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The time limit for receiving the client's preface.
    pub preface_timeout: Duration,
    /// Requests in progress. HTTP/2 announces this limit, so that clients queue further ones or connect again.
    pub streams_max: usize,
    pub head_bytes_max: usize,
    /// Bytes of a request's body that a client may send before the handler reads them.
    pub stream_window_bytes: u32,
    /// The same for all requests together.
    pub connection_window_bytes: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("no HTTP/2 preface in time")]
    Timeout,
    #[error("read the HTTP/2 preface")]
    Failed(#[source] h2::Error),
}

pub type Accepted = (Request<RecvStream>, SendResponse<Bytes>);

pub struct Connection<T> {
    inner: h2::server::Connection<Watched<T>, Bytes>,
    stall: WriteStall,
    /// Requests that may be cancelled before they are accepted, or arrive while nothing can be written.
    backlog_max: usize,
    /// The windows of each stream and of the connection, until h2 has taken them.
    next_windows: Option<(u32, u32)>,
}

impl<T: AsyncRead + AsyncWrite + Unpin> Connection<T> {
    pub async fn handshake(io: T, settings: Settings) -> Result<Self, HandshakeError> {
        // A client may open, or cancel, all of its streams at once.
        let backlog_max = HTTP2_RESETS.max().max(settings.streams_max);
        let stall = WriteStall::default();
        let handshake = Builder::new()
            .max_concurrent_streams(u32::try_from(settings.streams_max).unwrap_or(u32::MAX))
            .max_header_list_size(u32::try_from(settings.head_bytes_max).unwrap_or(u32::MAX))
            .initial_window_size(settings.stream_window_bytes)
            .initial_connection_window_size(settings.connection_window_bytes)
            .max_pending_accept_reset_streams(backlog_max)
            // Invalid requests count for the whole life of a connection. Cancelled ones do not count here.
            .max_local_error_reset_streams(Some(HTTP2_RESETS.max()))
            // Frames that cross a reset by the server count as invalid once h2 has forgotten their stream.
            .max_concurrent_reset_streams(HTTP2_RESETS.max())
            .handshake(stall.watch(io));
        let inner = timeout(settings.preface_timeout, handshake).await.map_err(|_| HandshakeError::Timeout)?;
        Ok(Self { inner: inner.map_err(HandshakeError::Failed)?, stall, backlog_max, next_windows: None })
    }

    /// Drives the connection until the next request. After `None` or an error, the caller must drop the connection.
    /// Cancel-safe.
    pub async fn accept(&mut self) -> Option<Result<Accepted, h2::Error>> {
        let mut accepted = self.next_request().await?;
        if accepted.is_ok() && self.stall.count_request() > self.backlog_max {
            accepted = Err(Reason::ENHANCE_YOUR_CALM.into());
        }
        if accepted.as_ref().is_err_and(|error| !error.is_remote() && error.reason() == Some(Reason::ENHANCE_YOUR_CALM))
        {
            HTTP2_RESETS.reached();
        }
        Some(accepted)
    }

    async fn next_request(&mut self) -> Option<Result<Accepted, h2::Error>> {
        loop {
            if let Ok(accepted) = timeout(STALL_TIMEOUT, poll_fn(|cx| self.poll_accept(cx))).await {
                return accepted;
            }
            if self.stall.duration() >= STALL_TIMEOUT && !self.has_streams() {
                return None;
            }
        }
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Accepted, h2::Error>>> {
        let accepted = self.inner.poll_accept(cx);
        let Some((stream_bytes, connection_bytes)) = self.next_windows else { return accepted };
        // h2 refuses new settings until the client has acknowledged the previous ones.
        if self.inner.set_initial_window_size(stream_bytes).is_ok() {
            self.inner.set_target_window_size(connection_bytes);
            self.next_windows = None;
            cx.waker().wake_by_ref();
        }
        accepted
    }

    /// Replaces the windows of the [`Settings`], also for the requests in progress.
    pub fn resize_windows(&mut self, stream_bytes: u32, connection_bytes: u32) {
        self.next_windows = Some((stream_bytes, connection_bytes));
    }

    pub fn has_streams(&self) -> bool {
        self.inner.has_streams()
    }

    /// Returns `None` from the second call on.
    pub fn ping_pong(&mut self) -> Option<PingPong> {
        self.inner.ping_pong()
    }

    /// Asks the client to send no further requests. `accept` returns `None` once the others are answered.
    pub fn graceful_shutdown(&mut self) {
        self.inner.graceful_shutdown();
    }

    /// Sends GOAWAY and closes the connection. The caller must put a time limit on this future.
    pub async fn close(mut self) {
        self.inner.abrupt_shutdown(Reason::NO_ERROR);
        // An error means that the client has gone.
        let _ = poll_fn(|cx| self.inner.poll_closed(cx)).await;
    }
}
