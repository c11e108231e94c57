//! Handlers that are HTTP servers. Such a handler gets the value as the body of a request, which is never repeated.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_config::watch::HttpHandler;
use agent_runtime::output_tail::Tail;
use agent_runtime::resolver;
use bytes::Bytes;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use reqwest::{Client, Method, Response, StatusCode, Url};
use shared_api::query;
use shared_client::Failure;
use shared_x509::verifier::Verifier;
use tokio::time::timeout;

/// The most bytes that are read of a response. The end of what was read is logged.
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
/// The user agent that Consul sends, used unless the handler configures another. Firewalls refuse requests without one.
const USER_AGENT: &str = "Go-http-client/1.1";

/// Why a handler did not respond, in the words of Go.
#[derive(Debug, thiserror::Error)]
pub(super) enum HttpError {
    #[error("set up the client: {0}")]
    Client(Arc<reqwest::Error>),
    #[error("net/http: invalid method {0:?}")]
    InvalidMethod(String),
    #[error("net/http: invalid header field name {0:?}")]
    InvalidHeaderName(String),
    #[error("net/http: invalid header field value for key {0:?}")]
    InvalidHeaderValue(String),
    #[error("{0}: unsupported protocol scheme \"\"")]
    InvalidUrl(Operation),
    /// The request failed. The handler may still have received the value.
    #[error("{0}: {1}")]
    Failed(Operation, Failure),
    /// The request timed out. The handler may still have received the value.
    #[error("{0}: context deadline exceeded")]
    Timeout(Operation),
}

impl HttpError {
    /// Returns the error text without the handler's URL, which may be a secret.
    pub(super) fn without_url(&self) -> String {
        match self {
            Self::InvalidUrl(_) => "its URL is invalid".to_owned(),
            Self::Failed(_, failure) => failure.to_string(),
            Self::Timeout(_) => "no response in time".to_owned(),
            other => other.to_string(),
        }
    }
}

/// A request as Go names it in errors: `Post "URL"`.
#[derive(Debug)]
pub(super) struct Operation {
    method: String,
    url: String,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, rest) = self.method.split_at(self.method.chars().next().map_or(0, char::len_utf8));
        write!(f, "{first}{} {:?}", rest.to_lowercase(), self.url)
    }
}

/// One client that verifies certificates and one that does not, built when first needed.
#[derive(Default)]
pub(super) struct Clients([OnceLock<Result<Client, Arc<reqwest::Error>>>; 2]);

impl Clients {
    fn get(&self, skip_verify: bool) -> Result<&Client, HttpError> {
        let client = self.0[usize::from(skip_verify)].get_or_init(|| {
            let verifier = if skip_verify { Verifier::insecure() } else { Verifier::system() };
            let tls = Arc::new(verifier).into_config().with_no_client_auth();
            let builder = resolver::http_client().pool_max_idle_per_host(0).tls_backend_preconfigured(tls);
            // Send header names in Go's title case, which handlers that compare them case-sensitively expect.
            builder.http1_title_case_headers().user_agent(USER_AGENT).build().map_err(Arc::new)
        });
        client.as_ref().map_err(|error| HttpError::Client(Arc::clone(error)))
    }

    /// Sends the value and returns the status of the response.
    pub(super) async fn send(
        &self,
        handler: &HttpHandler,
        limit: Duration,
        index: u64,
        value: Bytes,
        tail: &mut Tail,
    ) -> Result<StatusCode, HttpError> {
        let method = &handler.method;
        let url = &handler.url;
        let operation = || Operation { method: method.clone(), url: shared_go::url::masked(url) };
        let target = Url::parse(&shared_go::url::with_brackets(url)).map_err(|_| HttpError::InvalidUrl(operation()))?;
        let address = shared_go::addr::host_port(
            target.host_str().unwrap_or_default().trim_matches(['[', ']']),
            target.port_or_known_default().unwrap_or(80),
        );
        let host = target.host_str().unwrap_or_default().to_owned();
        let method = Method::from_bytes(method.as_bytes()).map_err(|_| HttpError::InvalidMethod(method.clone()))?;
        let request = self.get(handler.tls_skip_verify)?.request(method, target).headers(headers(handler, index)?);
        let exchange = async {
            let response = request.body(value).send().await?;
            let status = response.status();
            read(response, tail).await;
            Ok(status)
        };
        match timeout(limit, exchange).await {
            Ok(result) => result.map_err(|error: reqwest::Error| {
                HttpError::Failed(operation(), Failure::from_chain(&error, &address, &host))
            }),
            Err(_) => Err(HttpError::Timeout(operation())),
        }
    }
}

/// Builds the headers of a request. Consul: configured headers are added to the standard ones.
fn headers(handler: &HttpHandler, index: u64) -> Result<HeaderMap, HttpError> {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(HeaderName::from_static(query::INDEX), index.into());
    for (name, values) in &handler.headers {
        let header = HeaderName::from_bytes(name.as_bytes()).map_err(|_| HttpError::InvalidHeaderName(name.clone()))?;
        for value in values {
            headers.append(
                &header,
                HeaderValue::from_bytes(value.as_bytes()).map_err(|_| HttpError::InvalidHeaderValue(name.clone()))?,
            );
        }
    }
    Ok(headers)
}

/// Reads the response's body into `tail`. Errors are ignored, because the status decides even if the body is
/// incomplete.
async fn read(mut response: Response, tail: &mut Tail) {
    while let Ok(Some(chunk)) = response.chunk().await {
        tail.push(&chunk);
        if tail.total() > RESPONSE_BYTES_MAX {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_may_have_characters_beyond_ascii() {
        let configured = [("X-Team".to_owned(), vec!["café".to_owned()])].into();
        let handler =
            HttpHandler { url: String::new(), method: String::new(), headers: configured, tls_skip_verify: false };
        assert_eq!(headers(&handler, 1).expect("valid headers")["x-team"].as_bytes(), "café".as_bytes());
    }
}
