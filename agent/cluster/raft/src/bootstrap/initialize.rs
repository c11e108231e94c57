//! The steps by which Raft starts on a server without state: agree to a cluster, then form it. `coordinator` decides
//! when.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use agent_store::Store;
use openraft::Snapshot;
use openraft::errors::{Fatal, InitializeError, RaftError};
use shared_events::{RaftPeer, RaftState};
use tokio::sync::watch;
use uuid::Uuid;

use super::agreement::Agreement;
use super::plan::{Founder, Founders};
use super::seed::Takeover;
use crate::election::observations::Observations;
use crate::storage::OpenRaft;
use crate::storage::file::blocking;
use crate::storage::record::SnapshotMetadata;
use crate::storage::snapshot::Snapshots;
use crate::storage::state_machine::PublishedStore;
use crate::types::{Config, LogId, Membership, Peer, ServerId, StoredMembership, Vote};

#[derive(Debug, thiserror::Error)]
pub(crate) enum FormError {
    #[error(transparent)]
    Initialize(#[from] RaftError<Config, InitializeError<Config>>),
    #[error(transparent)]
    Stopped(#[from] Fatal<Config>),
    #[error("cannot store the state of bootstrap_snapshot: {0}")]
    StoreSeed(#[from] io::Error),
}

/// Starts Raft on a server without state. Clones act on the same server.
#[derive(Clone)]
pub struct Initializer {
    pub(crate) core: OpenRaft,
    pub(crate) state: watch::Receiver<RaftState>,
    pub(crate) agreement: Agreement,
    pub(crate) observed: Observations,
    pub(crate) published: Arc<PublishedStore>,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) takeover: Option<Takeover>,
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
        // The founders are entered into the directory of peers now, because votes are requested before there is a Raft
        // configuration, and the reports of votes name the servers.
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
        self.initialize(members).await
    }

    /// Stores the first configuration, with the state from `bootstrap_snapshot` if there is one, and starts an
    /// election.
    pub(crate) async fn initialize(&self, members: BTreeMap<ServerId, Peer>) -> Result<(), FormError> {
        let Some(takeover) = &self.takeover else { return Ok(self.core.initialize(members).await?) };
        takeover.complete().await?;
        let seed = self.published.store();
        // The leader of a formed cluster may have added this server meanwhile.
        if self.has_state().await {
            return Ok(());
        }
        self.install_seed(seed, members.into()).await
    }

    async fn install_seed(&self, seed: Arc<Store>, membership: Membership) -> Result<(), FormError> {
        let last = Some(LogId::new_term_index(0, seed.restore_index().saturating_sub(1)));
        let membership = StoredMembership::new(last, membership);
        let meta = SnapshotMetadata { last, membership, at: seed.time(), ..SnapshotMetadata::default() };
        let snapshots = Arc::clone(&self.snapshots);
        // Once this snapshot is written, the cluster exists, even after a crash.
        let body = blocking(move || snapshots.write(&meta, |out| seed.dump(out))).await?;
        // openraft takes snapshots only from a leader, so the sender is a dummy. If this server named itself as the
        // sender, it would lead without an election.
        let sender = Vote::new_committed(0, ServerId::default());
        self.core.install_full_snapshot(sender, Snapshot { meta: body.openraft_meta(), snapshot: body }).await?;
        Ok(self.core.trigger().elect(false).await?)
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
