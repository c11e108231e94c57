//! The token of a backend: whom it acts for, and what that caller may do.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use agent_store::command::{PreparedQueryFields, Secret};
use shared_acl::{Access, Authorizer, DefaultPolicy, Denial, Resource};
use tokio::sync::watch;

use crate::acl::agent_tokens::AgentTokens;
use crate::acl::identity::Identity;
use crate::acl::resolver::AccessSettings;
use crate::backend::Backend;
use crate::requests::{Error, Execution};

/// How long [`Backend::lookup_denial`] waits for the token to be resolved.
const DENIAL_TIME_MAX: Duration = Duration::from_millis(200);

/// The token of a backend, kept without an allocation until its request is counted.
pub struct Requester(Identity);

impl Backend {
    fn with_identity(&self, identity: Identity) -> Self {
        self.with_router(self.router.with_identity(identity))
    }

    pub fn requester(&self) -> Requester {
        Requester(self.router.identity.clone())
    }

    pub fn with_requester(&self, requester: &Requester) -> Self {
        self.with_identity(requester.0.clone())
    }

    /// Returns the secret of the token in effect, which may be one of the agent's own. Empty: the anonymous token.
    pub fn secret(&self) -> Arc<str> {
        self.router.secret()
    }

    /// Returns the permissions of the token on this agent. A client asks the servers, unless it has the token in its
    /// cache.
    pub async fn authorizer(&self) -> Result<Arc<Authorizer>, Error> {
        self.router.authorizer().await
    }

    /// Like [`Self::authorizer`], but does not wait for the end of an outage.
    pub async fn authorizer_without_hold(&self) -> Result<Arc<Authorizer>, Error> {
        self.router.without_held_lookups().authorizer().await
    }

    /// Returns a backend with the permissions of a token. An empty secret stands for a client without a token.
    pub fn with_token(&self, secret: &str) -> Self {
        let identity = if secret.is_empty() { Identity::NoToken } else { Identity::Token(secret.into()) };
        self.with_identity(identity)
    }

    /// Returns a backend with the permissions of DNS queries.
    pub fn for_dns(&self) -> Self {
        self.with_identity(Identity::Dns)
    }

    /// Returns a backend with the permissions of a token that another agent has sent. An empty secret stands for the
    /// anonymous token.
    pub fn with_sent_token(&self, secret: &str) -> Self {
        self.with_identity(Identity::sent(secret, None))
    }

    /// Returns a backend that may read the service of a prepared query. `name` is the name under which this backend's
    /// token executes the query.
    pub fn executing(&self, query: &PreparedQueryFields, name: &str) -> Self {
        let execution = (!query.token.is_empty()).then(|| Execution { query: query.id, name: name.into() });
        self.with_identity(Identity::sent(&self.secret(), execution))
    }

    /// Returns a backend that acts as the agent itself.
    pub fn as_agent(&self) -> Self {
        self.with_identity(Identity::Agent)
    }

    /// Returns a backend with the permissions of the agent's own token, for work that others have asked for.
    pub fn with_agent_token(&self) -> Self {
        self.with_identity(Identity::AgentToken)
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
            Ok(_) => self.access().accessor(&self.secret()),
            Err(_) => String::new(),
        }
    }

    /// On a client, registers this backend's token, so that the client asks the servers for the events of the sessions
    /// and locks that the token may read.
    pub fn follow_events(&self) {
        if self.local_server().is_none() && self.has_access_control() {
            self.access().add_reader_token(&self.secret());
        }
    }

    /// The tokens that [`Self::follow_events`] has registered most recently.
    pub fn reader_tokens(&self) -> watch::Receiver<VecDeque<Secret>> {
        self.access().reader_tokens()
    }

    /// The tokens that this agent uses itself.
    pub fn agent_tokens(&self) -> &AgentTokens {
        self.access().tokens()
    }

    /// Whether access control is on and refuses what no rule names.
    pub fn denies_by_default(&self) -> bool {
        self.access().settings().is_some_and(|settings| settings.default_policy == DefaultPolicy::Deny)
    }

    /// The settings of access control. None without ACLs.
    pub fn acl_settings(&self) -> Option<&AccessSettings> {
        self.access().settings()
    }

    /// Whether `authorizer` allows everything regardless of any token. That is so for the agent itself, without ACLs,
    /// or by `acl.down_policy = "allow"`.
    pub fn is_unrestricted(&self, authorizer: &Arc<Authorizer>) -> bool {
        Arc::ptr_eq(authorizer, &self.access().unrestricted())
    }

    /// Whether access control is on.
    pub fn has_access_control(&self) -> bool {
        self.access().settings().is_some()
    }
}
