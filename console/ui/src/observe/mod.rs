//! Applies what the agents report to the cluster: events, polls and log lines.
//!
//! `event` handles the stream of Quorate agents, `polled` the responses of Consul's API and `monitor_log` the log lines
//! of HashiCorp's agents. All three fill the same cluster, and `leadership` decides from them who leads.

pub(crate) mod catalog;
mod compare;
pub(crate) mod connection;
pub(crate) mod election_cause;
pub(crate) mod event;
mod health_changes;
pub(crate) mod leadership;
pub(crate) mod log_elections;
pub(crate) mod log_entries;
pub(crate) mod log_parser;
pub(crate) mod members;
pub(crate) mod monitor_log;
mod node_log;
pub(crate) mod past_events;
pub(crate) mod polled;
pub(crate) mod public_status;
pub(crate) mod raft_configuration;
pub(crate) mod server_names;
pub(crate) mod server_stats;
mod stream_entries;
