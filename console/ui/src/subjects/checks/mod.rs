//! Health checks.

pub(crate) mod detail;
pub mod kind;
