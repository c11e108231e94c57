//! Actions on the whole cluster, which need no selected row.

pub mod datacenters;
pub mod migrate;
pub mod restart;
pub mod restore_snapshot;
pub mod rotate_key;
pub mod snapshot;
