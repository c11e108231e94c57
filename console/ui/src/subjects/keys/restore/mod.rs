//! Restoring keys from their history or from a backup.

pub mod kind;
pub mod query;
pub mod update;
pub(crate) mod view;
