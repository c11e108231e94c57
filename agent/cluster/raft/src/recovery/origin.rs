//! The cluster ID after a recovery with `peers.json`.
//!
//! It follows from the file and from the *origin*, the cluster before the recovery. A server keeps its origin until it
//! has had a leader together with another server, so that a corrected file gives it the same ID as the others.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_runtime::atomic_file;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shared_events::RaftState;
use tokio::sync::watch;
use uuid::Uuid;

use super::peers_file::ListedServer;
use crate::storage::file::blocking;

const FILE: &str = "before-recovery.json";

#[derive(Serialize, Deserialize)]
pub(super) struct Origin {
    cluster: Uuid,
    addresses: BTreeSet<String>,
}

impl Origin {
    pub(super) fn new(cluster: Uuid, addresses: BTreeSet<String>) -> Self {
        Self { cluster, addresses }
    }

    /// Returns the origin of an earlier attempt, or else stores and returns `current`.
    pub(super) async fn keep(dir: &Path, current: Self) -> io::Result<Self> {
        let path = dir.join(FILE);
        let keep = move || match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(earlier) => Ok(earlier),
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => {
                atomic_file::replace(&path, &serde_json::to_vec(&current)?).map(|()| current)
            }
            Err(error) => {
                Err(io::Error::other(format!("read {FILE}: {error}; copy it from another server, or remove it")))
            }
        };
        blocking(keep).await
    }

    pub(super) async fn forget_when_recovered(dir: PathBuf, mut state: watch::Receiver<RaftState>) {
        let is_recovered =
            |state: &RaftState| state.confirmed && state.peers.iter().filter(|peer| peer.voter).count() > 1;
        if state.wait_for(is_recovered).await.is_ok()
            && let Err(error) = blocking(move || atomic_file::remove(&dir.join(FILE))).await
        {
            tracing::warn!(target: "agent.server.raft", %error, "cannot remove raft/{FILE}");
        }
    }

    /// Returns the same ID if a server keeps its address, and so has replaced its original. Servers that all have new
    /// addresses may be copies whose originals still run. Their ID is equal for all files that list the same addresses
    /// in any order, so other versions must compute it alike.
    pub(super) fn recovered_cluster(&self, listed: &[ListedServer]) -> Uuid {
        let addresses: BTreeSet<String> = listed.iter().map(|server| server.address.clone()).collect();
        if !addresses.is_disjoint(&self.addresses) {
            return self.cluster;
        }
        tracing::info!(target: "agent.server", "peers.json has only new addresses, so these servers become a cluster of their own");
        let mut hash = Sha256::new_with_prefix(self.cluster);
        for address in addresses {
            hash.update(format!("{address}\n"));
        }
        let mut bytes = [0; 16];
        bytes.copy_from_slice(&hash.finalize()[..16]);
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }
}
