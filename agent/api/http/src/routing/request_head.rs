//! The checks of Go's server and mux before any handler: rejects invalid heads, decodes the path, and redirects to
//! clean paths.

use std::borrow::Cow;
use std::ops::ControlFlow;

use axum::extract::Request;
use axum::http::header::{CONNECTION, EXPECT, HOST, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use axum::http::{Method, StatusCode, Version};
use axum::response::Response;
use shared_go::{quote, url};

use super::api::Api;
use crate::endpoints::table::{Endpoint, candidates};
use crate::handler::error::Error;
use crate::handler::params::{parent_segments, unescape_path};
use crate::handler::response;
use crate::transport::host_header::is_host;

/// Returns the decoded path, or the response that Go's server gives before any handler.
pub(super) fn decode_path(api: &Api, request: &Request) -> ControlFlow<Response, String> {
    if let Some((status, text)) = reject_head(request.version(), request.headers()) {
        let mut response = response::text(status, text);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        return ControlFlow::Break(response);
    }
    if request.uri().path() == "*" {
        let is_options = request.method() == Method::OPTIONS;
        return ControlFlow::Break(response::status(if is_options { StatusCode::OK } else { StatusCode::BAD_REQUEST }));
    }
    let path = match unescape_path(request.uri().path()) {
        Some(Ok(path)) => path,
        Some(Err(_)) => return ControlFlow::Break(response::error(&Error::KeyNotText.into(), "")),
        None => return ControlFlow::Break(response::text(StatusCode::BAD_REQUEST, "400 Bad Request")),
    };
    if !api.unprintable_paths && !is_printable(&path) {
        return ControlFlow::Break(response::status(StatusCode::BAD_REQUEST));
    }
    match redirect_target(&path) {
        Some(_) if api.routes.is_ui(&path) => ControlFlow::Continue(path),
        // Refuse a path with an escaped `..` segment instead of redirecting to the cleaned path, which would send the
        // client with its token to another endpoint.
        Some(_) if parent_segments(&path) > parent_segments(request.uri().path()) => {
            ControlFlow::Break(response::error(&Error::PathTraversal.into(), ""))
        }
        Some(to) => {
            let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
            ControlFlow::Break(response::redirect(request.method(), &format!("{}{query}", url::path(&to))))
        }
        None => ControlFlow::Continue(path),
    }
}

/// Rejects request heads that Go's HTTP server rejects.
fn reject_head(version: Version, headers: &HeaderMap) -> Option<(StatusCode, &'static str)> {
    let mut hosts = headers.get_all(HOST).iter();
    match (hosts.next(), hosts.next()) {
        (None, _) if version == Version::HTTP_11 => {
            return Some((StatusCode::BAD_REQUEST, "400 Bad Request: missing required Host header"));
        }
        (_, Some(_)) => return Some((StatusCode::BAD_REQUEST, "400 Bad Request: too many Host headers")),
        (Some(host), None) if !is_host(host.as_bytes()) => {
            return Some((StatusCode::BAD_REQUEST, "400 Bad Request: malformed Host header"));
        }
        _ => {}
    }
    if headers.get(EXPECT).is_some_and(|wanted| !wanted.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        return Some((StatusCode::EXPECTATION_FAILED, ""));
    }
    // hyper decodes only chunked bodies. With another coding, the encoded bytes would be stored.
    if headers.get(TRANSFER_ENCODING).is_some_and(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        return Some((StatusCode::NOT_IMPLEMENTED, "Unsupported transfer encoding"));
    }
    None
}

/// Where Go's mux redirects a decoded path to. One redirect both cleans the path and adds a missing slash at its end.
fn redirect_target(path: &str) -> Option<String> {
    let clean = clean(path);
    let lacks_slash = |endpoint: &Endpoint| endpoint.path.strip_suffix('/') == Some(&clean);
    match candidates(&clean).find(|(_, endpoint)| endpoint.matches(&clean) || lacks_slash(endpoint)) {
        Some((_, endpoint)) if lacks_slash(endpoint) => Some(endpoint.path.to_owned()),
        _ => (clean != path).then(|| clean.into_owned()),
    }
}

/// Go's `path.Clean`, which here keeps a slash at the end.
fn clean(path: &str) -> Cow<'_, str> {
    let may_be_unclean = path.as_bytes().windows(2).any(|pair| matches!(pair, b"//" | b"/."));
    if path.starts_with('/') && !may_be_unclean {
        return path.into();
    }
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    let mut out = format!("/{}", parts.join("/"));
    if path.ends_with('/') && out != "/" {
        out.push('/');
    }
    out.into()
}

fn is_printable(path: &str) -> bool {
    path.chars().all(quote::is_printable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_redirected_as_by_gos_mux() {
        for path in ["/", "/v1", "/v1/agent/self/", "/v1/kv/", "/v1/kv/a/b/", "/v1/catalog/nodes", "/v1/acl/token"] {
            assert_eq!(redirect_target(path), None, "{path}");
        }
        for (path, to) in [
            ("//v1/agent/self", "/v1/agent/self"),
            ("/v1/../v1/status/leader", "/v1/status/leader"),
            ("/v1/kv", "/v1/kv/"),
            ("/v1/kv//a", "/v1/kv/a"),
            ("/v1/kv/a/..", "/v1/kv/"),
            ("/v1/kv/.", "/v1/kv/"),
            ("/v1/catalog/node", "/v1/catalog/node/"),
            ("/v1/acl/policy/name", "/v1/acl/policy/name/"),
            ("/../..", "/"),
        ] {
            assert_eq!(redirect_target(path).as_deref(), Some(to), "{path}");
        }
    }

    #[test]
    fn unprintable_characters_are_detected() {
        for good in ["a b", "é", "😀", "\u{fffd}", "e\u{301}", "\u{2764}\u{fe0f}", "हिंदी", "\"'\\"] {
            assert!(is_printable(good), "{good:?}");
        }
        for bad in ["\t", "\u{7f}", "\u{a0}", "\u{2028}", "\u{200b}", "\u{e000}"] {
            assert!(!is_printable(bad), "{bad:?}");
        }
    }
}
