//! Builds HTTP responses: JSON bodies, the `X-Consul-…` headers, errors, redirects, gzip. Used by the router and all
//! handlers. Nothing here is specific to one endpoint.

use std::io::Write;

use agent_backend::Reply;
use agent_runtime::bulk;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::{
    ACCEPT_ENCODING, ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
    LOCATION, VARY,
};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::FutureExt;
use serde::Serialize;
use shared_acl::ReadFilter;
use shared_api::prepared_query::BodyMeta;
use shared_api::query;

use super::error::{Error, ErrorResponse};
use super::request::{ApiRequest, ConsistencyMode};
use crate::transport::response_body::into_bytes;

const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
pub(crate) const GZIP: HeaderValue = HeaderValue::from_static("gzip");
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const VARIES_BY_ENCODING: HeaderValue = HeaderValue::from_static("Accept-Encoding");
const ZERO: HeaderValue = HeaderValue::from_static("0");
const STREAMING: HeaderValue = HeaderValue::from_static("streaming");
const BLOCKING_QUERY: HeaderValue = HeaderValue::from_static("blocking-query");
const INDEX: HeaderName = HeaderName::from_static(query::INDEX);
const KNOWN_LEADER: HeaderName = HeaderName::from_static(query::KNOWN_LEADER);
const LAST_CONTACT: HeaderName = HeaderName::from_static(query::LAST_CONTACT);
const QUERY_BACKEND: HeaderName = HeaderName::from_static(query::QUERY_BACKEND);
const FILTERED_BY_ACLS: HeaderName = HeaderName::from_static(query::FILTERED_BY_ACLS);
const EFFECTIVE_CONSISTENCY: HeaderName = HeaderName::from_static(query::EFFECTIVE_CONSISTENCY);

/// The initial capacity of a response's header map, enough for the headers of a read.
const HEADERS_EXPECTED: usize = 12;

/// Bodies up to this size are sent as an uncompressed (stored) gzip block. They fit into one packet anyway, and setting
/// up a compressor takes longer than the rest of the request. This is common, since every Go client asks for gzip.
const STORED_BYTES_MAX: u16 = 1_024;
/// The time to compress a byte, as a multiple of the time to render it.
const GZIP_WEIGHT: usize = 4;
/// A header of gzip without a name or a time (RFC 1952), and that of a final stored block (RFC 1951).
const STORED_HEADER: [u8; 11] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff, 1];

/// The number of bytes that gzip adds before and after an uncompressed (stored) block.
const STORED_FRAME_BYTES: [usize; 2] = [STORED_HEADER.len() + 4, 8];
const SHORT_BYTES_MAX: u64 = 32;

/// Consul's `QueryMeta`: the `X-Consul-…` headers about the state from which a read was answered.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryMeta {
    /// The index of the answer. None for transactions.
    index: Option<u64>,
    known_leader: bool,
    last_contact_ms: u64,
    /// The effective consistency mode, which only catalog and health endpoints return.
    consistency: Option<ConsistencyMode>,
    is_filtered: bool,
    is_streamed: bool,
}

impl QueryMeta {
    /// The headers of catalog and health endpoints, which also return the effective consistency mode.
    pub(crate) fn with_consistency<T>(reply: &Reply<T>, consistency: ConsistencyMode) -> Self {
        Self { consistency: Some(consistency), ..Self::new(reply) }
    }

    pub(crate) fn new<T>(reply: &Reply<T>) -> Self {
        Self {
            index: Some(reply.index.max(1)),
            known_leader: reply.known_leader,
            last_contact_ms: reply.last_contact_ms,
            consistency: None,
            is_filtered: reply.is_filtered,
            is_streamed: false,
        }
    }

    /// The headers for coordinates, which are read from the gossip pool and not from the store.
    pub(crate) fn of_gossip(index: u64, known_leader: bool) -> Self {
        Self { index: Some(index.max(1)), known_leader, ..Self::of_empty_state() }
    }

    /// The headers for the execution of a prepared query, which is no blocking query.
    pub(crate) fn of_execution(known_leader: bool, last_contact_ms: u64, consistency: ConsistencyMode) -> Self {
        Self { known_leader, last_contact_ms, consistency: Some(consistency), ..Self::of_empty_state() }
    }

    pub(crate) fn streamed_if(self, is_streamed: bool) -> Self {
        Self { is_streamed, ..self }
    }

    pub(crate) fn filtered_if(self, is_filtered: bool) -> Self {
        Self { is_filtered, ..self }
    }

    pub(crate) fn without_index(self) -> Self {
        Self { index: None, ..self }
    }

    /// Converts the values of the headers to the fields that end a JSON body.
    pub(crate) fn in_body(self, consistency: &str) -> BodyMeta {
        BodyMeta {
            index: 0,
            last_contact: self.last_contact_ms.saturating_mul(1_000_000),
            known_leader: self.known_leader,
            consistency_level: consistency.to_owned(),
        }
    }

    /// The values of an empty state, for errors that have query headers.
    fn of_empty_state() -> Self {
        Self {
            index: Some(1),
            known_leader: false,
            last_contact_ms: 0,
            consistency: None,
            is_filtered: false,
            is_streamed: false,
        }
    }

    pub(crate) fn insert_into(self, headers: &mut HeaderMap) {
        if let Some(consistency) = self.consistency {
            headers.insert(EFFECTIVE_CONSISTENCY, HeaderValue::from_static(consistency.as_str()));
        }
        if let Some(index) = self.index {
            headers.insert(INDEX, index.into());
        }
        headers.insert(KNOWN_LEADER, HeaderValue::from_static(if self.known_leader { "true" } else { "false" }));
        headers.insert(LAST_CONTACT, if self.last_contact_ms == 0 { ZERO } else { self.last_contact_ms.into() });
        headers.insert(QUERY_BACKEND, if self.is_streamed { STREAMING } else { BLOCKING_QUERY });
        if self.is_filtered {
            headers.insert(FILTERED_BY_ACLS, HeaderValue::from_static("true"));
        }
    }
}

/// Marks a response that is empty because the token may not read its rows, even if no row exists that ACLs could have
/// removed.
#[derive(Clone, Copy)]
pub(crate) struct Unreadable;

/// A JSON response with the rows of this agent that passed the filter.
pub(crate) fn json_filtered<T: Serialize>(
    request: &ApiRequest,
    filter: &ReadFilter<'_>,
    rows: &T,
) -> Result<Response, ErrorResponse> {
    let mut response = json(request, rows)?;
    if filter.is_filtered() {
        response.headers_mut().insert(FILTERED_BY_ACLS, HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// A JSON response, indented for `?pretty` and in development mode.
pub(crate) fn json<T: Serialize + ?Sized>(request: &ApiRequest, value: &T) -> Result<Response, ErrorResponse> {
    Ok(json_body(Body::from(request.layout().encode(value)?)))
}

pub(crate) fn json_with_meta<T: Serialize + ?Sized>(
    request: &ApiRequest,
    meta: QueryMeta,
    value: &T,
) -> Result<Response, ErrorResponse> {
    let mut response = json(request, value)?;
    meta.insert_into(response.headers_mut());
    Ok(response)
}

pub(crate) fn json_body(body: Body) -> Response {
    let mut response = Response::new(body);
    *response.headers_mut() = HeaderMap::with_capacity(HEADERS_EXPECTED);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// A response with encoded JSON, which may be compressed.
pub(crate) fn json_bytes(meta: QueryMeta, body: Bytes, is_gzip: bool) -> Response {
    let mut response = json_body(Body::from(body));
    if is_gzip {
        response.headers_mut().insert(CONTENT_ENCODING, GZIP);
    }
    meta.insert_into(response.headers_mut());
    response
}

/// Adds an index but no other query headers, for data outside the store.
pub(crate) fn with_index(mut response: Response, index: u64) -> Response {
    response.headers_mut().insert(INDEX, index.into());
    response
}

/// Status 200 without a body.
pub(crate) fn empty() -> Response {
    Response::new(Body::empty())
}

/// A status code without a body.
pub(crate) fn status(status: StatusCode) -> Response {
    let mut response = empty();
    *response.status_mut() = status;
    response
}

/// Status 404 for a missing key, with the query headers.
pub(crate) fn not_found(meta: QueryMeta) -> Response {
    let mut response = status(StatusCode::NOT_FOUND);
    meta.insert_into(response.headers_mut());
    response
}

pub(crate) fn text(status: StatusCode, text: impl Into<Body>) -> Response {
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, TEXT);
    response
}

/// The response for an error. `allow` is the value of the `Allow` header.
pub(crate) fn error(error: &ErrorResponse, allow: &str) -> Response {
    let mut response = text(error.error.status(), error.error.to_string());
    if error.has_query_meta {
        QueryMeta::of_empty_state().insert_into(response.headers_mut());
    }
    match &error.error {
        Error::Backend(error) if matches!(error.origin(), agent_backend::Error::OutcomeUnknown(_)) => {
            response.extensions_mut().insert(OutcomeUnknown);
        }
        Error::MethodNotAllowed(_) => insert_allow(&mut response, allow),
        Error::MethodNotAllowedHere { allowed, .. } => insert_allow(&mut response, allowed),
        Error::Relay { failure, .. } => {
            response.headers_mut().insert(query::RELAY_ERROR, HeaderValue::from_static(failure.code()));
        }
        _ => {}
    }
    response
}

/// An extension of the error response to a write that may have been applied.
#[derive(Clone, Copy)]
pub struct OutcomeUnknown;

/// Adds the headers of the agent cache. `age` is none if the answer was not in it.
pub(crate) fn from_cache(mut response: Response, age: Option<std::time::Duration>) -> Response {
    let headers = response.headers_mut();
    headers.insert("x-cache", HeaderValue::from_static(if age.is_some() { "HIT" } else { "MISS" }));
    headers.extend(age.map(|age| (axum::http::header::AGE, HeaderValue::from(age.as_secs()))));
    response
}

pub(crate) fn insert_allow(response: &mut Response, allow: &str) {
    if let Ok(value) = HeaderValue::from_str(allow) {
        response.headers_mut().insert(ALLOW, value);
    }
}

/// A redirect like that of Go's mux, which has a body for GET and HEAD only.
pub(crate) fn redirect(method: &Method, location: &str) -> Response {
    let mut response = status(StatusCode::MOVED_PERMANENTLY);
    if *method == Method::GET || *method == Method::HEAD {
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
        *response.body_mut() = Body::from(format!("<a href=\"{}\">Moved Permanently</a>.\n\n", escape_html(location)));
    }
    if let Ok(value) = HeaderValue::from_str(location) {
        response.headers_mut().insert(LOCATION, value);
    }
    response
}

fn escape_html(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&#34;").replace('\'', "&#39;")
}

/// Adds `Vary`, and compresses the body if the client accepts gzip. Empty bodies and streams are not compressed.
pub(crate) async fn finish(mut response: Response, gzip: bool) -> Response {
    response.headers_mut().insert(VARY, VARIES_BY_ENCODING);
    let has_whole_body = response.body().size_hint().exact().is_some_and(|length| length > 0);
    if !gzip || !has_whole_body || response.headers().contains_key(CONTENT_ENCODING) {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let Ok(bytes) = into_bytes(body).await else {
        return status(StatusCode::INTERNAL_SERVER_ERROR);
    };
    match bulk::run_now(bytes.len() * GZIP_WEIGHT, || compress(&bytes)) {
        Some(compressed) => {
            parts.headers.insert(CONTENT_ENCODING, GZIP);
            parts.headers.remove(CONTENT_LENGTH);
            Response::from_parts(parts, Body::from(compressed))
        }
        None => Response::from_parts(parts, Body::from(bytes)),
    }
}

/// Encodes a body as gzip.
pub(crate) fn compress(bytes: &[u8]) -> Option<Bytes> {
    if let Ok(len @ ..=STORED_BYTES_MAX) = u16::try_from(bytes.len()) {
        let block = [len, !len].map(u16::to_le_bytes);
        let trailer = [crc32fast::hash(bytes), len.into()].map(u32::to_le_bytes);
        return Some([&STORED_HEADER, block.as_flattened(), bytes, trailer.as_flattened()].concat().into());
    }
    let mut encoder = GzEncoder::new(Vec::with_capacity(bytes.len() / 4 + 32), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).ok().map(Bytes::from)
}

/// Whether the response body equals one of these short texts. A trailing line feed, and the uncompressed gzip framing
/// of [`compress`], are ignored.
pub(crate) fn is_one_of(response: &mut Response, texts: &[&str]) -> bool {
    let Some(length) = response.body().size_hint().exact().filter(|length| *length <= SHORT_BYTES_MAX) else {
        return false;
    };
    let is_gzip = response.headers().contains_key(CONTENT_ENCODING);
    let [head, trailer] = if is_gzip { STORED_FRAME_BYTES } else { [0, 0] };
    let text_bytes = (length as usize).saturating_sub(head + trailer);
    let is_pretty = |text: &str| text.len() + 1 == text_bytes;
    if !texts.iter().any(|text| text.len() == text_bytes || is_pretty(text)) {
        return false;
    }
    // A body with an exact size is already in memory, so the future completes at once.
    let Some(Ok(bytes)) = into_bytes(std::mem::take(response.body_mut())).now_or_never() else { return false };
    let is_found = texts.iter().any(|text| bytes[head..head + text_bytes].trim_ascii_end() == text.as_bytes());
    *response.body_mut() = Body::from(bytes);
    is_found
}

/// Whether the client accepts `gzip` with a weight above 0. Consul: `*` does not count.
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok()).any(|value| {
        value.split(',').any(|coding| {
            let mut parts = coding.split(';').map(str::trim);
            let is_gzip = parts.next().is_some_and(|name| name.eq_ignore_ascii_case("gzip"));
            let weight = parts.find_map(|part| part.strip_prefix("q=")).map_or(Some(1.0), |text| text.parse().ok());
            is_gzip && weight.is_some_and(|weight: f64| weight > 0.0)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_body_is_recognised_in_each_form_and_kept() {
        for (text, expected) in [("[]", true), ("[]\n", true), ("[1]", false), ("", false), ("[] ok", false)] {
            for is_gzip in [false, true] {
                let body = if is_gzip { compress(text.as_bytes()).expect("encoded") } else { Bytes::from(text) };
                let mut response = json_bytes(QueryMeta::of_empty_state(), body.clone(), is_gzip);
                assert_eq!(is_one_of(&mut response, &["[]"]), expected, "{text:?}, gzip: {is_gzip}");
                assert_eq!(into_bytes(response.into_body()).now_or_never().and_then(Result::ok), Some(body));
            }
        }
    }

    #[test]
    fn bodies_of_any_size_are_valid_gzip() {
        for len in [0, 1, 1_024, 1_025, 65_536, 70_000] {
            let encoded = compress("a".repeat(len).as_bytes()).expect("encoded");
            let decoded = std::io::read_to_string(flate2::read::GzDecoder::new(&*encoded)).expect("valid");
            assert_eq!((decoded, encoded.len() < len), ("a".repeat(len), len > 1_024));
        }
    }
}
