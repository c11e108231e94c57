//! Takes a request to its endpoint, to the web UI, or to another server.

pub(crate) mod api;
mod attempt;
mod audit;
mod browser;
mod conditions;
mod dispatch;
mod node_path;
mod outcome;
pub(crate) mod relay;
mod request_head;
mod request_log;
pub(crate) mod router;
pub(crate) mod service;
mod tally;
