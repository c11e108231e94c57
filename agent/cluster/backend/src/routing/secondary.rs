//! Access control in a secondary datacenter: which requests its servers answer, and which the primary does.

use std::fmt::Debug;
use std::sync::Arc;

use agent_store::Store;
use agent_store::command::{ANONYMOUS_TOKEN, AclCommand, Command, LoginCommand, RestoreCommand};
use agent_store::query::AclTokenRow;
use shared_acl::Authorizer;
use uuid::Uuid;

use crate::Backend;
use crate::acl::identity::Identity;
use crate::requests::Error;

/// The WAN gossip tag in which the servers of a secondary datacenter name their primary.
pub const PRIMARY_TAG: &str = "primary";

/// The datacenter that has the policies, the roles and the global tokens.
#[derive(Clone, Debug)]
pub struct Primary {
    pub name: String,
    /// Whether `acl.enable_token_replication` is set.
    pub replicates_tokens: bool,
}

impl Primary {
    /// Whether `view` has a complete copy of the primary's tokens, so that this server can resolve all of them. The
    /// anonymous token shows that, because the first replication copies it last.
    pub(crate) fn is_copied(&self, view: &Store) -> bool {
        self.replicates_tokens && view.acl_token(ANONYMOUS_TOKEN).is_some()
    }
}

/// The datacenter that executes a request made in a secondary.
#[derive(Clone, Copy, Debug)]
pub enum AnsweredBy<'a> {
    ThisDatacenter,
    Primary,
    /// Answered by the primary until the tokens are replicated, and then by this datacenter.
    Tokens,
    /// As [`Self::Tokens`], for the read of the token with this secret.
    Secret(&'a str),
    /// Answered here if the token with this accessor is local, and otherwise by the primary.
    Accessor(Uuid),
    /// As [`Self::Accessor`], for the token with this secret.
    Logout(&'a str),
    /// A request about a local token. It is answered here, and refused until the tokens are replicated.
    LocalToken,
    /// A request about logins. It is answered here, and refused without `acl.enable_token_replication`.
    Logins,
}

/// Returns the command that the leader of a secondary datacenter proposes in place of `command`, if `command` would
/// change the replicated copy of the primary's ACLs.
pub(crate) fn keeping_replicated_acls(command: &Command, view: &Store) -> Option<Command> {
    match command {
        &Command::Restore(RestoreCommand::Commit { id, pieces, checksum, last_index }) => {
            Some(Command::Restore(RestoreCommand::CommitInSecondary { id, pieces, checksum, last_index }))
        }
        Command::Acl(command) => {
            let AclCommand::Login(LoginCommand::DeleteMethod { name }) = &**command else { return None };
            // If the auth method has no global tokens, the plain command is kept, which servers of format 4 can apply
            // too.
            let has_global_tokens = view.login_tokens(name).iter().any(|row| !row.token.fields.is_local);
            has_global_tokens.then(|| LoginCommand::DeleteMethodInSecondary { name: name.clone() }.into())
        }
        _ => None,
    }
}

impl<'a> AnsweredBy<'a> {
    pub(crate) fn of_command(command: &'a Command) -> Self {
        let Command::Acl(command) = command else { return Self::ThisDatacenter };
        match &**command {
            AclCommand::CreateToken(draft) if draft.is_local => AnsweredBy::LocalToken,
            AclCommand::UpdateToken(draft) => AnsweredBy::Accessor(draft.accessor),
            AclCommand::DeleteToken { accessor } => AnsweredBy::Accessor(*accessor),
            AclCommand::CreateToken(_)
            | AclCommand::CreatePolicy(_)
            | AclCommand::UpdatePolicy(_)
            | AclCommand::DeletePolicy { .. }
            | AclCommand::CreateRole(_)
            | AclCommand::UpdateRole(_)
            | AclCommand::DeleteRole { .. } => AnsweredBy::Primary,
            AclCommand::Login(LoginCommand::Logout { secret }) => AnsweredBy::Logout(secret.as_str()),
            AclCommand::Login(_) => AnsweredBy::Logins,
            AclCommand::Bootstrap { .. }
            | AclCommand::ExpireTokens { .. }
            | AclCommand::AddBuiltin(_)
            | AclCommand::Adopt(_)
            | AclCommand::Replicate(_)
            | AclCommand::BeyondEarlierLimits(_) => AnsweredBy::ThisDatacenter,
        }
    }
}

/// The permissions of a request's tokens, as the primary resolved them.
#[derive(Default)]
pub(crate) struct Resolved {
    pub(crate) own: Option<Arc<Authorizer>>,
    /// The permissions of the executed prepared query's token.
    pub(crate) delegated: Option<Arc<Authorizer>>,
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

    /// None unless this is a server of a secondary datacenter with ACLs.
    pub fn primary(&self) -> Option<&Primary> {
        self.access.primary()
    }

    pub fn is_secondary(&self) -> bool {
        self.access.primary().is_some()
    }

    /// Whether this server has to ask its primary what a token may do.
    pub fn lacks_tokens(&self) -> bool {
        self.access
            .primary()
            .zip(self.local.as_ref())
            .is_some_and(|(primary, server)| !primary.is_copied(&server.store()))
    }

    /// Returns a backend whose requests go to the primary datacenter. Refuses a primary that is a secondary itself,
    /// which could send the request back.
    pub fn in_primary(&self) -> Result<Self, Error> {
        let name = self.access.primary().map_or(self.datacenter(), |primary| &primary.name);
        match self.federation().and_then(|federation| federation.common_tag(name, PRIMARY_TAG)) {
            Some(other) => Err(Error::Refused(format!("{name} is not the primary datacenter: it names {other}"))),
            None => Ok(self.clone().in_datacenter(name)),
        }
    }

    /// Returns the name of the primary datacenter if this server is in a secondary and the primary has to answer the
    /// request.
    pub(crate) fn answering_primary(&self, answered_by: AnsweredBy<'_>) -> Result<Option<&str>, Error> {
        if self.is_agent() {
            return Ok(None);
        }
        let Some(primary) = self.primary() else { return Ok(None) };
        let Some(server) = &self.local else { return Ok(None) };
        let view = server.store();
        let is_copied = primary.is_copied(&view);
        // A follower treats an unknown token as local and so asks its leader, which may have just created the token.
        let has = |token: Option<AclTokenRow>| {
            is_copied && token.map_or_else(|| !self.is_leader(), |it| it.token.fields.is_local)
        };
        let is_here = match answered_by {
            AnsweredBy::ThisDatacenter => true,
            AnsweredBy::Primary => false,
            AnsweredBy::Tokens | AnsweredBy::Secret(_) => is_copied,
            AnsweredBy::Accessor(id) => has(view.acl_token(id)),
            AnsweredBy::Logout(secret) => has(view.acl_token_with_secret(&secret.into())),
            AnsweredBy::LocalToken if !is_copied => return Err(Error::Refused("Local tokens are disabled".to_owned())),
            AnsweredBy::Logins if !primary.replicates_tokens => {
                return Err(Error::Refused("Token replication is required for auth methods to function".to_owned()));
            }
            AnsweredBy::LocalToken | AnsweredBy::Logins => true,
        };
        if is_here {
            return Ok(None);
        }
        self.in_primary().map(|_| Some(&*primary.name))
    }

    /// Has the primary datacenter resolve those tokens of the request that this server lacks: the caller's token, and
    /// the token of an executed prepared query.
    pub(crate) async fn resolve_at_primary(&self) -> Result<Resolved, Error> {
        let delegated = match (&self.identity, &self.local) {
            (Identity::Execution { execution, .. }, Some(server)) => server.store().prepared_query(execution.query),
            _ => None,
        };
        let delegated = match delegated.filter(|query| !query.fields.token.is_empty()) {
            Some(query) => self.permissions_at_primary(&query.fields.token).await?,
            None => None,
        };
        Ok(Resolved { own: self.permissions_at_primary(&self.secret()).await?, delegated })
    }

    /// Has the primary resolve a token that this server lacks. None: this server's own state decides.
    pub(crate) async fn permissions_at_primary(&self, secret: &str) -> Result<Option<Arc<Authorizer>>, Error> {
        if self.lacks_tokens() { self.access.resolve_by_servers(self, secret).await.map(Some) } else { Ok(None) }
    }
}
