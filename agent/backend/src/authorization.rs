//! PURE: the permissions for the requests of operators. Those of reads and writes are in `calls` and `writes`.
//!
//! A server asks before it executes a request, whoever forwarded it. The `match` is exhaustive, so that a new request
//! does not compile until it is decided here.

use agent_store::Store;
use agent_store::command::{AclCommand, Command, LoginCommand, Outcome};
use shared_acl::{Access, Authorizer, Denial, Scope};
use shared_api::login::AuthMethod;

use crate::authority::CaRequest;
use crate::wire::Request;
use crate::writes::{change, session};

/// Whether a request may be executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Allowed,
    Denied(Denial),
    /// The permissions depend on something that does not exist.
    Refused(String),
    /// Nothing is written, and this is the outcome.
    Outcome(Outcome),
}

impl Decision {
    /// For the commands that only the leader proposes, for itself.
    pub(crate) fn internal() -> Self {
        Self::Denied(Denial::default())
    }
}

impl From<Result<(), Denial>> for Decision {
    fn from(decision: Result<(), Denial>) -> Self {
        decision.map_or_else(Self::Denied, |()| Self::Allowed)
    }
}

/// Whether anybody may ask, even with a token that does not exist.
pub(crate) fn is_public(request: &Request) -> bool {
    match request {
        // Consul: anybody may know the addresses of the servers.
        Request::RaftPeers { .. } | Request::Replication => true,
        Request::Login(_) | Request::Ca(CaRequest::Create) => true,
        // Works only while nobody has a token that could permit it.
        Request::Write(_) => is_bootstrap(request),
        _ => false,
    }
}

pub(crate) fn is_bootstrap(request: &Request) -> bool {
    matches!(request, Request::Write(Command::Acl(command)) if matches!(**command, AclCommand::Bootstrap { .. }))
}

/// Whether it is a login for a global token, or sets an auth method that makes them.
pub(crate) fn makes_global_logins(request: &Request, view: &Store) -> bool {
    let is_global = |method: &AuthMethod| method.token_locality == "global";
    match request {
        Request::Login(login) => view.auth_method(&login.auth_method).is_some_and(|method| is_global(&method)),
        Request::Write(Command::Acl(command)) => {
            matches!(&**command, AclCommand::Login(LoginCommand::SetMethod(method)) if is_global(method))
        }
        _ => false,
    }
}

/// Decides about every request but reads.
pub(crate) fn decide(request: &Request, view: &Store, token: &Authorizer) -> Decision {
    match request {
        Request::Write(command) => change(command).authorize(view, token),
        // Public.
        Request::RaftPeers { .. } | Request::Replication | Request::Login(_) | Request::Ca(CaRequest::Create) => {
            Decision::Allowed
        }
        // The leader asks for the service or node, once it has read its name.
        Request::Ca(CaRequest::Sign(_)) => Decision::Allowed,
        Request::Operate(_)
        | Request::RemovePeer(_)
        | Request::Ca(CaRequest::Configure(_) | CaRequest::SignIntermediate(_)) => {
            token.require_scope(Scope::Operator, Access::Write).into()
        }
        Request::Health => token.require_scope(Scope::Operator, Access::Read).into(),
        Request::RenewSession(id) => session::may_change(view, *id, token).into(),
        // The archive has the secrets of all tokens.
        Request::OpenSnapshot { .. } | Request::ReadSnapshot { .. } => {
            token.require_scope(Scope::Acl, Access::Write).into()
        }
        // The server takes the token off and turns a read into its call before it asks.
        Request::Read { .. } | Request::Call { .. } | Request::WithToken { .. } | Request::ExecuteQuery { .. } => {
            Decision::internal()
        }
    }
}
