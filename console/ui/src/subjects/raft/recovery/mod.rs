//! The steps that restore a lost quorum.

pub mod state;
pub(crate) mod update;
pub(crate) mod view;
