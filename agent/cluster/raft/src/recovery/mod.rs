//! Outage recovery: a `peers.json` that an operator left in `raft/` becomes the configuration before Raft starts, and
//! the log stays. Also keeps what the operator needs for it: `peers.info` explains the file, and `peers.info.json` is
//! the current configuration in its form.
//!
//! Recovery is committed by renaming the new snapshot: before that nothing has changed, after it the configuration is
//! the new one. The remaining steps are repeated while `peers.json` is still there.

pub(crate) mod lineage;
pub(crate) mod origin;
mod peers_file;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::atomic_file;
use agent_runtime::tasks::Tasks;
use openraft::RaftLogReader as _;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use shared_events::{RaftPeer, RaftState};
use shared_files::Access;
use tokio::sync::watch;
use uuid::Uuid;

use self::peers_file::ListedServer;
use crate::OpenError;
use crate::storage::log::LogStore;
use crate::storage::snapshot::Snapshots;
use crate::storage::state_machine::{PublishedStore, StateMachine};
use crate::types::{Entry, LogId, Membership, Payload, Peer, ServerId, StoredMembership, raft_peers};

const PEERS: &str = "peers.json";
const EXPLANATION: &str = "peers.info";
pub(crate) const CURRENT_PEERS: &str = "peers.info.json";
/// Marks the data of a *survivor*, a server that was itself recovered. A server that joins it later is none.
pub(crate) const SURVIVOR: &str = "recovered";
/// The files for the operator are readable by everyone, since they have no secrets. A copy that root makes of one keeps
/// this mode, so the agent can read it as `peers.json`.
const READABLE: atomic_file::Options = atomic_file::Options { access: Access::Everyone, is_synced: true };
/// The size limit of `peers.json`: far more than any cluster's servers take.
const BYTES_MAX: u64 = 1 << 20;
/// The entries that are applied at once. They are few, since each may be as large as a command can be.
pub(crate) const BATCH: u64 = 64;
/// The pause between two attempts to write a file.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A `peers.json` that is to become the configuration.
pub(crate) struct Recovery {
    dir: PathBuf,
    text: String,
}

impl Recovery {
    /// Returns the file's content if there is one; refuses it unless this server `has_log`. Writes nothing.
    pub(crate) fn find(dir: &Path, has_log: bool) -> Result<Option<Self>, OpenError> {
        let file = match File::open(dir.join(PEERS)) {
            Ok(file) => file,
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(refuse(dir, &format!("cannot open it: {error}"))),
        };
        tracing::info!(target: "agent.server", "found peers.json file, recovering Raft configuration...");
        if !has_log {
            return Err(refuse(
                dir,
                "this server has no Raft data yet, so there is nothing to recover; a server that is new joins the others",
            ));
        }
        let mut bytes = Vec::new();
        let read = file.take(BYTES_MAX + 1).read_to_end(&mut bytes);
        read.map_err(|source| OpenError::Io { dir: dir.to_owned(), source })?;
        if bytes.len() as u64 > BYTES_MAX {
            return Err(refuse(dir, &format!("it has more than {BYTES_MAX} bytes")));
        }
        let text = shared_text::encoding::decode(&bytes).map_err(|error| refuse(dir, &error.to_string()))?;
        Ok(Some(Self { dir: dir.to_owned(), text: text.into_owned() }))
    }

    /// Makes the file the configuration of server `id`, whose name is `name`. Can be repeated after a crash.
    pub(crate) async fn perform(
        self,
        id: ServerId,
        name: &str,
        log: &LogStore,
        snapshots: &Arc<Snapshots>,
    ) -> Result<(), OpenError> {
        let io = |source| OpenError::Io { dir: self.dir.clone(), source };
        let mut machine = replay(log, snapshots).await.map_err(io)?;
        let (last, old) = machine.applied_state().await.map_err(io)?;
        let Some(last) = last else {
            return Err(refuse(&self.dir, "this server's Raft log is empty, so there is nothing to recover"));
        };
        let old_peers = raft_peers(&old);
        let listed = peers_file::parse(&self.text, Uuid::from_u128(id.0), &old_peers);
        let listed = listed.map_err(|why| refuse(&self.dir, &why))?;
        let membership = to_membership(&listed, id, name, &old_peers).map_err(|why| refuse(&self.dir, &why))?;
        if let Some(cluster) = machine.cluster_id() {
            let successor = origin::recovered_id(&self.dir, cluster, &old_peers, &listed).await.map_err(io)?;
            machine.fork(successor, log).await.map_err(io)?;
        }
        machine.replace_membership(StoredMembership::new(Some(last), membership)).await.map_err(io)?;
        // Entries of the old configuration must not be replicated into the new one.
        log.purge_now(last).await.map_err(io)?;
        let dir = self.dir.clone();
        let removed = tokio::task::spawn_blocking(move || {
            atomic_file::replace(&dir.join(SURVIVOR), b"")?;
            fs::remove_file(dir.join(PEERS))?;
            shared_files::sync_directory(&dir)
        });
        removed.await.map_err(io::Error::other).and_then(|removed| removed).map_err(io)?;
        tracing::info!(target: "agent.server", "deleted peers.json file after successful recovery");
        Ok(())
    }
}

fn refuse(dir: &Path, why: &(impl std::fmt::Display + ?Sized)) -> OpenError {
    OpenError::Refused(format!(
        "recovery failed with {}: {why}; nothing was changed. Correct that file ({EXPLANATION} beside it shows its \
         form) or remove it, then start the agent again",
        dir.join(PEERS).display()
    ))
}

/// Replays the log up to the entry that the new configuration replaces: the last committed one that is known, or the
/// last configuration in the log if that is later. Entries after it stay in the log, and are kept if the new leader has
/// them: differences between the servers' logs are resolved by ordinary Raft replication.
async fn replay(log: &LogStore, snapshots: &Arc<Snapshots>) -> io::Result<StateMachine> {
    let mut machine =
        StateMachine::new(Arc::new(PublishedStore::default()), Arc::new(|_, _| {}), Arc::clone(snapshots));
    if let Some(body) = snapshots.newest() {
        machine.install_snapshot(&body.openraft_meta(), body.clone()).await?;
    }
    let mut log = log.clone();
    let (applied, _) = machine.applied_state().await?;
    let mut next = next_index(applied);
    let end = next_index(log.get_log_state().await?.last_log_id);
    let mut replay_end = next_index(log.read_committed().await?).min(end);
    for from in (replay_end.max(next)..end).step_by(BATCH as usize) {
        let entries = read_batch(&mut log, from, end).await?;
        let last = entries.iter().rfind(|entry| matches!(entry.payload, Payload::Membership(_)));
        replay_end = last.map_or(replay_end, |entry| next_index(Some(entry.log_id)));
    }
    while next < replay_end {
        let entries = read_batch(&mut log, next, replay_end).await?;
        next += entries.len() as u64;
        let entries = entries.into_iter().map(|entry| Ok((entry, None)));
        machine.apply(futures_util::stream::iter(entries)).await?;
    }
    Ok(machine)
}

pub(crate) fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

/// Up to [`BATCH`] entries before `end`; an error if one is missing.
async fn read_batch(log: &mut LogStore, from: u64, end: u64) -> io::Result<Vec<Entry>> {
    let end = end.min(from + BATCH);
    let entries = log.try_get_log_entries(from..end).await?;
    let starts_right = entries.first().is_some_and(|first| first.log_id.index == from);
    if starts_right && entries.len() as u64 == end - from {
        return Ok(entries);
    }
    Err(io::Error::other(format!("an entry of the Raft log is missing between {from} and {end}")))
}

/// Converts the listed servers to a configuration. The file has no names, so known servers keep theirs, and the leader
/// learns the others later.
fn to_membership(
    listed: &[ListedServer],
    own: ServerId,
    name: &str,
    old: &[RaftPeer],
) -> Result<Membership, impl std::error::Error + use<>> {
    let name_of = |server: &ListedServer| {
        let id = server.id.to_string();
        let old = old.iter().find(|peer| peer.id == id).map(|peer| peer.node.clone());
        if ServerId::from(server.id) == own { name.to_owned() } else { old.unwrap_or(id) }
    };
    let node = |server: &ListedServer| {
        (ServerId::from(server.id), Peer { name: name_of(server), address: server.address.clone() })
    };
    let voters = listed.iter().filter(|server| server.is_voter).map(|server| ServerId::from(server.id)).collect();
    let nodes: BTreeMap<_, _> = listed.iter().map(node).collect();
    Membership::new(vec![voters], nodes)
}

/// The number of voters that the server of this Raft directory has last recorded; 0 if that cannot be read.
pub fn recorded_voters(dir: &Path) -> usize {
    peers_file::count_voters(&std::fs::read_to_string(dir.join(CURRENT_PEERS)).unwrap_or_default())
}

/// Writes `peers.info.json` whenever the configuration changes, until `tasks` end.
pub(crate) fn start_recording_peers(dir: PathBuf, mut state: watch::Receiver<RaftState>, tasks: &Tasks) {
    tasks.spawn_until_end("raft-origin", origin::forget_when_recovered(dir.clone(), state.clone()));
    let end = tasks.token();
    tasks.spawn("raft-peers", async move {
        let mut written = None;
        let mut logged = String::new();
        loop {
            let peers = state.borrow_and_update().peers.clone();
            let mut has_failed = false;
            if !peers.is_empty() && written.as_ref() != Some(&peers) {
                match write_peers(&dir, &peers).await {
                    Ok(()) => written = Some(peers),
                    Err(error) => {
                        has_failed = true;
                        let text = error.to_string();
                        if text != logged {
                            let path = dir.join(CURRENT_PEERS).display().to_string();
                            tracing::warn!(target: "agent.server.raft", %path, %error, "cannot write the list of servers for an outage, will retry");
                            logged = text;
                        }
                    }
                }
            }
            let is_changed = |s: &RaftState| !s.peers.is_empty() && written.as_ref() != Some(&s.peers);
            let next = async {
                if has_failed {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    return true;
                }
                state.wait_for(is_changed).await.is_ok()
            };
            let continues = end.run_until_cancelled(next).await.unwrap_or(false);
            if !continues {
                return;
            }
        }
    });
}

async fn write_peers(dir: &Path, peers: &[RaftPeer]) -> io::Result<()> {
    let dir = dir.to_owned();
    let text = peers_file::render(peers);
    let written = tokio::task::spawn_blocking(move || {
        replace_if_changed(&dir.join(EXPLANATION), peers_file::EXPLANATION)?;
        replace_if_changed(&dir.join(CURRENT_PEERS), &text)
    });
    written.await.map_err(io::Error::other)?
}

fn replace_if_changed(path: &Path, text: &str) -> io::Result<()> {
    match fs::read(path) {
        Ok(old) if old == text.as_bytes() => Ok(()),
        _ => {
            atomic_file::replace_with(path, READABLE, |file| file.write_all(text.as_bytes()))?;
            Ok(())
        }
    }
}
