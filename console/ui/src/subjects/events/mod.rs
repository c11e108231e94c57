//! The event log, and the log lines of agents that feed it.

pub mod kind;
pub(crate) mod log_entries;
pub(crate) mod log_parser;
pub(crate) mod monitor_log;
pub mod node_log;
pub(crate) mod past_events;
pub(crate) mod past_health;
pub mod state;
pub(crate) mod view;
