//! The handle of a DNS interface: its counters, and the reload of its settings.

use std::net::SocketAddr;
use std::sync::Arc;

use super::counters::Counters;
use super::responder::{Context, Responder};
use super::wire::Transport;

/// A running DNS interface.
#[derive(Clone)]
pub struct Handle {
    pub(super) responder: Arc<Responder>,
}

impl Handle {
    /// An interface without sockets. hickory-server can use it as its request handler.
    pub fn new(context: Context) -> Self {
        Self { responder: Arc::new(Responder::new(context)) }
    }

    /// Answers a query as over TCP. None for a malformed one.
    pub async fn respond(&self, packet: &[u8], client: SocketAddr) -> Option<Vec<u8>> {
        let request = self.responder.parse(packet).ok()?;
        Some(self.responder.respond(&request, client, Transport::Tcp).await)
    }

    pub fn counters(&self) -> &Counters {
        &self.responder.counters
    }

    /// Applies new settings to later queries. The domains do not change.
    pub fn reload(&self, settings: &agent_config::Dns, recursors: Vec<SocketAddr>) {
        self.responder.reload(settings, recursors);
    }
}
