//! Raft messages between servers over `rpc`: their format, the client that sends them and the server that answers.

pub(super) mod client;
#[cfg(test)]
mod client_tests;
pub(super) mod copy_probe;
pub(super) mod forward;
pub(super) mod incoming_snapshot;
pub(super) mod message;
mod pipeline;
pub(super) mod request;
pub(super) mod sender_check;
#[cfg(test)]
mod sender_check_tests;
pub(super) mod server;
#[cfg(test)]
mod server_tests;
#[cfg(test)]
pub(super) mod snapshot_transfer_tests;
