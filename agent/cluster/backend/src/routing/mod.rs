//! Takes a request to where it can be answered. `execute` has the loop, `route` and `deadlines` its decisions.

pub(crate) mod deadlines;
pub(crate) mod exchange;
pub(crate) mod execute;
pub(crate) mod federation;
pub(crate) mod follower_reads;
pub(crate) mod performing;
pub(crate) mod reading;
pub(crate) mod route;
pub(crate) mod secondary;
mod server_choice;
pub(crate) mod server_pool;
pub(crate) mod server_rotation;
mod writing;
