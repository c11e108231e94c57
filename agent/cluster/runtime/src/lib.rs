//! The agent's use of the operating system: tasks, clocks, sockets, host names, files and child processes, each with its
//! limits. Knows nothing of clusters, and has the table of [`conditions`] because every other package sets them.
//!
//! Each of these is reached through one module here, so that its limits are set once.

pub mod arrival;
pub mod atomic_file;
pub mod bulk;
pub mod clock;
pub mod conditions;
pub mod connection_limit;
pub mod exhaustion;
pub mod http2;
pub mod limits;
pub mod output_tail;
pub mod reclaim;
pub mod resolver;
pub mod scope;
pub mod sockets;
pub mod subprocess;
pub mod tasks;
pub mod turns;
pub mod weighted_cache;
pub mod write_watch;
