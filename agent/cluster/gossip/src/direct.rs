//! Messages from one Quorate agent to another, in single packets of the pool's socket and with its encryption.

use std::net::SocketAddr;

use agent_swim::packet::PACKET_BYTES_MAX;
use tokio::sync::broadcast;

use super::Gossip;
use super::keyring::ENCRYPTION_OVERHEAD_BYTES;
use super::request::Request;

/// The longest payload. Two type bytes precede it.
pub const DIRECT_BYTES_MAX: usize = PACKET_BYTES_MAX - ENCRYPTION_OVERHEAD_BYTES - 2;
/// The most payloads that wait for their reader. A reader that falls further behind learns how many it has missed.
pub(super) const WAITING_MAX: usize = 256;

impl Gossip {
    /// Sends a payload once, so it may be lost. It is only for Quorate agents: Consul's would log it as an unknown
    /// message.
    pub async fn send_direct(&self, to: SocketAddr, payload: Vec<u8>) {
        // An error is ignored: it means that the pool's task has ended.
        let _ = self.requests.send(Request::SendDirect { to, payload }).await;
    }

    /// The payloads that arrive from now on. Their senders are not known.
    pub fn direct_messages(&self) -> broadcast::Receiver<Vec<u8>> {
        self.direct.subscribe()
    }
}
