//! Elections, with their causes and votes.

pub mod kind;
pub mod post_mortem;
