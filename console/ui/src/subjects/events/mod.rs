//! The event log, and the log lines of agents that feed it.

pub mod kind;
pub mod markdown;
pub mod node_log;
pub(crate) mod view;
