//! The reader of a page, that is its user: the ACL token that the browser keeps or a proxy adds, and what that token
//! may see.
//!
//! Servers filter their answers by the token. What this agent itself observes, such as members and events, is filtered
//! here by the same rules.

use std::sync::Arc;

use agent_backend::Backend;
use agent_http::{header_token, readable_event};
use axum::http::HeaderMap;
use shared_acl::{Access, Authorizer, Resource, Scope};
use shared_events::Event;
use shared_i18n::t;

use super::Web;
use super::cookie::Seal;
use super::failure::{Failure, Hidden};
use super::live::Version;

pub(super) struct Reader {
    pub(super) web: Arc<Web>,
    /// The backend with the permissions of the user's token.
    pub(super) backend: Backend,
    /// The token's secret; empty if the request has no token.
    secret: String,
    /// Whether the token comes from the sign-in cookie, which takes precedence over a header.
    pub(super) has_cookie: bool,
    /// The token's permissions, or why the servers have not given them.
    token: Result<Arc<Authorizer>, agent_backend::Error>,
    /// The number of the pages' version before anything was read.
    version: i64,
}

impl Reader {
    /// Finds out what the token of the request may do.
    pub(super) async fn of(web: &Arc<Web>, seal: &Seal, headers: &HeaderMap) -> Self {
        let cookie = seal.token(headers);
        let has_cookie = cookie.is_some();
        let secret = cookie.or_else(|| header_token(headers).map(str::to_owned)).unwrap_or_default();
        Self::resolve(Arc::clone(web), secret, has_cookie).await
    }

    /// Returns this reader as of now.
    pub(super) async fn renew(self) -> Self {
        Self::resolve(self.web, self.secret, self.has_cookie).await
    }

    async fn resolve(web: Arc<Web>, secret: String, has_cookie: bool) -> Self {
        let version = web.live.number();
        let backend = web.agent.backend.with_token(&secret);
        let token = backend.authorizer_without_hold().await;
        if token.is_ok() {
            backend.follow_events();
        }
        Self { web, backend, secret, has_cookie, token, version }
    }

    /// Fails unless the token's permissions are known. Only a token that has ended is a denial.
    pub(super) fn require_token(&self) -> Result<(), Failure> {
        match self.token.as_ref().map_err(|error| Failure::from(error.clone())) {
            Ok(_) => Ok(()),
            Err(Failure::TokenEnded) => Err(Failure::TokenEnded),
            Err(_) => Err(Failure::TokenUnresolved),
        }
    }

    /// Whether this server has got a state, or this client knows a server.
    pub(super) fn has_state(&self) -> bool {
        let is_new = self.backend.status().raft.is_some_and(|raft| raft.applied == 0 && raft.leader_id.is_none());
        !is_new && self.backend.knows_servers()
    }

    pub(super) fn version(&self) -> Version {
        match self.require_token() {
            Ok(()) if self.is_signed_in() || self.reads_agent() => Version::Current(self.version),
            Err(Failure::TokenUnresolved) => Version::Unresolved,
            _ => Version::Withheld,
        }
    }

    /// Whether a token exists and can be used.
    pub(super) async fn check(&self, secret: &str) -> Result<(), agent_backend::Error> {
        self.web.agent.backend.with_token(secret).authorizer().await.map(|_| ())
    }

    /// Returns the token's secret for requests to the API; empty if the user has no token.
    pub(super) fn secret(&self) -> &str {
        &self.secret
    }

    /// Returns the token's accessor ID; empty unless the token is stored in the cluster's state.
    pub(super) fn accessor(&self) -> &str {
        self.token.as_ref().ok().and_then(|token| token.token()).map_or("", |token| &token.accessor)
    }

    pub(super) fn is_signed_in(&self) -> bool {
        !self.secret.is_empty()
    }

    /// Says why ACLs hide something: `of_token` to a user with a valid token, and else what is missing.
    pub(super) fn why_hidden(&self, of_token: &'static str) -> &'static str {
        match self.require_token() {
            Err(Failure::TokenUnresolved) => t!("the permissions are not known yet"),
            _ if !self.is_signed_in() => t!("sign in to see what ACLs hide"),
            Err(_) => t!("the token was deleted or has expired"),
            Ok(()) => of_token,
        }
    }

    /// Whether the user's token exists. A request without a token uses the anonymous token.
    pub(super) fn is_known(&self) -> bool {
        self.token.is_ok()
    }

    pub(super) fn has_access_control(&self) -> bool {
        self.backend.has_access_control()
    }

    pub(super) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.token.as_ref().is_ok_and(|token| token.allows(resource, name, Access::Read))
    }

    /// Whether the token may read every resource of this kind, so that lists of them are complete.
    pub(super) fn reads_all(&self, resource: Resource) -> bool {
        self.token.as_ref().is_ok_and(|token| token.reads_all(resource))
    }

    pub(super) fn reads_all_keys_below(&self, prefix: &str) -> bool {
        self.token.as_ref().is_ok_and(|token| token.allows_all_below(Resource::Key, prefix, Access::Read))
    }

    /// Whether ACLs may hide a node, a service, a key or a session from this reader.
    pub(super) fn is_limited(&self) -> bool {
        ![Resource::Node, Resource::Service, Resource::Key, Resource::Session].into_iter().all(|it| self.reads_all(it))
    }

    pub(super) fn reads_access_control(&self) -> bool {
        self.token.as_ref().is_ok_and(|token| token.allows_scope(Scope::Acl, Access::Read))
    }

    pub(super) fn reads_agent(&self) -> bool {
        self.reads(Resource::Agent, &self.web.agent.node_name)
    }

    /// Whether the reader may see what this agent knows about the servers: leader, elections, replication.
    pub(super) fn sees_servers(&self) -> bool {
        self.reads_agent() && !self.web.blocked.servers()
    }

    /// Fails unless the user may see pages about the servers.
    pub(super) fn require_servers(&self) -> Result<(), Failure> {
        if self.web.blocked.servers() {
            return Err(Failure::Blocked);
        }
        if self.reads_agent() { Ok(()) } else { Err(Failure::Denied(Hidden::Servers)) }
    }

    /// Returns as much of an event as the user may read.
    pub(super) fn readable(&self, event: Event) -> Option<Event> {
        readable_event(event, self.token.as_ref().ok()?).filter(|event| !self.web.blocked.event(event))
    }
}
