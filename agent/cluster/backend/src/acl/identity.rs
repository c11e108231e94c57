//! The identity behind the requests of a [`Backend`]: the agent itself, or a client with a token.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use agent_store::Store;
use agent_store::command::{PreparedQueryFields, Secret};
use futures_util::future::BoxFuture;
use shared_acl::{Access, Authorizer, DefaultPolicy, Denial, Resource};
use shared_api::prepared_query::ServiceQuery;
use tokio::sync::watch;

use crate::Backend;
use crate::acl::agent_tokens::AgentTokens;
use crate::acl::resolver::{AccessControl, AccessSettings};
use crate::requests::permission::{Extent, Permission};
use crate::requests::{ACL_DISABLED, Credentials, Error, Execution, ReadOptions};
use crate::routing::secondary::Resolved;
use crate::server::LocalServer;

/// How long [`Backend::lookup_denial`] waits for the token to be resolved.
const DENIAL_TIME_MAX: Duration = Duration::from_millis(200);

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
    /// The permissions of a caller who may do everything.
    pub(crate) const ALL: Self = Self(None, None);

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
        // Earlier versions do not send the name under which the template was executed. For most templates, one of two
        // guesses derived from the service's name is that name.
        let rest = fields.variable_part(service).unwrap_or(service);
        let names = [name.to_string(), format!("{}{rest}", fields.name), rest.to_owned()];
        let is_its = |name: &String| view.resolve_prepared_query(name).is_some_and(|found| found.fields.id == *id);
        let mut rendered =
            names.into_iter().filter(is_its).filter_map(|name| agent_query_rules::render(fields, &name).ok());
        rendered.find(|rendered| rendered.service.service == service)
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

impl Backend {
    pub(crate) fn permissions(&self) -> Permissions<'_> {
        match self.identity {
            _ if self.access.settings().is_none() => Permissions::ALL,
            Identity::Agent => Permissions::ALL,
            Identity::AgentToken
            | Identity::NoToken
            | Identity::Dns
            | Identity::Token(_)
            | Identity::Execution { .. } => Permissions(Some((&self.identity, &self.access)), None),
        }
    }

    pub(crate) fn credentials(&self) -> Credentials {
        let is_required = self.access.settings().is_some();
        let execution = match &self.identity {
            Identity::Execution { execution, .. } => Some(execution.clone()),
            _ => None,
        };
        Credentials {
            secret: self.identity.secret(&self.access),
            execution,
            is_required,
            is_of_console: self.serves_console,
            is_of_cache: self.waiter == crate::server::watches::Waiter::Cache,
        }
    }

    /// Returns a backend with the permissions of a token. An empty secret stands for a client without a token.
    pub fn with_token(&self, secret: &str) -> Self {
        let identity = if secret.is_empty() { Identity::NoToken } else { Identity::Token(secret.into()) };
        Self { identity, ..self.clone() }
    }

    /// Returns a backend with the permissions of DNS queries.
    pub fn for_dns(&self) -> Self {
        Self { identity: Identity::Dns, ..self.clone() }
    }

    /// Returns a backend with the permissions of a token that another agent has sent. An empty secret stands for the
    /// anonymous token.
    pub fn with_sent_token(&self, secret: &str) -> Self {
        Self { identity: Identity::sent(secret, None), ..self.clone() }
    }

    /// Returns the secret of the token in effect, which may be one of the agent's own. Empty: the anonymous token.
    pub fn secret(&self) -> Arc<str> {
        self.identity.secret(&self.access)
    }

    /// Returns a backend that may read the service of a prepared query. `name` is the name under which this backend's
    /// token executes the query.
    pub fn executing(&self, query: &PreparedQueryFields, name: &str) -> Self {
        let execution = (!query.token.is_empty()).then(|| Execution { query: query.id, name: name.into() });
        Self { identity: Identity::sent(&self.secret(), execution), ..self.clone() }
    }

    /// Whether this is the agent's own work.
    pub(crate) fn is_agent(&self) -> bool {
        matches!(self.identity, Identity::Agent)
    }

    /// Returns a backend that acts as the agent itself.
    pub fn as_agent(&self) -> Self {
        Self { identity: Identity::Agent, ..self.clone() }
    }

    /// Returns a backend with the permissions of the agent's own token, for work that others have asked for.
    pub fn with_agent_token(&self) -> Self {
        Self { identity: Identity::AgentToken, ..self.clone() }
    }

    /// Returns the permissions of the token on this agent. A client asks the servers, unless it has the token in its
    /// cache.
    pub async fn authorizer(&self) -> Result<Arc<Authorizer>, Error> {
        self.check_path()?;
        if self.access.settings().is_none() || self.is_agent() {
            return Ok(self.access.unrestricted());
        }
        if self.is_remote() {
            return self.resolve_remotely().await;
        }
        let secret = self.identity.secret(&self.access);
        if let Some(of_agent) = self.access.of_agent(&secret) {
            return Ok(of_agent);
        }
        match &self.local {
            Some(server)
                if (self.is_secondary() || !server.resolves_tokens())
                    && let Some(token) = self.permissions_elsewhere(server).await? =>
            {
                Ok(token)
            }
            Some(server) => {
                let authorizer = self.access.resolve(&server.store(), &secret)?;
                Ok(authorizer.unwrap_or_else(|| self.access.unrestricted()))
            }
            None => self.access.resolve_by_servers(self, &secret).await,
        }
    }

    /// Has the primary datacenter or the leader resolve the token. Returns None if this server's own state decides what
    /// the token may do.
    pub(crate) fn permissions_elsewhere<'a>(
        &'a self,
        server: &'a LocalServer,
    ) -> BoxFuture<'a, Result<Option<Arc<Authorizer>>, Error>> {
        Box::pin(async move {
            if self.is_agent() {
                return Ok(None);
            }
            let Some(settings) = self.access.settings() else { return Ok(None) };
            let secret = self.secret();
            if self.lacks_tokens() || server.resolves_tokens() {
                return self.permissions_at_primary(&secret).await;
            }
            self.access.resolve_by_leader(self, *settings, &secret).await.map(Some)
        })
    }

    /// Resolves the permissions of the token in the datacenter that has the data.
    fn resolve_remotely(&self) -> BoxFuture<'_, Result<Arc<Authorizer>, Error>> {
        Box::pin(async move {
            let call = self.access.call(&self.forwarded_token(), self.datacenter());
            match self.call(call, ReadOptions::STALE).await {
                Ok(reply) => Ok(self.access.compile(&*reply.answer.ok_or(Error::UNKNOWN_TOKEN)?)),
                Err(error) if error.to_string().ends_with(ACL_DISABLED) => Ok(self.access.unrestricted()),
                Err(error) => Err(error),
            }
        })
    }

    /// Returns the denial that explains why the token gets no instance of a service: it may not read the service, or
    /// may not read any node. The agent works this out itself, because the servers do not tell an anonymous caller that
    /// they have filtered an answer.
    pub async fn lookup_denial(&self, service: &str) -> Option<Denial> {
        if self.is_remote() {
            return None;
        }
        // The wait is limited because it delays the caller's answer, which may have come from a cache while no server
        // is reachable.
        let token = tokio::time::timeout(DENIAL_TIME_MAX, self.authorizer()).await.ok()?.ok()?;
        let reads_a_node = || token.as_prefixes(Resource::Node).values().any(|access| *access >= Access::Read);
        match token.require(Resource::Service, service, Access::Read) {
            Err(denial) => Some(denial),
            Ok(()) if token.reads_all(Resource::Node) || reads_a_node() => None,
            Ok(()) => token.require(Resource::Node, "", Access::Read).err(),
        }
    }

    /// The accessor ID of the token, for the log. Empty if the token cannot be resolved.
    pub async fn accessor(&self) -> String {
        match self.authorizer().await {
            Ok(_) => self.access.accessor(&self.secret()),
            Err(_) => String::new(),
        }
    }

    /// On a client, registers this backend's token, so that the client asks the servers for the events of the sessions
    /// and locks that the token may read.
    pub fn follow_events(&self) {
        if self.local.is_none() && self.has_access_control() {
            self.access.add_reader_token(&self.secret());
        }
    }

    /// The tokens that [`Self::follow_events`] has registered most recently.
    pub fn reader_tokens(&self) -> watch::Receiver<VecDeque<Secret>> {
        self.access.reader_tokens()
    }

    /// The tokens that this agent uses itself.
    pub fn agent_tokens(&self) -> &AgentTokens {
        self.access.tokens()
    }

    /// Whether access control is on and refuses what no rule names.
    pub fn denies_by_default(&self) -> bool {
        self.access.settings().is_some_and(|settings| settings.default_policy == DefaultPolicy::Deny)
    }

    /// The settings of access control. None without ACLs.
    pub fn acl_settings(&self) -> Option<&AccessSettings> {
        self.access.settings()
    }

    /// Whether `authorizer` allows everything regardless of any token. That is so for the agent itself, without ACLs,
    /// or by `acl.down_policy = "allow"`.
    pub fn is_unrestricted(&self, authorizer: &Arc<Authorizer>) -> bool {
        Arc::ptr_eq(authorizer, &self.access.unrestricted())
    }

    /// Whether access control is on.
    pub fn has_access_control(&self) -> bool {
        self.access.settings().is_some()
    }
}
