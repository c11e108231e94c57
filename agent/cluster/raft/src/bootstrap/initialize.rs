//! The steps by which Raft starts on a server without state: agree to a cluster, then form it. `coordinator` decides when.

use std::collections::BTreeMap;
use std::io;

use openraft::errors::{InitializeError, RaftError};
use shared_events::{RaftPeer, RaftState};
use tokio::sync::watch;
use uuid::Uuid;

use super::agreement::Agreement;
use super::plan::{Founder, Founders};
use crate::election::observations::Observations;
use crate::storage::OpenRaft;
use crate::storage::file::blocking;
use crate::types::{Config, Peer, ServerId};

pub(crate) type FormError = RaftError<Config, InitializeError<Config>>;

/// Clones act on the same server.
#[derive(Clone)]
pub struct Initializer {
    pub(crate) core: OpenRaft,
    pub(crate) state: watch::Receiver<RaftState>,
    pub(crate) agreement: Agreement,
    pub(crate) observed: Observations,
}

impl Initializer {
    pub(crate) fn state(&self) -> watch::Receiver<RaftState> {
        self.state.clone()
    }

    /// Whether this server has Raft state from a cluster: entries, or a vote.
    pub(crate) async fn has_state(&self) -> bool {
        self.core.is_initialized().await.unwrap_or(true)
    }

    pub(crate) fn agreement(&self) -> Option<Founders> {
        self.agreement.founders()
    }

    /// Agrees, durably, to form a cluster of exactly these servers.
    pub(crate) async fn agree(&self, founders: &Founders) -> io::Result<()> {
        let agreement = self.agreement.clone();
        let new = founders.clone();
        let written = blocking(move || {
            let result = agreement.set(&new);
            result.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", agreement.place())))
        })
        .await;
        // Votes are requested before there is a configuration, and are reported by name.
        if self.state.borrow().peers.is_empty() {
            self.observed.peers.set_configuration(&raft_peers(founders));
        }
        written
    }

    /// Forms a cluster of these servers, all of which have agreed to it, and starts an election at once.
    pub(crate) async fn form(&self, founders: &Founders) -> Result<(), FormError> {
        let peer = |(id, founder): (&Uuid, &Founder)| {
            (ServerId::from(*id), Peer { name: founder.name.clone(), address: founder.address.clone() })
        };
        let members: BTreeMap<ServerId, Peer> = founders.iter().map(peer).collect();
        self.observed.elections.set_cause("the cluster is formed");
        self.core.initialize(members).await
    }
}

fn raft_peers(founders: &Founders) -> Vec<RaftPeer> {
    let peer = |(id, founder): (&Uuid, &Founder)| RaftPeer {
        id: id.to_string(),
        node: founder.name.clone(),
        address: founder.address.clone(),
        voter: true,
    };
    founders.iter().map(peer).collect()
}
