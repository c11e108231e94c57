//! The traffic counters of a pool under Consul's names, and permits for long messages.

use std::sync::Arc;

use metrics::Counter;
use shared_events::Pool;
use tokio::sync::Semaphore;

/// The counter of messages that carry a memberlist label, which names a pool. Quorate's pools have no label.
pub(super) const LABELLED: &str = "quorate.gossip.labelled";

/// Limit on long messages in memory, for each direction.
const LARGE_MESSAGES_MAX: usize = 4;

/// The traffic counters of one pool. Bytes are counted after encryption, and without IP, UDP and TCP headers.
#[derive(Clone)]
pub(super) struct Traffic {
    pub(super) udp_sent: Counter,
    pub(super) udp_received: Counter,
    pub(super) tcp_sent: Counter,
    pub(super) tcp_received: Counter,
    /// Accepted and opened streams.
    pub(super) tcp_accept: Counter,
    pub(super) tcp_connect: Counter,
    /// Accepted streams that brought no valid message.
    pub(super) tcp_refused: Counter,
    /// Permits for long messages on accepted streams, and for long responses.
    pub(super) large_requests: Arc<Semaphore>,
    pub(super) large_responses: Arc<Semaphore>,
}

impl Traffic {
    pub(super) fn new(pool: Pool) -> Self {
        let network = match pool {
            Pool::Lan => "lan",
            Pool::Wan => "wan",
        };
        let counter = |name: &'static str| metrics::counter!(name, "network" => network);
        Self {
            udp_sent: counter("consul.memberlist.udp.sent"),
            udp_received: counter("consul.memberlist.udp.received"),
            tcp_sent: counter("consul.memberlist.tcp.sent"),
            tcp_received: counter("quorate.gossip.tcp.received"),
            tcp_accept: counter("consul.memberlist.tcp.accept"),
            tcp_connect: counter("consul.memberlist.tcp.connect"),
            tcp_refused: counter("quorate.gossip.tcp.refused"),
            large_requests: Arc::new(Semaphore::new(LARGE_MESSAGES_MAX)),
            large_responses: Arc::new(Semaphore::new(LARGE_MESSAGES_MAX)),
        }
    }
}
