//! Suspicions and round trips between nodes.

pub mod state;
pub(crate) mod view;
