//! A request as the loop in `execute` sees it. There are three: the `Reading` of a call, the `Writing` of a command, and
//! the `Performing` of an operation.

use std::time::Duration;

use agent_rpc::Calls;
use futures_util::future::BoxFuture;
use shared_time::Moment;
use uuid::Uuid;

use crate::acl::identity::Permissions;
use crate::requests::consul::Server;
use crate::requests::wire::{Request, Response};
use crate::requests::{AnsweredBy, AttemptError, Consistency, Error, Options, RequestKind};
use crate::routing::route::Replica;
use crate::server::LocalServer;

/// One attempt at a request. On success, the exchange has stored its reply.
pub(crate) type Attempting<'a> = BoxFuture<'a, Result<(), AttemptError>>;

/// A request, and the place for its typed reply. A trait object, so that the loop is compiled once.
pub(crate) trait Exchange: Send {
    /// Whether the request is a read or a write, which decides where it goes.
    fn kind(&self) -> RequestKind;

    /// Whether the request may be sent again after it may have been executed.
    fn is_repeatable(&self) -> bool {
        self.kind() != RequestKind::Write
    }

    /// The kind of connection that carries the request.
    fn calls(&self) -> Calls {
        if self.is_repeatable() { Calls::Repeatable } else { Calls::Unrepeatable }
    }

    /// Tells a write that an attempt that failed with `cause` may have applied it.
    fn note_unknown_outcome(&mut self, _cause: &Error) {}

    /// Whether `limits.request_limits` counts the request. Operators and the resolution of tokens are exempt.
    fn is_limited(&self) -> bool;

    /// Whether any token may ask, also one that does not exist.
    fn is_public(&self) -> bool;

    /// Whether a server may take as long as for a write.
    fn is_slow(&self) -> bool {
        self.kind() == RequestKind::Write
    }

    /// Whether the reply may have many rows.
    fn is_scan(&self) -> bool {
        false
    }

    fn answered_by(&self) -> AnsweredBy<'_>;

    /// The ID of the only server that can answer.
    fn server(&self) -> Option<Uuid> {
        None
    }

    /// Selects the state from which a server answers the request, if the request is a stale read.
    fn replica(&self) -> Replica {
        Replica::OnlyOwn
    }

    /// The consistency of a read that needs nothing of the leader but its state, so that a follower may answer it.
    fn consistency_for_follower(&self) -> Option<Consistency> {
        None
    }

    /// Tells the next [`Self::execute_here`] that the leader has confirmed this follower's state.
    fn confirm_state(&mut self) {}

    /// The age of the state that the reply is from.
    fn state_age(&self) -> Duration {
        Duration::ZERO
    }

    /// The wait of a blocking query, which a retry shortens.
    fn wait(&mut self) -> Option<&mut Duration> {
        None
    }

    /// Whether the reply has the very index that a blocking query has seen.
    fn is_unchanged(&self) -> bool {
        false
    }

    /// Frees an unchanged or outdated reply before the next attempt.
    fn discard_reply(&mut self) {}

    /// Executes the request on this server, if the token permits that. `hold_until` is the deadline for finding a
    /// leader.
    fn execute_here<'a>(
        &'a mut self,
        server: &'a LocalServer,
        hold_until: Moment,
        permissions: Permissions<'a>,
    ) -> Attempting<'a>;

    /// Encodes the request for a Quorate server. None: Quorate servers take this request by Consul's RPC too.
    fn request(&self) -> Option<Request>;

    /// Takes the reply from the response to [`Self::request`].
    fn accept(&mut self, response: Response) -> Result<(), Error>;

    fn execute_by_consul_rpc<'a>(&'a mut self, server: &'a Server<'_>, limits: &'a Options) -> Attempting<'a>;
}
