//! A backup, compared with the cluster.

pub mod contents;
pub mod kind;
pub mod state;
