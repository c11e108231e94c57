//! Elections, with their causes and votes.

pub(crate) mod election_cause;
pub mod kind;
pub(crate) mod log_elections;
pub mod post_mortem;
pub mod state;
