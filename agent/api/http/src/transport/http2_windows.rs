//! Sizes the flow-control windows of a connection so that bodies that wait never take the window of the others.
//!
//! Streams begin with wide windows, which a distant client needs. Once the bodies in progress could fill the
//! connection's window, the streams' windows become narrow for good, and the connection's has room for all of them.

use std::sync::Arc;

use agent_runtime::http2::{Connection, DEFAULT_WINDOW_BYTES};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};

/// Requests in progress on one connection, as in Go's server. Clients open another connection for more.
pub(super) const STREAMS_MAX: usize = 250;
/// Bytes of a request's body that a client may send before the handler reads them.
pub(super) const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// The same for all requests of a connection. h2 also allows half of this for the overhead of small frames, and ends the
/// connection beyond: that is a stream's whole window of frames of 30 bytes.
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 16 * STREAM_WINDOW_BYTES;
/// Room for all narrow streams, and for the bytes that were sent while their windows were wide.
const CROWDED_WINDOW_BYTES: u32 = STREAMS_MAX as u32 * DEFAULT_WINDOW_BYTES + CONNECTION_WINDOW_BYTES;

/// The part of the connection's window that no body in progress can fill. Closed once the streams are narrow.
pub(super) struct Windows(Arc<Semaphore>);

impl Default for Windows {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(CONNECTION_WINDOW_BYTES as usize)))
    }
}

impl Windows {
    /// Makes room for a body of this length, if that is known. The body must keep the result.
    pub(super) fn admit<T: AsyncRead + AsyncWrite + Unpin>(
        &self,
        length: Option<u64>,
        connection: &mut Connection<T>,
    ) -> Option<OwnedSemaphorePermit> {
        let bytes = length.unwrap_or(u64::MAX).min(STREAM_WINDOW_BYTES.into()) as u32;
        let share = Arc::clone(&self.0).try_acquire_many_owned(bytes);
        if matches!(share, Err(TryAcquireError::NoPermits)) {
            self.0.close();
            connection.resize_windows(DEFAULT_WINDOW_BYTES, CROWDED_WINDOW_BYTES);
        }
        share.ok()
    }
}
