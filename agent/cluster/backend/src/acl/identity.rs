//! The identity behind a request: the agent itself, or a client with a token.

use std::sync::Arc;

use agent_store::Store;
use agent_store::command::PreparedQueryFields;
use shared_acl::Authorizer;
use shared_api::prepared_query::ServiceQuery;

use crate::acl::resolver::AccessControl;
use crate::requests::permission::{Extent, Permission};
use crate::requests::{Error, Execution};

#[derive(Clone)]
pub(crate) enum Identity {
    /// The agent itself. On this server it may do everything; other servers apply the permissions of the agent's token.
    Agent,
    /// The agent itself, with no more permissions than its token has.
    AgentToken,
    /// A caller without a token. The agent's `default` token applies, or the anonymous token if that is not set.
    NoToken,
    /// A DNS client. The agent's `dns` token applies if it is set, and otherwise the token for callers without a token.
    Dns,
    /// The secret of a token. Empty: the anonymous one.
    Token(Arc<str>),
    /// A caller's token that executes a prepared query. The query's own token applies to the read of the query's
    /// service.
    Execution { execution: Execution, token: Arc<str> },
}

impl Identity {
    /// The identity behind a request of another agent.
    pub(crate) fn sent(token: &str, execution: Option<Execution>) -> Self {
        match execution {
            Some(execution) => Self::Execution { execution, token: token.into() },
            None => Self::Token(token.into()),
        }
    }

    /// The secret of the token that is sent to other servers. Empty for the anonymous token.
    pub(crate) fn secret(&self, access: &AccessControl) -> Arc<str> {
        let tokens = || access.tokens().current();
        match self {
            Self::Agent | Self::AgentToken => tokens().for_agent().into(),
            Self::NoToken => tokens().default.as_str().into(),
            Self::Dns => tokens().for_dns().into(),
            Self::Token(secret) | Self::Execution { token: secret, .. } => Arc::clone(secret),
        }
    }
}

/// An identity together with the access control that decides its permissions on this server.
#[derive(Clone, Copy)]
pub(crate) struct Permissions<'a>(Option<(&'a Identity, &'a AccessControl)>, Option<&'a Resolved>);

/// The permissions of a request's tokens, as the primary datacenter or the leader has resolved them.
#[derive(Default)]
pub(crate) struct Resolved {
    pub(crate) own: Option<Arc<Authorizer>>,
    /// The permissions of the executed prepared query's token.
    pub(crate) delegated: Option<Arc<Authorizer>>,
}

/// How much of a reply a caller gets.
pub(crate) enum Grant {
    Whole,
    /// The caller gets the rows that `token` may read. If that is the token of a prepared query, the caller gets only
    /// the instances that match the query's `selection`.
    Part {
        token: Arc<Authorizer>,
        selection: Option<Box<ServiceQuery>>,
    },
}

impl<'a> Permissions<'a> {
    /// Without ACLs, and for the agent itself, these permit everything.
    pub(crate) fn of(identity: &'a Identity, access: &'a AccessControl) -> Self {
        let is_checked = access.settings().is_some() && !matches!(identity, Identity::Agent);
        Self(is_checked.then_some((identity, access)), None)
    }

    pub(crate) fn with(self, resolved: &'a Resolved) -> Self {
        Self(self.0, Some(resolved))
    }

    /// Resolves the token against this state. None: everything is allowed.
    pub(crate) fn authorizer(self, view: &Store) -> Result<Option<Arc<Authorizer>>, Error> {
        let Some((identity, access)) = self.0 else { return Ok(None) };
        let resolved = self.1.and_then(|it| it.own.clone());
        resolved.map_or_else(|| access.resolve(view, &identity.secret(access)), |token| Ok(Some(token)))
    }

    /// Decides how much of a read's reply the token gets, or refuses the read.
    pub(crate) fn grant(self, view: &Store, permission: Permission<'_>) -> Result<Grant, Error> {
        let (Some((_, access)), false) = (self.0, permission == Permission::Public) else { return Ok(Grant::Whole) };
        if let Permission::Instances(service) = permission
            && let Some(delegating) = self.delegating_query(view, service)
            && let Some(token) = self
                .1
                .and_then(|it| it.delegated.clone())
                .map_or_else(|| access.resolve(view, &delegating.token), |it| Ok(Some(it)))?
        {
            return Ok(Grant::Part { token, selection: Some(Box::new(delegating.service)) });
        }
        let Some(token) = self.authorizer(view)? else { return Ok(Grant::Whole) };
        match permission.extent(&token, self.needs_list())? {
            Extent::Whole => Ok(Grant::Whole),
            Extent::Part => Ok(Grant::Part { token, selection: None }),
        }
    }

    /// Returns the prepared query that is being executed, with its template rendered, if it has a token of its own and
    /// selects `service`. That token then applies to the read.
    fn delegating_query(self, view: &Store, service: &str) -> Option<PreparedQueryFields> {
        let (Identity::Execution { execution: Execution { query: id, name }, .. }, _) = self.0? else { return None };
        let query = view.prepared_query(*id).filter(|query| !query.fields.token.is_empty())?;
        let fields = &query.fields;
        if !fields.is_template() {
            return (fields.service.service == service).then(|| fields.clone());
        }
        view.resolve_prepared_query(name).filter(|found| found.fields.id == *id)?;
        agent_query_rules::render(fields, name).ok().filter(|rendered| rendered.service.service == service)
    }

    /// Whether `acl.enable_key_list_policy` is set, so that reading the keys under a prefix needs `list` access.
    pub(crate) fn needs_list(self) -> bool {
        self.0.and_then(|(_, access)| access.settings()).is_some_and(|settings| settings.needs_list)
    }

    /// Whether this server is in a secondary datacenter, whose ACLs are bootstrapped in the primary.
    pub(crate) fn is_secondary(self) -> bool {
        self.0.is_some_and(|(_, access)| access.primary().is_some())
    }
}
