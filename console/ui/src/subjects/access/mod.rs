//! Sessions and the objects of access control.

pub mod actions;
pub mod kind;
pub mod state;
pub(crate) mod view;
