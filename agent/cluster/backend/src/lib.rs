//! Takes a request to where it can be answered: this server, the leader, any server, or another datacenter.
//!
//! A request is a row of [`calls`], [`writes`] or [`operations`]. The APIs and the background tasks hold a clone of
//! [`Backend`]. The CA, logins, sessions, snapshots and replication are packages of their own, which give the
//! [`server::LocalServer`] the handlers of their operations.
//!
//! Each folder uses only those before it: `requests`, `acl`, `server`, `routing`, `conditions`, `traffic`, `backend`.

pub mod acl;
mod backend;
mod conditions;
mod requests;
mod routing;
pub mod server;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod traffic;

pub use self::acl::primary::{PRIMARY_TAG, Primary};
pub use self::acl::resolver::{ANONYMOUS_SECRET, AccessControl, AccessSettings, READER_TOKENS_MAX};
pub use self::backend::change_observer::{note_change, observe_changes};
pub use self::backend::coordinates::{NodeCoordinates, distances_among};
pub use self::backend::permission_watch::{PermissionWatch, TokenChanges};
pub use self::backend::token_expansion::synthetic_policy;
pub use self::backend::token_offers::TokenOffer;
pub use self::backend::tokens::Requester;
pub use self::backend::{Backend, keyring, views};
pub use self::requests::calls::lazy_answer::LazyAnswer;
pub use self::requests::calls::translation::wan_address;
pub use self::requests::consul::ArchiveStream;
pub use self::requests::expected::Expected;
pub use self::requests::operations::prepared_query::{EXECUTE_REMOTE, ExecutedQuery, QueryExecution};
pub use self::requests::wire::sent_change::SentChange;
pub use self::requests::{
    ACL_DISABLED, AttemptError, CallLimits, Consistency, ETag, Error, JITTER_FRACTION, Options, Peer, PeerSelector,
    QUERY_NOT_FOUND, RaftPeers, RateLimit, ReadOptions, Reply, RequestKind, Reuse, STATE_AGE_MAX, SharedWatch,
    Throttled, TokenBucket, calls, id, operations, rows, writes,
};
pub use self::routing::call_table::Call;
pub use self::routing::deadlines::PROBE_WAIT;
pub use self::routing::route::RETRY_PAUSE;
pub use self::routing::router::Waiter;
pub use self::routing::server_pool::ServerPool;
pub use self::server::request_limits::RequestLimits;
pub use self::server::role::Status;
pub use self::server::watches::{Watch, WatchCounts, Watches};
