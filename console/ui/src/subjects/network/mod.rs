//! Suspicions and round trips between nodes.

pub mod kind;
pub mod layout;
pub mod state;
pub(crate) mod view;
