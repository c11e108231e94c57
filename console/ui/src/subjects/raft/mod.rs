//! The servers: who leads, and how far each has replicated.

pub mod actions;
pub mod kind;
pub mod recovery;
mod timeline;
pub(crate) mod view;
