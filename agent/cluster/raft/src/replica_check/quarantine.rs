//! The quarantine of a server whose state differs from that of the majority. It outlasts a restart.
//!
//! The server still stores entries and votes. It may even win an election, since it can have the only complete log;
//! it then takes no writes and sends no snapshot, and hands over as soon as another voter has its entries.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_runtime::atomic_file;
use shared_events::{RaftState, Role};
use tokio::time::sleep;

use super::ReplicaCheck;
use crate::membership::changes::Reconfiguration;
use crate::storage::file::blocking;

/// The marker file in `raft/`. Each line has the name of a table that differs from the majority's.
pub(crate) const NAME: &str = "quarantine";

/// The pause between two searches for a successor.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);
/// The pause after a leadership transfer that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The record of the quarantine on disk.
pub(super) struct Marker {
    path: Option<PathBuf>,
    stored: Option<Vec<String>>,
    is_failing: bool,
}

impl Marker {
    pub(super) async fn open(dir: Option<PathBuf>) -> Self {
        let path = dir.map(|dir| dir.join(NAME));
        let stored = match path.clone() {
            Some(path) => parse(blocking(move || std::fs::read_to_string(path)).await),
            None => None,
        };
        Self { path, stored, is_failing: false }
    }

    /// The tables that differ from the majority's. `None` without a quarantine.
    pub(super) fn tables(&self) -> Option<&[String]> {
        self.stored.as_deref()
    }

    /// Records the quarantine on disk, or its end for `None`. After a failure, the next call tries again.
    pub(super) async fn store(&mut self, tables: Option<Vec<String>>) {
        if tables == self.stored {
            return;
        }
        let Some(path) = &self.path else { return };
        let target = path.clone();
        let written = blocking(move || write(&target, tables.as_deref()).map(|()| tables)).await;
        let was_failing = std::mem::replace(&mut self.is_failing, written.is_err());
        match written {
            Ok(tables) => self.stored = tables,
            Err(_) if was_failing => {}
            Err(error) => tracing::warn!(
                target: "agent.server.raft",
                { path = %path.display(), %error },
                "cannot update the record of the quarantine, will retry: check that disk"
            ),
        }
    }
}

/// The tables in the marker file, or `None` without a file. A file that is empty or unreadable also means a quarantine.
fn parse(read: io::Result<String>) -> Option<Vec<String>> {
    match read {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Ok(text) if !text.trim().is_empty() => Some(text.split_whitespace().map(str::to_owned).collect()),
        _ => Some(vec!["unknown".to_owned()]),
    }
}

fn write(path: &Path, tables: Option<&[String]>) -> io::Result<()> {
    match tables {
        Some(tables) => atomic_file::replace(path, (tables.join("\n") + "\n").as_bytes()),
        None => atomic_file::remove(path),
    }
}

/// Transfers the leadership whenever this server has it in quarantine. Returns when Raft has stopped.
pub(super) async fn hand_over(check: &ReplicaCheck, raft: &Reconfiguration) {
    let mut states = raft.state.clone();
    let must_hand_over = |state: &RaftState| state.role == Role::Leader && check.is_quarantined();
    while let Ok(state) = states.wait_for(must_hand_over).await.map(|state| state.clone()) {
        let can_lead = |id: &str| state.peers.iter().any(|peer| peer.id == id && peer.voter) && !state.is_outvoted(id);
        let successors = raft.followers().into_iter().filter(|it| it.matched >= state.last_log);
        let successors = successors.filter(|it| can_lead(&it.id.to_string()));
        let Some(successor) = successors.min_by_key(|it| it.last_contact.unwrap_or(Duration::MAX)) else {
            sleep(SEARCH_INTERVAL).await;
            continue;
        };
        match raft.transfer_leadership(Some(successor.id)).await {
            Ok(to) => {
                tracing::warn!(target: "agent.server.raft", %to, "this server is in quarantine: it handed the leadership over");
            }
            Err(error) => {
                tracing::warn!(target: "agent.server.raft", %error, "this server is in quarantine, and cannot hand the leadership over");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
}
