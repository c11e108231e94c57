//! Health checks.

pub mod check_history;
pub(crate) mod detail;
pub mod kind;
pub mod state;
