//! The services of the catalog.

pub mod kind;
pub mod layout;
pub(crate) mod view;
