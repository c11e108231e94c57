//! Actions on the servers of the Raft configuration.

pub mod remove_peer;
pub mod transfer;
