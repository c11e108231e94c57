//! The members of the gossip pools.

pub mod actions;
pub(crate) mod detail;
pub mod kind;
pub mod member;
pub mod state;
pub(crate) mod update;
pub(crate) mod view;
