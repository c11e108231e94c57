//! The history of keys that the servers keep.

pub mod kind;
