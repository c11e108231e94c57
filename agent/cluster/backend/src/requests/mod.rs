//! Requests as data: calls, writes and operations with their permissions, and their forms on our wire and Consul's.
//! They know neither this agent's server nor a route.
//!
//! The files here are common to all requests. Each of the folders `consul`, `calls`, `writes`, `wire` and `operations`
//! uses only these files, and the folders before it.

pub mod calls;
pub(crate) mod consul;
mod credentials;
mod error;
pub(crate) mod expected;
mod failure;
pub mod id;
mod kind;
pub mod operations;
mod options;
mod peers;
pub(crate) mod permission;
mod rate_limit;
mod reply;
mod reuse;
pub mod rows;
pub(crate) mod wire;
pub mod writes;

pub(crate) use self::credentials::{Credentials, Execution};
pub use self::error::{ACL_DISABLED, Error, QUERY_NOT_FOUND, Throttled};
pub(crate) use self::error::{
    ACL_NOT_FOUND, EARLIER_VERSION, HOPS_MAX, NOT_SUPPORTED, UNRESOLVED, names_unknown_entry,
};
pub use self::failure::AttemptError;
pub(crate) use self::failure::{classify_consul_error, classify_remote_error, classify_rpc_error};
pub(crate) use self::kind::AnsweredBy;
pub use self::kind::RequestKind;
pub use self::options::{CallLimits, JITTER_FRACTION, Options};
pub(crate) use self::options::{NETWORK_TIME_MAX, WRITE_TIME_MAX};
pub use self::peers::{Peer, PeerSelector, RaftPeers};
pub use self::rate_limit::{RateLimit, TokenBucket};
pub(crate) use self::reply::is_in_touch;
pub use self::reply::{Consistency, ETag, ReadOptions, Reply, STATE_AGE_MAX};
pub use self::reuse::{Reuse, SharedWatch};
