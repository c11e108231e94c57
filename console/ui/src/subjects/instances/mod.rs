//! The instances of the selected service.

pub mod actions;
mod detail;
pub mod kind;
pub(crate) mod view;
