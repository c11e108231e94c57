//! The cluster ID after a recovery with `peers.json`, which makes a *successor* of the cluster.
//!
//! The ID follows from the file and from the *origin*, the cluster before the recovery. A server keeps its origin until
//! it has had a leader together with another server, so that a corrected file gives it the same ID as the others.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_runtime::atomic_file;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shared_events::cluster_id::ClusterId;
use shared_events::{RaftPeer, RaftState};
use tokio::sync::watch;
use uuid::Uuid;

use super::peers_file::ListedServer;
use crate::storage::file::blocking;

pub(crate) const FILE: &str = "before-recovery.json";

#[derive(Serialize, Deserialize)]
struct Origin {
    cluster: Uuid,
}

/// Returns the ID of the `listed` servers. This server has the ID `current` and the configuration `peers`.
pub(super) async fn recovered_id(
    dir: &Path,
    current: Uuid,
    peers: &[RaftPeer],
    listed: &[ListedServer],
) -> io::Result<Uuid> {
    let addresses: BTreeSet<&str> = listed.iter().map(|server| server.address.as_str()).collect();
    let digest = digest(&addresses);
    // The other listed servers may have been restarted with the file first, and have added this one meanwhile.
    let has_same_servers = addresses == peers.iter().map(|peer| peer.address.as_str()).collect();
    let was_added = has_same_servers && !dir.join(super::SURVIVOR).exists();
    if was_added && ClusterId(current.as_u128()).digest() == digest {
        return Ok(current);
    }
    let origin = keep(dir, Origin { cluster: current }).await?;
    Ok(Uuid::from_u128(ClusterId(origin.cluster.as_u128()).successor(digest).0))
}

pub(super) async fn forget_when_recovered(dir: PathBuf, mut state: watch::Receiver<RaftState>) {
    let is_recovered = |state: &RaftState| state.confirmed && state.peers.len() > 1;
    if state.wait_for(is_recovered).await.is_ok()
        && let Err(error) = blocking(move || atomic_file::remove(&dir.join(FILE))).await
    {
        tracing::warn!(target: "agent.server.raft", %error, "cannot remove raft/{FILE}");
    }
}

/// Returns the origin of an earlier attempt, or else stores and returns `current`.
async fn keep(dir: &Path, current: Origin) -> io::Result<Origin> {
    let path = dir.join(FILE);
    let keep = move || match fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(earlier) => Ok(earlier),
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => {
            atomic_file::replace(&path, &serde_json::to_vec(&current)?).map(|()| current)
        }
        Err(error) => Err(io::Error::other(format!("read {FILE}: {error}; copy it from another server, or remove it"))),
    };
    blocking(keep).await
}

/// The digest is equal for all files that list the same addresses, in any order and either form. Other releases must
/// compute it alike.
fn digest(addresses: &BTreeSet<&str>) -> u32 {
    let mut hash = Sha256::new();
    addresses.iter().for_each(|address| hash.update(format!("{address}\n")));
    let [a, b, c, d, ..]: [u8; 32] = hash.finalize().into();
    u32::from_be_bytes([a, b, c, d])
}

#[test]
fn the_digest_of_a_file_never_changes() {
    assert_eq!(digest(&["10.0.0.2:8300", "10.0.0.1:8300"].into()), 0xba1a_ea2e);
}
