//! The table of operations: requests that are neither a plain read of the state nor one command.
//!
//! Each file has one family. To add an operation, implement [`Operation`]. If our servers execute it, also give it a
//! variant in `wire` with a row in `backend/dispatch.rs`, and a `Handler` in its own package.

use std::future::Future;
use std::time::Duration;

use agent_store::Store;
use shared_acl::{Authorizer, Denial};
use uuid::Uuid;

use crate::requests::consul::Server;
use crate::requests::expected::Expected;
use crate::requests::wire::{Request, Response};
use crate::requests::{AnsweredBy, AttemptError, Consistency, Error, RequestKind};

pub mod acl;
pub mod ca;
pub mod changes;
pub(crate) mod execution;
pub mod forwarded;
pub(crate) mod prepared_query;
pub(crate) mod raft;
pub(crate) mod read_index;
pub mod session;
pub mod snapshot;
pub mod trash;

/// The result of one attempt.
pub type Attempted<O> = Result<<O as Operation>::Reply, AttemptError>;

/// A request for `Backend::perform`.
pub trait Operation: Send + Sync + Sized + 'static {
    type Reply: Send;

    /// The form of the operation between Quorate agents. None: it travels by Consul's RPC alone.
    const ENCODING: Option<Encoding<Self>> = None;
    /// Anybody may ask, even with a token that does not exist.
    const IS_PUBLIC: bool = false;
    /// Set for a read that a server may take as long to answer as a write.
    const IS_SLOW: bool = false;
    /// Set if the reply may be large.
    const IS_SCAN: bool = false;
    /// Set if the operation reads the state. Even as a stale read, it then goes to the leader while the state of this
    /// server is unusable.
    const NEEDS_STATE: bool = false;
    const ANSWERED_BY: AnsweredBy<'static> = AnsweredBy::ThisDatacenter;

    /// Whether the operation is a read or a write, which decides where it goes and whether it may be repeated.
    fn kind(&self) -> RequestKind;

    /// Checks the token, on the server that executes the operation, whoever has forwarded it. The default denies.
    fn authorize(&self, _store: &Store, _token: &Authorizer) -> Result<(), Denial> {
        Err(Denial::default())
    }

    /// The ID of the only server that can answer.
    fn server(&self) -> Option<Uuid> {
        None
    }

    /// The wait of a blocking query, which a retry shortens.
    fn wait(&mut self) -> Option<&mut Duration> {
        None
    }

    /// The result on a server that has no handler for this operation.
    fn without_handler() -> Attempted<Self> {
        Err(AttemptError::refused("this server does not support the request"))
    }

    /// Has one of HashiCorp's servers, or any server of another datacenter, execute the operation.
    fn ask_consul(&self, server: &Server<'_>) -> impl Future<Output = Attempted<Self>> + Send;
}

/// Converts an operation to its request, and the response to its reply.
pub struct Encoding<O: Operation> {
    pub(crate) request: fn(&O) -> Request,
    pub(crate) reply: fn(Response) -> Result<O::Reply, Error>,
}

const fn sent_as<O: Operation<Reply: Expected<Response>>>(request: fn(&O) -> Request) -> Option<Encoding<O>> {
    Some(Encoding { request, reply: Expected::take })
}

fn read_kind(is_stale: bool) -> RequestKind {
    RequestKind::Read(if is_stale { Consistency::Stale } else { Consistency::Default })
}
