//! The streams of a yamux connection, and their shares of its bandwidth.
//!
//! `tokio-yamux` queues up to 256 KiB of each stream in one line. On a slow link, small messages would wait behind all
//! of that, and so would the pings by which both ends judge the connection. Large messages therefore enter that line in
//! parts, and only while it is short.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Mutex, Semaphore, watch};
use tokio_yamux::StreamHandle;

use super::ByteStream;
use super::connection::flush;
use super::liveness::{Liveness, Observer, Watched};
use super::outbox::WRITE_BYTES;
use super::peer_clock::PeerClock;
use super::wire::{LANES, PART_BYTES, lane_of};

/// The messages of one lane that are sent at a time. One alone would fill only a window for each round trip; all at
/// once would take the receiver's memory, and leave it long pauses within each message.
const MESSAGES_PER_LANE: usize = 16;

/// The state that the streams of a connection share.
pub struct YamuxLink {
    pub(super) liveness: Liveness,
    pub peer_clock: PeerClock,
    /// The bytes that streams have written and the socket has not taken. Headers make it a little too low.
    backlog: watch::Sender<usize>,
    lanes: [Semaphore; LANES],
    /// Makes the senders of parts take turns.
    turn: Mutex<()>,
}

impl Default for YamuxLink {
    fn default() -> Self {
        Self {
            liveness: Liveness::default(),
            peer_clock: PeerClock::default(),
            backlog: watch::Sender::new(0),
            lanes: std::array::from_fn(|_| Semaphore::new(MESSAGES_PER_LANE)),
            turn: Mutex::default(),
        }
    }
}

impl YamuxLink {
    /// Wraps the connection for its session.
    pub fn transport(self: &Arc<Self>, connection: Box<dyn ByteStream>) -> Box<dyn ByteStream> {
        Box::new(Watched::new(connection, Arc::clone(self)))
    }

    /// Wraps a stream of that session.
    pub fn stream(self: &Arc<Self>, handle: StreamHandle) -> YamuxStream {
        YamuxStream { handle, link: Arc::clone(self) }
    }

    /// Sends a message on one of the streams. False when that is closed or is not read. The caller ends the wait when
    /// the connection closes.
    pub async fn send(&self, stream: &mut (impl AsyncWrite + Unpin), mut message: BytesMut) -> bool {
        let lane = lane_of(message.len());
        if lane == 0 {
            return flush(stream, &mut message).await;
        }
        let _permit = self.lanes[lane].acquire().await;
        while !message.is_empty() {
            self.until_turn().await;
            if !flush(stream, &mut message.split_to(message.len().min(PART_BYTES))).await {
                return false;
            }
        }
        true
    }

    async fn until_turn(&self) {
        let _turn = self.turn.lock().await;
        let _ = self.backlog.subscribe().wait_for(|backlog| *backlog < WRITE_BYTES).await;
    }

    fn reduce_backlog(&self, bytes: usize) {
        self.backlog.send_if_modified(|backlog| {
            let was_full = *backlog >= WRITE_BYTES;
            *backlog = backlog.saturating_sub(bytes);
            was_full
        });
    }
}

impl Observer for YamuxLink {
    fn heard(&self) {
        self.liveness.heard();
    }

    fn written(&self, bytes: usize) {
        self.reduce_backlog(bytes);
    }
}

pub struct YamuxStream {
    handle: StreamHandle,
    link: Arc<YamuxLink>,
}

impl AsyncRead for YamuxStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.handle).poll_read(cx, buf)
    }
}

impl AsyncWrite for YamuxStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        // `tokio-yamux` 0.3.20 registers a task for incoming frames only in a read, so a writer would miss the
        // extension of its window. Peeking registers it, and consumes no data. The write reports a failed stream too.
        let _ = self.handle.poll_peek(cx, &mut ReadBuf::new(&mut []));
        // The bytes are counted before the write, since the session may pass them on at once.
        self.link.backlog.send_if_modified(|backlog| {
            *backlog += buf.len();
            false
        });
        let poll = Pin::new(&mut self.handle).poll_write(cx, buf);
        let written = if let Poll::Ready(Ok(written)) = poll { written } else { 0 };
        if written < buf.len() {
            self.link.reduce_backlog(buf.len() - written);
        }
        poll
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.handle).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.handle).poll_shutdown(cx)
    }
}
