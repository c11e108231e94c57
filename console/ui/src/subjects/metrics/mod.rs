//! The figures of the servers over time.

pub mod kind;
pub mod state;
pub(crate) mod view;
