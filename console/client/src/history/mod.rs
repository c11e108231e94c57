//! Earlier states of keys: their history, and a backup compared with the cluster.

mod backup_comparison;
pub(crate) mod key_history;
pub mod restore;
