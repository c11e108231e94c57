//! Takes a request to where it can be answered. `execute` has the loop, `route` and `deadlines` its decisions.

pub(crate) mod deadlines;
pub(crate) mod exchange;
pub(crate) mod execute;
pub(crate) mod failure;
pub(crate) mod federation;
pub(crate) mod follower_reads;
pub(crate) mod rate_limit;
pub(crate) mod route;
pub(crate) mod secondary;
mod server_choice;
pub(crate) mod server_pool;
mod server_probe;
pub(crate) mod server_rotation;
pub(crate) mod translation;
