//! The cluster as two agents see it.

pub mod kind;
pub mod state;
pub(crate) mod update;
pub(crate) mod view;
