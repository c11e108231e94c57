//! The instances of the selected service.

pub mod actions;
mod detail;
pub mod kind;
pub mod state;
pub(crate) mod view;
