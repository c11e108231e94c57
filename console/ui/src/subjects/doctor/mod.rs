//! The doctor's findings.

pub mod kind;
pub(crate) mod update;
pub(crate) mod view;
