//! Saves and restores snapshot archives, on any agent; saves scheduled backups, on the leader.

mod backup;
mod export;
mod restore;
mod save;

pub use self::backup::Backups;
pub use self::export::{install, metadata};
pub use self::restore::{RestoreError, STATE_BYTES_MAX, restore, restore_steps};
pub use self::save::{SnapshotReader, save};
