//! Saves and restores snapshot archives, on any agent; keeps the state that a restore replaces, on servers; saves
//! scheduled backups, on the leader.

mod backup;
mod export;
mod kept_files;
mod replaced_state;
mod restore;
mod save;

pub use self::backup::Backups;
pub use self::export::install;
pub use self::replaced_state::StateKeeper;
pub use self::restore::{RestoreError, STATE_BYTES_MAX, restore, restore_steps};
pub use self::save::{SnapshotReader, save};
