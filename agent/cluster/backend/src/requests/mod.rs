//! Requests as data: calls, writes and operations with their permissions, and their forms on our wire and Consul's.

pub mod calls;
pub(crate) mod consul;
mod credentials;
mod error;
mod failure;
pub mod id;
pub mod operations;
mod options;
pub(crate) mod permission;
mod rate_limit;
mod reply;
pub mod rows;
pub(crate) mod wire;
pub mod writes;

pub(crate) use self::credentials::{Credentials, Execution};
pub use self::error::{ACL_DISABLED, Error, QUERY_NOT_FOUND, Throttled};
pub(crate) use self::error::{ACL_NOT_FOUND, HOPS_MAX, UNRESOLVED, names_unknown_entry};
pub(crate) use self::failure::{classify_consul_error, classify_remote_error, classify_rpc_error};
pub use self::options::{CallLimits, Options};
pub use self::rate_limit::{RateLimit, TokenBucket};
pub use self::reply::{Consistency, ETag, LazyAnswer, ReadOptions, Reply, SharedWatch};
