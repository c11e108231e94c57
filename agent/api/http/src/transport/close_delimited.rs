//! HTTP/1.0 has no chunks, so a body of unknown length ends with its connection, and an orderly close declares it
//! complete. Until it is complete, the socket is therefore set to reset the connection when it is closed. The kernel
//! also does that for a process that is killed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::HttpBody;
use axum::http::Version;
use axum::response::Response;
use socket2::SockRef;
use tokio::net::TcpStream;

pub(super) struct CloseDelimited<'a> {
    socket: &'a TcpStream,
    is_incomplete: AtomicBool,
}

impl<'a> CloseDelimited<'a> {
    pub(super) fn new(socket: &'a TcpStream) -> Self {
        Self { socket, is_incomplete: AtomicBool::new(false) }
    }

    /// Called before the response to a request with this version is sent.
    pub(super) fn begin(&self, version: Version, response: &Response) {
        if version == Version::HTTP_10 && response.body().size_hint().exact().is_none() {
            self.is_incomplete.store(true, Ordering::Relaxed);
            self.set_linger(Some(Duration::ZERO));
        }
    }

    /// Called when the last response of the connection has been written.
    pub(super) fn complete(&self) {
        if self.is_incomplete.swap(false, Ordering::Relaxed) {
            self.set_linger(None);
        }
    }

    pub(super) fn is_incomplete(&self) -> bool {
        self.is_incomplete.load(Ordering::Relaxed)
    }

    fn set_linger(&self, time: Option<Duration>) {
        // The call fails only for a closed connection.
        let _ = SockRef::from(self.socket).set_linger(time);
    }
}
