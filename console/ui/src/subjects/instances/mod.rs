//! The instances of the selected service.

pub mod actions;
pub mod kind;
pub mod state;
pub(crate) mod view;
