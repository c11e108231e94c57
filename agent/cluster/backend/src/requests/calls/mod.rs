//! The calls, which read the state. A call is a type with its reply, Consul's method name, the permission that it needs, the topic
//! that wakes it, the filter of its reply, and its form for HashiCorp's servers.
//!
//! Each file has one family. To add a call, in the file of its family:
//!
//! 1. Define a type with its arguments, and implement [`Read`].
//! 2. Implement [`ConsulMethod`], or [`AskConsul`] if it is not one method of Consul's.
//!
//! Then name it in `routing/call_table.rs`. Without any of these, `Backend::call` does not accept it.

pub mod acl;
pub mod ca;
pub mod catalog;
pub mod coordinate;
mod filter_hint;
pub mod health;
pub mod kv;
pub(crate) mod kv_history;
pub(crate) mod lazy_answer;
pub(crate) mod list;
pub mod login;
pub mod operator;
pub mod prepared_query;
pub mod replication;
pub mod session;
pub(crate) mod token_identity;
pub(crate) mod translation;
pub mod trash;
pub mod txn;

use std::fmt::Debug;
use std::future::Future;

use agent_rpc::msgpack::StructWriter;
use agent_store::{Store, TooLarge, Topic};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shared_acl::ReadFilter;
use shared_api::prepared_query::ServiceQuery;
use shared_time::WallTime;

pub use self::filter_hint::FilterHint;
use crate::requests::calls::health::HealthQuery;
use crate::requests::consul::{ReplyError, Server, or_absent};
use crate::requests::permission::{Extent, Permission};
use crate::requests::{AnsweredBy, AttemptError, Error, ReadOptions, Reply};

/// A read of the replicated state. Between our agents, its serde form carries the arguments and the reply.
pub trait Read: Clone + Debug + Serialize + DeserializeOwned + Send + Sync + 'static {
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// The name of the call in Consul's RPC, and between Quorate agents. It begins with `Quorate.` if Consul has no
    /// such method.
    const METHOD: &'static str;

    /// Set if the call visits all rows of its topic, which may be many.
    const IS_SCAN: bool = false;

    fn permission(&self) -> Permission<'_>;

    /// The call as a client can subscribe to it, if its reply is the health of a service.
    fn to_health_query(&self) -> Option<HealthQuery> {
        None
    }

    /// The topic that wakes a blocking query. Every command that changes the reply must touch it.
    fn topic(&self) -> Topic;

    /// Returns the whole reply.
    fn run(&self, store: &Store) -> Self::Reply;

    /// Returns the reply for a token that, by [`Self::permission`], may read only a part of it.
    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error>;

    /// Whether a token may read all of a reply that was read with other permissions. If in doubt, false.
    fn is_readable(&self, _reply: &Self::Reply, token: &ReadFilter<'_>) -> bool {
        self.permission().extent(token.token(), true).is_ok_and(|extent| extent == Extent::Whole)
    }

    /// The estimated work of [`Self::run`] or [`Self::filter`], for `agent_runtime::bulk`.
    fn weight(&self, store: &Store) -> usize {
        if Self::IS_SCAN { store.weight_of_topic(&self.topic()) } else { 0 }
    }

    /// The index of the reply. It is at least 1, and grows whenever the reply changes.
    fn index(&self, store: &Store) -> u64 {
        store.index_of(&self.topic())
    }

    /// Whether a blocking query that has seen `index` returns.
    fn has_changed(&self, store: &Store, index: u64) -> bool {
        self.index(store) > index
    }

    /// Whether the entry that the call reads does not exist. A blocking query then waits until the entry exists,
    /// whatever else changes in its topic. Needed only where entries share a topic.
    fn is_absent(&self, _store: &Store) -> bool {
        false
    }

    /// Refuses a call whose reply would be too large.
    fn check_size(&self, _store: &Store) -> Result<(), TooLarge> {
        Ok(())
    }

    /// Removes the rows that have expired. The leader deletes them a little later.
    fn drop_expired(&self, _reply: &mut Self::Reply, _now: WallTime) {}

    /// The datacenter that answers the call when a secondary datacenter is asked.
    fn answered_by(&self) -> AnsweredBy<'_> {
        AnsweredBy::ThisDatacenter
    }

    /// Replaces the addresses of nodes and services by their WAN addresses.
    fn translate(_reply: &mut Self::Reply) {}

    /// Keeps the rows that a prepared query selects. Required with [`Permission::Instances`].
    fn select(_reply: &mut Self::Reply, _query: &ServiceQuery) {}
}

/// A read that is one method of Consul's RPC. `agent-consul-rpc` serves it to HashiCorp's clients.
pub trait ConsulMethod: Read {
    /// Adds the arguments for one of HashiCorp's servers to those that all reads have.
    fn arguments(&self, out: StructWriter) -> StructWriter;

    /// Decodes the reply of one of HashiCorp's servers in `datacenter`.
    fn decode(&self, body: &[u8], datacenter: &str) -> Result<Reply<Self::Reply>, ReplyError>;

    /// The reply that an error text stands for. Consul answers some reads of what does not exist with an error.
    fn reply_for_error(_text: &str) -> Option<Self::Reply> {
        None
    }
}

/// The way to have a read answered by HashiCorp's servers. A [`ConsulMethod`] has one; any other read composes its own.
pub trait AskConsul: Read {
    fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> impl Future<Output = Attempt<Self>> + Send;
}

impl<M: ConsulMethod> AskConsul for M {
    fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> impl Future<Output = Attempt<Self>> + Send {
        server.read(self, options)
    }
}

impl Server<'_> {
    async fn read<M: ConsulMethod>(&self, call: &M, options: ReadOptions) -> Result<Reply<M::Reply>, AttemptError> {
        let mut arguments = call.arguments(self.caller.read_arguments(options));
        if self.is_for_cache {
            arguments = arguments.field("QuorateCache", &true);
        }
        let reply = self.ask(M::METHOD, arguments, |body| call.decode(body, self.caller.datacenter)).await;
        or_absent(reply, M::reply_for_error)
    }
}

type Attempt<R> = Result<Reply<<R as Read>::Reply>, AttemptError>;

/// The rows that `keep` accepts.
fn retained<T>(mut rows: Vec<T>, keep: impl FnMut(&T) -> bool) -> Vec<T> {
    rows.retain(keep);
    rows
}
