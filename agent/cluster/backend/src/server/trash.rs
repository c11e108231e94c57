//! The leader's part in the trash: it sets the size by its own memory and disk, and admits restores to the trash.
//!
//! The store knows no host, so the size reaches all servers through the log.

use std::path::Path;

use agent_store::command::{Command, TRASH_FORMAT};
use agent_store::history::{HistoryCommand, Sources};
use shared_acl::Authorizer;
use shared_api::kv_history::Limits;
use tokio::task::spawn_blocking;

use super::LocalServer;
use crate::requests::calls::kv_history::sources_of;

/// The trash may take the memory divided by this.
const PARTS_OF_MEMORY: u64 = 8;
/// The memory that is assumed where the host does not tell it.
const MEMORY_BYTES_FALLBACK: u64 = 2 << 30;
/// The trash may take the spare disk space divided by this, since three snapshots may have it beside the log.
const PARTS_OF_SPARE_SPACE: u64 = 4;
/// A change of less than the size divided by this is worth no entry in the log.
const PARTS_IGNORED: u64 = 4;

#[derive(Clone, Copy)]
struct Host {
    memory_bytes: u64,
    free_disk_bytes: u64,
}

impl LocalServer {
    /// Starts the trash once all servers can keep it, and adapts its size. After a failure, the next call tries again.
    pub async fn size_trash(&self) {
        if self.check_servers(TRASH_FORMAT).is_err() {
            return;
        }
        let data_dir = self.data_dir().map(Path::to_owned);
        let Ok(host) = spawn_blocking(move || Host::measure(data_dir.as_deref())).await else { return };
        let store = self.store();
        let size = next_size(store.trash_limit(), store.trash_bytes(), host, store.weight_of_prefix("") as u64);
        drop(store);
        if let Some(bytes) = size
            && let Err(failure) = self.write(HistoryCommand::LimitTrash { bytes }.into()).await
        {
            tracing::debug!(target: "agent.server", error = %failure.error(), "failed to set the size of the trash");
        }
    }

    /// Sets the sources of a restore of keys by its token, whatever its sender has named. `token` is `None` without ACLs.
    pub(super) fn choose_sources(&self, command: &mut Command, token: Option<&Authorizer>) {
        let Command::History(command) = command else { return };
        let HistoryCommand::Restore { sources, .. } = &mut **command else { return };
        // Servers of earlier versions can apply a restore only as long as it does not name the trash.
        let has_trash = self.store().trash_limit().is_some();
        *sources = if has_trash { token.map_or(Sources::UndoLogsAndTrash, sources_of) } else { Sources::UndoLogs };
    }
}

impl Host {
    fn measure(data_dir: Option<&Path>) -> Self {
        Self {
            memory_bytes: shared_files::memory::usable_bytes().unwrap_or(MEMORY_BYTES_FALLBACK),
            free_disk_bytes: data_dir.and_then(shared_files::space::free_bytes).unwrap_or(u64::MAX),
        }
    }
}

/// The size to propose for the trash, which has `kept_bytes`, if any. `key_bytes` is the size of the existing keys in a snapshot.
fn next_size(current: Option<u64>, kept_bytes: u64, host: Host, key_bytes: u64) -> Option<u64> {
    let of_memory = (host.memory_bytes / PARTS_OF_MEMORY).min(Limits::BYTES_MAX);
    let size = match host.free_disk_bytes.checked_sub(key_bytes).filter(|spare| *spare > 0) {
        // A dip of the free space must not empty the trash while a snapshot with it still fits easily.
        Some(spare) => of_memory.min((spare / PARTS_OF_SPARE_SPACE).max(kept_bytes.min(spare / 2))),
        // No snapshot fits even without the trash, so emptying it would not help.
        None => current.unwrap_or(of_memory),
    };
    let is_close = current.is_some_and(|current| current.abs_diff(size) <= current / PARTS_IGNORED);
    (!is_close).then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kept_keys_stay_while_a_snapshot_with_them_fits_twice() {
        let size = |free_disk_bytes| next_size(Some(1_000), 100, Host { memory_bytes: 8_000, free_disk_bytes }, 0);
        assert_eq!([800, 300, 200, 150].map(size), [200, 100, 100, 75].map(Some));
    }

    #[test]
    fn the_size_follows_the_memory_and_leaves_room_for_snapshots() {
        // In MiB: the current size, the memory, the free disk space, the keys, and the proposed size.
        for (current, memory, free, keys, expected) in [
            (None, 2_048, 50_000, 100, Some(256)),
            (None, 64_000, 50_000, 100, Some(1_024)),
            (None, 2_048, 21, 1, Some(5)),
            (Some(256), 2_000, 50_000, 100, None),
            (Some(256), 512, 50_000, 100, Some(64)),
            (Some(256), 2_048, 140, 100, Some(10)),
            (Some(10), 2_048, 50_000, 100, Some(256)),
            (Some(256), 2_048, 0, 100, None),
            (Some(256), 2_048, 0, 0, None),
        ] {
            let host = Host { memory_bytes: memory << 20, free_disk_bytes: free << 20 };
            let size = next_size(current.map(|mib: u64| mib << 20), 0, host, keys << 20);
            assert_eq!(size.map(|bytes| bytes >> 20), expected, "{current:?} {memory} {free} {keys}");
        }
    }
}
