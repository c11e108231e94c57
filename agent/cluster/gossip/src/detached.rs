//! A handle without a pool, for an agent that must not reach the network.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_swim::Stats;
use shared_events::Pool;
use tokio::sync::{broadcast, mpsc, watch};

use super::{Gossip, Keyring, Scope};

impl Gossip {
    /// A LAN pool without sockets, task or members. It behaves like one that has stopped.
    pub fn detached(name: &str) -> Self {
        let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        Self {
            identity: watch::channel(super::Identity::default()).1,
            pool: Pool::Lan,
            scope: Scope::new(Pool::Lan, true),
            local: nowhere,
            keyring: Keyring::new(Vec::new(), true, true),
            requests: mpsc::channel(1).0,
            members: watch::channel(Arc::default()).1,
            stats: watch::channel(Stats::default()).1,
            name: name.to_owned(),
            start_overs: watch::channel(None).1,
            direct: broadcast::Sender::new(1),
            has_state: Arc::default(),
            snapshot_writer: None,
            previous_nodes: Arc::default(),
        }
    }
}
