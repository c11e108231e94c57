//! The members of the gossip pools.

pub mod actions;
pub(crate) mod detail;
pub mod kind;
pub(crate) mod view;
