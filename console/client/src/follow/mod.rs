//! Keeps the data of the agents current: connectors, polls, blocking queries and streams.

pub(crate) mod active_agent;
pub(crate) mod agent_session;
mod blocking_query;
mod changes;
pub(crate) mod check_policies;
mod checks;
pub(crate) mod compare;
mod conditions;
pub(crate) mod connector;
mod detect;
mod event_stream;
mod health_changes;
mod key_values;
pub mod metrics;
pub mod monitor;
pub(crate) mod node_log;
mod observer;
pub mod past_events;
mod poll;
mod poll_timer;
pub(crate) mod process;
mod resources;
mod selection;
mod services;
