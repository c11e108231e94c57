//! Access control in a secondary datacenter: which requests its servers answer, and which the primary does.

use std::sync::Arc;
use std::time::Duration;

use agent_store::Store;
use agent_store::command::{ANONYMOUS_TOKEN, AclCommand, Command};
use futures_util::FutureExt;
use shared_acl::Authorizer;
use tokio::time::timeout;
use uuid::Uuid;

use crate::access_control::or_anonymous;
use crate::exchange::Exchange;
use crate::identity::Identity;
use crate::wire::Request;
use crate::{Backend, Error};

/// How long a datacenter with a copy of the tokens waits for the primary to tell of one that is not copied yet.
const NEWER_TIME_MAX: Duration = Duration::from_secs(1);

/// The datacenter that has the policies, the roles and the global tokens.
#[derive(Clone, Debug)]
pub struct Primary {
    pub name: String,
    /// `acl.enable_token_replication`
    pub replicates_tokens: bool,
}

impl Primary {
    /// Whether this state has the tokens. Only the replication brings the anonymous one into a secondary.
    pub(crate) fn is_copied(&self, view: &Store) -> bool {
        self.replicates_tokens && view.acl_token(ANONYMOUS_TOKEN).is_some()
    }

    /// Whether this state decides what the token may do.
    pub(crate) fn is_held(&self, view: &Store, secret: &str) -> bool {
        self.replicates_tokens && view.acl_token_with_secret(&or_anonymous(secret).into()).is_some()
    }
}

/// Who executes a request that is made in a secondary datacenter.
#[derive(Clone, Copy, Debug)]
pub enum Home<'a> {
    Here,
    Primary,
    /// Here once the tokens are copied, and the primary before.
    Tokens,
    /// Whoever has the token with this secret.
    Secret(&'a str),
    /// Here if the token with this accessor is local.
    Accessor(Uuid),
    /// Here, once the tokens are copied.
    LocalToken,
    /// Here, if tokens are replicated.
    Logins,
}

impl Request {
    pub(crate) fn home(&self) -> Home<'static> {
        let command = match self {
            Self::Write(Command::Acl(command)) => &**command,
            Self::Login(_) => return Home::Logins,
            _ => return Home::Here,
        };
        match command {
            AclCommand::CreateToken(draft) if draft.is_local => Home::LocalToken,
            AclCommand::UpdateToken(draft) => Home::Accessor(draft.accessor),
            AclCommand::DeleteToken { accessor } => Home::Accessor(*accessor),
            AclCommand::CreateToken(_)
            | AclCommand::CreatePolicy(_)
            | AclCommand::UpdatePolicy(_)
            | AclCommand::DeletePolicy { .. }
            | AclCommand::CreateRole(_)
            | AclCommand::UpdateRole(_)
            | AclCommand::DeleteRole { .. } => Home::Primary,
            AclCommand::Login(_) => Home::Logins,
            AclCommand::Bootstrap { .. }
            | AclCommand::ExpireTokens { .. }
            | AclCommand::AddBuiltin(_)
            | AclCommand::Adopt(_)
            | AclCommand::Replicate(_) => Home::Here,
        }
    }
}

/// What the primary said of the tokens of a request that this state does not have.
#[derive(Default)]
pub(crate) struct Resolved {
    pub(crate) own: Option<Arc<Authorizer>>,
    /// Of the prepared query that is executed.
    pub(crate) lent: Option<Arc<Authorizer>>,
}

impl Backend {
    /// Makes this server one of a secondary datacenter, if access control is on.
    #[must_use]
    pub fn with_primary(self, primary: Primary) -> Self {
        if self.has_access_control() {
            self.access.follow(primary);
        }
        self
    }

    pub fn is_secondary(&self) -> bool {
        self.access.primary().is_some()
    }

    /// The backend for the primary, if this server has to ask it for the token with this secret.
    pub fn holder_of(&self, secret: &str) -> Option<Self> {
        let (primary, server) = (self.access.primary()?, self.local.as_ref()?);
        (!primary.is_held(&server.store(), secret)).then(|| self.clone().in_datacenter(&primary.name))
    }

    /// The primary's answer. None: the request is executed in this datacenter.
    pub(crate) async fn execute_at_primary<E: Exchange>(&self, exchange: &mut E) -> Result<Option<E::Output>, Error> {
        let (Some(primary), Some(server)) = (self.access.primary(), &self.local) else { return Ok(None) };
        let view = server.store();
        let (is_copied, mut is_optional) = (primary.is_copied(&view), false);
        let is_here = match exchange.home() {
            Home::Here => true,
            Home::Primary => false,
            Home::Tokens => is_copied,
            Home::Secret(secret) => {
                is_optional = is_copied;
                primary.is_held(&view, secret)
            }
            Home::Accessor(id) => {
                // A follower may lag behind the leader that has just created it.
                let is_local = view.acl_token(id).map(|row| row.token.fields.is_local);
                is_copied && is_local.unwrap_or_else(|| !self.is_leader())
            }
            Home::LocalToken if !is_copied => return Err(Error::Refused("Local tokens are disabled".to_owned())),
            Home::Logins if !primary.replicates_tokens => {
                return Err(Error::Refused("Token replication is required for auth methods to function".to_owned()));
            }
            Home::LocalToken | Home::Logins => true,
        };
        drop(view);
        if is_here {
            return Ok(None);
        }
        let asking = self.execute_far(&primary.name, exchange);
        match is_optional {
            true => Ok(timeout(NEWER_TIME_MAX, asking).await.ok().and_then(Result::ok)),
            false => asking.await.map(Some),
        }
    }

    /// Asks the primary for the tokens of a request that this server does not have.
    pub(crate) async fn resolve_at_primary(&self) -> Result<Resolved, Error> {
        let lent = match (&self.identity, &self.local) {
            (Identity::Execution { execution, .. }, Some(server)) => server.store().prepared_query(execution.query),
            _ => None,
        };
        let lent = match lent.filter(|query| !query.fields.token.is_empty()) {
            Some(query) => self.permissions_at_primary(&query.fields.token).await?,
            None => None,
        };
        Ok(Resolved { own: self.permissions_at_primary(&self.secret()).await?, lent })
    }

    /// None: this server's state decides.
    pub(crate) async fn permissions_at_primary(&self, secret: &str) -> Result<Option<Arc<Authorizer>>, Error> {
        let (Some(primary), Some(server)) = (self.access.primary(), &self.local) else { return Ok(None) };
        if primary.is_held(&server.store(), secret) {
            return Ok(None);
        }
        let is_copied = primary.is_copied(&server.store());
        match self.access.resolve_by_servers(self, secret, is_copied).boxed().await {
            Err(_) if is_copied => Err(Error::AclNotFound),
            resolved => resolved.map(Some),
        }
    }
}
