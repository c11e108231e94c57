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

pub(super) struct Reader {
    pub(super) web: Arc<Web>,
    /// The backend with the permissions of the user's token.
    pub(super) backend: Backend,
    /// The token's secret; empty if the request has no token.
    secret: String,
    /// Whether the token comes from the sign-in cookie, which takes precedence over a header.
    pub(super) has_cookie: bool,
    /// The token's permissions; `None` if the token is unknown or no server answers.
    token: Option<Arc<Authorizer>>,
}

impl Reader {
    /// Finds out what the token of the request may do.
    pub(super) async fn of(web: &Arc<Web>, seal: &Seal, headers: &HeaderMap) -> Self {
        let cookie = seal.token(headers);
        let has_cookie = cookie.is_some();
        let secret = cookie.or_else(|| header_token(headers).map(str::to_owned)).unwrap_or_default();
        let backend = web.agent.backend.with_token(&secret);
        let token = backend.authorizer().await.ok();
        if token.is_some() {
            backend.follow_events();
        }
        Self { web: Arc::clone(web), backend, secret, has_cookie, token }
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
        self.token.as_ref().and_then(|token| token.token()).map_or("", |token| &token.accessor)
    }

    pub(super) fn is_signed_in(&self) -> bool {
        !self.secret.is_empty()
    }

    /// Says why ACLs hide something: `of_token` to a user with a token, and the next step to a visitor without one.
    pub(super) fn why_hidden(&self, of_token: &'static str) -> &'static str {
        if self.is_signed_in() { of_token } else { t!("sign in to see what ACLs hide") }
    }

    /// Whether the user's token exists. A request without a token uses the anonymous token.
    pub(super) fn is_known(&self) -> bool {
        self.token.is_some()
    }

    pub(super) fn has_access_control(&self) -> bool {
        self.backend.has_access_control()
    }

    pub(super) fn reads(&self, resource: Resource, name: &str) -> bool {
        self.token.as_ref().is_some_and(|token| token.allows(resource, name, Access::Read))
    }

    /// Whether the token may read every resource of this kind, so that lists of them are complete.
    pub(super) fn reads_all(&self, resource: Resource) -> bool {
        self.token.as_ref().is_some_and(|token| token.reads_all(resource))
    }

    pub(super) fn reads_access_control(&self) -> bool {
        self.token.as_ref().is_some_and(|token| token.allows_scope(Scope::Acl, Access::Read))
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
        readable_event(event, self.token.as_ref()?).filter(|event| !self.web.blocked.event(event))
    }
}
