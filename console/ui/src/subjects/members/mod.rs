//! The members of the gossip pools.

pub mod actions;
pub mod kind;
pub mod member;
pub mod state;
pub(crate) mod update;
pub(crate) mod view;
