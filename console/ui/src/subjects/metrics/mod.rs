//! The figures of the servers over time.

pub mod kind;
pub(crate) mod view;
