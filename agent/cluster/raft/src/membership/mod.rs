//! The servers of the Raft configuration: changes, addresses, lost data and the leader's maintenance.

pub(super) mod affiliation;
pub(super) mod changes;
pub(super) mod data_loss;
pub(super) mod divergence;
pub(super) mod maintenance;
pub(super) mod operator;
pub(super) mod peer_directory;
mod removal;
