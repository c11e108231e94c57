//! The cluster as two agents see it.

pub mod kind;
pub(crate) mod view;
