//! The reader of a page, that is its user: the ACL token that the browser keeps or a proxy adds, and what that token
//! may see.
//!
//! Servers filter their answers by the token. What this agent itself observes, such as members and events, is filtered
//! here by the same rules.

use std::sync::Arc;

use agent_backend::Backend;
use agent_http::{header_token, may_read_event};
use axum::http::HeaderMap;
use axum::http::header::{COOKIE, ORIGIN};
use percent_encoding::percent_decode_str;
use shared_acl::{Access, Authorizer, Resource, Scope};
use shared_events::Event;
use shared_go::url;
use shared_i18n::t;

use super::Web;
use super::failure::{Failure, Hidden};

/// The cookie that has the token. Scripts cannot read it, and browsers send it with requests of our pages only.
const TOKEN_COOKIE: &str = "quorate-token";
/// The longest cookie value that is accepted as a token.
const TOKEN_BYTES_MAX: usize = 1_024;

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
    pub(super) async fn of(web: &Arc<Web>, headers: &HeaderMap) -> Self {
        let cookie = cookie(headers).filter(|secret| !secret.is_empty());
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

    /// Whether the reader may see what this agent knows about the servers: leader, elections, replication.
    pub(super) fn sees_servers(&self) -> bool {
        self.reads(Resource::Agent, &self.web.agent.node_name)
    }

    /// Fails unless the user may see pages about the servers.
    pub(super) fn require_servers(&self) -> Result<(), Failure> {
        if self.sees_servers() { Ok(()) } else { Err(Failure::Denied(Hidden::Servers)) }
    }

    pub(super) fn may_read(&self, event: &Event) -> bool {
        self.token.as_ref().is_some_and(|token| may_read_event(event, token))
    }
}

/// The token in the cookies of a request.
fn cookie(headers: &HeaderMap) -> Option<String> {
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok()).flat_map(|all| all.split(';'));
    let mut values = cookies.filter_map(|cookie| cookie.trim().strip_prefix(TOKEN_COOKIE)?.strip_prefix('='));
    let value = values.find(|value| value.len() <= TOKEN_BYTES_MAX)?;
    percent_decode_str(&value.replace('+', "%20")).decode_utf8().ok().map(Into::into)
}

/// The `Set-Cookie` header that keeps a token until the browser is closed, or forgets it if `secret` is empty.
pub(super) fn set_cookie(secret: &str, path: &str, headers: &HeaderMap) -> String {
    // Use `Origin` to detect HTTPS: browsers put the scheme of the form's page there, even behind a proxy that
    // terminates TLS.
    let is_https = headers.get(ORIGIN).is_some_and(|origin| origin.as_bytes().starts_with(b"https://"));
    let secure = if is_https { "; Secure" } else { "" };
    let age = if secret.is_empty() { "; Max-Age=0" } else { "" };
    let value = url::query(secret);
    format!("{TOKEN_COOKIE}={value}; Path={path}; HttpOnly; SameSite=Strict{secure}{age}")
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn headers(pairs: &[(axum::http::HeaderName, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn the_token_is_found_among_other_cookies() {
        let of = |text: &'static str| cookie(&headers(&[(COOKIE, text)]));
        assert_eq!(of("a=b; quorate-token=5f0c-11%20a2; c=d").as_deref(), Some("5f0c-11 a2"));
        assert_eq!(of("quorate-token-x=1; a=quorate-token"), None);
        assert_eq!(cookie(&HeaderMap::new()), None);
    }

    #[test]
    fn the_cookie_is_hidden_from_scripts_other_sites_and_plain_http() {
        let secure = headers(&[(ORIGIN, "https://ui.example")]);
        assert_eq!(
            set_cookie("5f0c", "/ui/", &secure),
            "quorate-token=5f0c; Path=/ui/; HttpOnly; SameSite=Strict; Secure"
        );
        let plain = headers(&[(ORIGIN, "http://10.0.0.1:8500")]);
        let signed_out = "quorate-token=; Path=/ui/; HttpOnly; SameSite=Strict; Max-Age=0";
        assert_eq!(set_cookie("", "/ui/", &plain), signed_out);
    }
}
