//! This server's observations of itself and the other servers, beyond openraft's own state. `node` creates them;
//! `election`, `transport` and `bootstrap` write and read them.

use tokio::sync::mpsc;

use super::leader_contact::LeaderContact;
use super::timing::Timing;
use super::tracker::ElectionTracker;
use crate::Notice;
use crate::lag::LagMeter;
use crate::membership::data_loss::{LostVoters, RequiredEntry};
use crate::membership::divergence::DivergedServers;
use crate::membership::peer_directory::PeerDirectory;
use crate::replica_check::ReplicaCheck;
use crate::types::{Peer, ServerId};

/// This server's observations of itself and its peers. Clones share all of them.
#[derive(Clone)]
pub(crate) struct Observations {
    pub(crate) elections: ElectionTracker,
    pub(crate) peers: PeerDirectory,
    pub(crate) contact: LeaderContact,
    pub(crate) lag: LagMeter,
    pub(crate) timing: Timing,
    pub(crate) lost_voters: LostVoters,
    pub(crate) replicas: ReplicaCheck,
    pub(crate) diverged: DivergedServers,
    pub(crate) required_entry: RequiredEntry,
}

impl Observations {
    /// Creates the observations of server `id`, whose name and address are `own`.
    pub(crate) fn new(id: ServerId, own: Peer, notices: mpsc::Sender<Notice>) -> Self {
        let peers = PeerDirectory::default();
        Self {
            elections: ElectionTracker::new(id, own, peers.clone(), notices),
            peers,
            contact: LeaderContact::default(),
            lag: LagMeter::default(),
            timing: Timing::new(1),
            lost_voters: LostVoters::default(),
            replicas: ReplicaCheck::default(),
            diverged: DivergedServers::default(),
            required_entry: RequiredEntry::default(),
        }
    }
}
