//! A backup, compared with the cluster.

pub mod kind;
