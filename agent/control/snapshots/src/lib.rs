//! Saves and restores snapshot archives, on any agent.

mod export;
mod restore;
mod save;

pub use self::export::install;
pub use self::restore::{RestoreError, restore};
pub use self::save::{SnapshotReader, save};
