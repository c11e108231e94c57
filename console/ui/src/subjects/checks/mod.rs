//! Health checks.

pub mod check_history;
pub mod kind;
pub mod state;
