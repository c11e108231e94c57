//! Describes a request for the audit log, without its secrets and values.

use std::net::SocketAddr;

use agent_audit::{Pending, Request, is_accessor};
use agent_backend::Backend;
use axum::http::header::{HOST, USER_AGENT};
use axum::http::request::Parts;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_text::stray_tokens::HIDDEN;

use super::api::{Api, Caller};
use super::request_log::secret_in;
use crate::handler::params::{Params, unescape_path};

/// The parameters that are logged. Others may have a secret or a value, even as their name.
#[rustfmt::skip]
const SHOWN: [&str; 23] = [
    "address", "at", "cas", "consistent", "datacenter", "dc", "enable", "flags", "id", "index", "keys", "max-age",
    "max-bytes", "max-versions", "node", "prune", "raw", "recurse", "service", "stale", "to-index", "trash", "wan",
];
/// The parameters that are logged by name, without their values.
const NAMED: [&str; 4] = ["acquire", "filter", "release", "token"];
/// The parameters by which the web UI names the keys of a history or a restore. They are logged for its pages.
const SHOWN_FOR_PAGES: [&str; 2] = ["key", "prefix"];

impl Caller {
    /// Writes the first audit line of a request. `backend` has the token of that request. None if the audit log is off.
    pub async fn audit(&self, backend: &Backend, head: &Parts) -> Option<Pending> {
        self.api.audit(self.peer, backend, head).await
    }
}

impl Api {
    pub(super) async fn audit(&self, peer: SocketAddr, backend: &Backend, head: &Parts) -> Option<Pending> {
        let audit = self.context.monitoring.audit.as_ref()?;
        Some(audit.begin(backend, describe(peer, backend, head).await).await)
    }
}

fn describe<'a>(peer: SocketAddr, backend: &'a Backend, head: &'a Parts) -> BoxFuture<'a, Request> {
    async move {
        let header = |name| String::from_utf8_lossy(head.headers.get(name).map_or(&[][..], |it| it.as_bytes()));
        let sent = head.uri.path();
        let mut path = unescape_path(sent).and_then(Result::ok).unwrap_or_else(|| sent.to_owned());
        let is_page = !path.starts_with("/v1/");
        let token_id = if is_page { token_in_page(&path) } else { secret_in(&path) };
        if let Some(id) = token_id
            && !is_accessor(backend, id).await
        {
            path = path.replacen(&format!("/{id}"), &format!("/{HIDDEN}"), 1);
        }
        let mut request = Request::http(head.method.as_str(), &path, peer, &header(HOST), &header(USER_AGENT));
        let params = Params::parse(head.uri.query().unwrap_or_default()).unwrap_or_default();
        for (name, value) in params.pairs() {
            if SHOWN.contains(&name.as_str()) || (is_page && SHOWN_FOR_PAGES.contains(&name.as_str())) {
                request.add_param(name, value);
            } else if NAMED.contains(&name.as_str()) {
                request.add_param(name, HIDDEN);
            }
        }
        request
    }
    .boxed()
}

/// The ID in the path of a token's page in the web UI.
fn token_in_page(path: &str) -> Option<&str> {
    let (_, rest) = path.split_once("/acls/tokens/")?;
    rest.split('/').find(|part| !part.is_empty()).filter(|id| *id != "create")
}
