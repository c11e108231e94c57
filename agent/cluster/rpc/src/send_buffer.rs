//! Takes a write back from the kernel, which would deliver it at the end of a partition, long after it was given up.
//!
//! Only a reset empties a socket's send buffer. It fails the other calls too, so it is left to stalled connections.

use std::io;
use std::time::Duration;

use agent_runtime::sockets;
use parking_lot::Mutex;
use socket2::Socket;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::liveness::Liveness;
use super::stream::Stream;

/// A peer acknowledges bytes within this time and a round trip. The kernel retransmits them after 200 ms.
const ACK_DELAY_MAX: Duration = Duration::from_millis(100);
/// A dial that took longer has probably lost a packet.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(200);

/// A second handle of a connection's socket, which stays open until this is dropped.
pub(super) struct SendBuffer {
    socket: Socket,
    ack_time: Duration,
}

/// The writes of a connection that were given up after they had begun to leave.
#[derive(Default)]
pub(super) struct Retractions {
    earliest_sent_at: Mutex<Option<Instant>>,
    added: Notify,
}

impl SendBuffer {
    /// `dial_time` is an upper bound of the round trip.
    pub(super) fn of(stream: &Stream, dial_time: Duration) -> io::Result<Self> {
        let socket = socket2::SockRef::from(stream.socket()).try_clone()?;
        Ok(Self { socket, ack_time: ACK_DELAY_MAX + dial_time.min(ROUND_TRIP_MAX) })
    }

    /// Makes the close of the socket a reset, also if the process is killed.
    pub(super) fn discard_at_close(&self) -> io::Result<()> {
        self.socket.set_linger(Some(Duration::ZERO))
    }

    fn is_empty(&self) -> bool {
        sockets::unacknowledged_bytes(&self.socket).is_ok_and(|bytes| bytes == 0)
    }

    /// Whether a write from `sent_at` may be stuck here. Looks twice, since the stall may just have begun.
    async fn withholds(&self, sent_at: Instant, liveness: &Liveness) -> bool {
        let is_stalled = || liveness.silence() >= self.ack_time && !self.is_empty();
        if self.is_empty() {
            return false;
        }
        if sent_at.elapsed() < self.ack_time {
            sleep_until(sent_at + self.ack_time).await;
        }
        if is_stalled() {
            return true;
        }
        sleep(self.ack_time).await;
        is_stalled()
    }
}

impl Retractions {
    pub(super) fn add(&self, sent_at: Instant) {
        let mut earliest = self.earliest_sent_at.lock();
        *earliest = Some(earliest.map_or(sent_at, |earliest| earliest.min(sent_at)));
        self.added.notify_one();
    }

    /// Returns when the connection has to be closed, which then discards its buffer. Never returns without a buffer.
    pub(super) async fn until_stuck(&self, buffer: Option<SendBuffer>, liveness: &Liveness) {
        let Some(buffer) = buffer else { return std::future::pending().await };
        loop {
            self.added.notified().await;
            let Some(sent_at) = self.earliest_sent_at.lock().take() else { continue };
            if buffer.withholds(sent_at, liveness).await {
                metrics::counter!("quorate.rpc.stalled").increment(1);
                // The call fails only if the connection has ended already.
                let _ = buffer.discard_at_close();
                return;
            }
        }
    }
}
