//! Takes a request to where it can be answered, and decides what follows a failure. `execute` has the loop,
//! `attempt` one pass of it, and `route` and `deadlines` their decisions.

mod attempt;
mod blocking_limit;
pub(crate) mod call_table;
pub(crate) mod consul_transport;
pub(crate) mod deadlines;
pub(crate) mod exchange;
mod execute;
pub(crate) mod federation;
mod follower_reads;
mod outage;
mod performing;
pub(crate) mod reading;
mod replicated_index;
pub(crate) mod route;
pub(crate) mod router;
mod secondary;
mod server_choice;
pub(crate) mod server_pool;
pub(crate) mod server_rotation;
mod silent_server;
mod tokens;
mod unpooled;
mod write_ids;
mod writing;
