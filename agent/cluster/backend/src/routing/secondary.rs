//! Access control in a secondary datacenter: which requests its servers answer, and which the primary does.

use agent_store::query::AclTokenRow;

use crate::acl::primary::PRIMARY_TAG;
use crate::requests::{AnsweredBy, Error};
use crate::routing::router::Router;

impl Router {
    pub(crate) fn is_secondary(&self) -> bool {
        self.access().primary().is_some()
    }

    pub(crate) fn lacks_tokens(&self) -> bool {
        self.access().primary().zip(self.local()).is_some_and(|(primary, server)| !primary.is_copied(&server.store()))
    }

    pub(crate) fn in_primary(&self) -> Result<Self, Error> {
        let name = self.access().primary().map_or(self.datacenter(), |primary| &primary.name);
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
        let Some(primary) = self.access().primary() else { return Ok(None) };
        let Some(server) = self.local() else { return Ok(None) };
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
}
