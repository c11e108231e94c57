//! The doctor's findings.

pub mod kind;
pub mod state;
pub(crate) mod update;
pub(crate) mod view;
