//! The services of the catalog.

pub mod kind;
pub mod layout;
mod selection;
pub(crate) mod view;
