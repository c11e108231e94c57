//! The servers: who leads, and how far each has replicated.

pub mod actions;
pub mod kind;
pub mod leader_contact;
pub mod leader_view;
pub(crate) mod leadership;
pub mod public_status;
pub(crate) mod raft_configuration;
pub mod raft_metrics;
pub mod recovery;
pub(crate) mod server_names;
pub(crate) mod server_stats;
pub(crate) mod short_names;
pub mod state;
mod timeline;
pub(crate) mod view;
