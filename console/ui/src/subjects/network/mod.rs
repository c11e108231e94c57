//! Suspicions and round trips between nodes.

pub mod kind;
pub mod layout;
pub(crate) mod view;
