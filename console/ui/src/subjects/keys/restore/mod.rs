//! Restoring keys from their history or from a backup.

pub mod kind;
pub(crate) mod view;
