//! The log lines of requests, without the secrets that only their endpoint or parameters reveal. The log itself hides
//! the value of each `token=`.

use std::net::SocketAddr;

use agent_runtime::clock;
use axum::http::{Method, Uri};
use shared_time::Moment;

use crate::handler::error::Error;
use crate::handler::params::Params;

/// Logs a request when dropped, which happens for coalesced requests too.
pub(super) struct RequestLog<'p> {
    pub(super) method: Method,
    pub(super) uri: Uri,
    /// The decoded path.
    pub(super) path: &'p str,
    pub(super) peer: SocketAddr,
    pub(super) started: Moment,
    /// Whether the console has sent the request. Its requests set no condition, and are left out of the self-test and
    /// of the list of the heaviest callers.
    pub(super) is_from_console: bool,
}

impl RequestLog<'_> {
    pub(super) fn url(&self) -> String {
        redacted_url(&self.uri, self.path)
    }
}

impl Drop for RequestLog<'_> {
    fn drop(&mut self) {
        tracing::debug!(target: "agent.http", method = %self.method, url = %self.url(), from = %self.peer,
            latency = %shared_go::duration::format(clock::now().since(self.started)), "Request finished");
    }
}

/// The path and query for the log, without ACL tokens. `path` is the decoded one.
fn redacted_url(uri: &Uri, path: &str) -> String {
    let mut url = match secret_in(path) {
        Some(secret) => path.replacen(&format!("/{secret}"), "/<hidden>", 1),
        None => uri.path().to_owned(),
    };
    let Some(query) = uri.query() else { return url };
    let Some(params) = Params::parse(query) else { return url };
    url.push('?');
    for pair in query.split_inclusive(['&', ';']) {
        let is_token = Params::parse(pair).is_some_and(|pair| pair.non_empty("token").is_some());
        let separator = &pair[pair.trim_end_matches(['&', ';']).len()..];
        url.extend(if is_token { ["token=<hidden>", separator] } else { [pair, ""] });
    }
    params.all("token").filter(|token| !token.is_empty()).fold(url, |url, token| url.replace(token, "<hidden>"))
}

/// Returns the part of a path that may be a token's secret. The legacy ACL API from before Consul 1.4 takes secrets in
/// paths, and people also put a secret where an accessor ID belongs.
pub(super) fn secret_in(path: &str) -> Option<&str> {
    let rest = path.strip_prefix("/v1/acl/")?;
    let rest =
        ["clone/", "destroy/", "info/", "rules/translate/", "token/"].iter().find_map(|of| rest.strip_prefix(of))?;
    Some(rest.strip_suffix("/clone").unwrap_or(rest)).filter(|id| !matches!(*id, "" | "self"))
}

/// The text of an error for the log, without the secrets that the request may have.
pub(super) fn redacted_error(error: &Error, path: &str) -> String {
    let mut text = error.to_string();
    let may_quote_request =
        matches!(error, Error::BadRequest(_) | Error::ConflictingFlags(_) | Error::DecodeBody(_) | Error::TxnBody(_));
    if may_quote_request && let Some(details) = text.find([':', '"']) {
        text.truncate(details);
    }
    match secret_in(path) {
        Some(secret) => text.replace(secret, "<hidden>").replace(&secret.to_lowercase(), "<hidden>"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handler::params::unescape_path;

    #[test]
    fn secrets_are_not_logged() {
        for (target, expected) in [
            ("/v1/kv/a?x=1&token=s%33cret;y", "/v1/kv/a?x=1&token=<hidden>;y"),
            ("/v1/acl/token/s3cret?pretty", "/v1/acl/token/<hidden>?pretty"),
            ("/v1/acl/%74oken/s3cret/clone", "/v1/acl/token/<hidden>/clone"),
            ("/v1/acl/info/s3cret", "/v1/acl/info/<hidden>"),
            ("/v1/acl/token/self?token=", "/v1/acl/token/self?token="),
        ] {
            let uri: Uri = target.parse().expect("a target");
            let path = unescape_path(uri.path()).and_then(Result::ok).expect("a path");
            assert_eq!(redacted_url(&uri, &path), expected);
        }
        let error = Error::RejectedByServer("Cannot find token \"s3cret\"".to_owned());
        assert_eq!(redacted_error(&error, "/v1/acl/token/S3CRET"), "Cannot find token \"<hidden>\"");
    }
}
