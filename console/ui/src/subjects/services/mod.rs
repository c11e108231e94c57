//! The services of the catalog.

pub(crate) mod catalog;
pub mod kind;
pub mod layout;
pub mod state;
pub(crate) mod view;
