//! HTTP checks: one request as Consul sends it. 2xx passes, 429 warns, anything else is critical.
//!
//! The client is written for checks alone. It accepts every response that Go's client accepts, because a service may be
//! healthy and yet no proper HTTP server.

mod output;
pub(crate) mod proxy;
mod response;
#[cfg(test)]
mod tests;
mod url;

use std::collections::BTreeMap;
use std::time::Duration;

use agent_config::check_definition::Http;
use agent_store::command::CheckStatus;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use shared_go::url::masked;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::time::timeout;

use self::output::Output;
use self::proxy::{Proxy, ProxyError};
use self::response::{Head, ResponseError, read_body, read_head};
use self::url::{Url, UrlError};
use super::clients::{Clients, Stream};
use super::connect::{self, DialError};
use super::tls_error::TlsError;

/// The most redirects that a check follows, as in Go's HTTP client.
const REDIRECTS_MAX: usize = 10;
/// Headers that are not copied from the check's definition: `encode` writes them itself or, as Go does, omits them.
const OWN_HEADERS: [&str; 5] = ["Content-Length", "Host", "Trailer", "Transfer-Encoding", "User-Agent"];
/// Headers with credentials, which are not sent to another host after a redirect.
const SECRET_HEADERS: [&str; 4] = ["authorization", "cookie", "cookie2", "www-authenticate"];
/// The error text of Go's HTTP client for a timeout while reading the body.
const BODY_TIMEOUT: &str = "context deadline exceeded (Client.Timeout or context cancellation while reading body)";

pub(crate) async fn run(
    id: &str,
    clients: &Clients,
    check: &Http,
    limit: Duration,
    output_max: usize,
) -> (CheckStatus, String) {
    let mut request = match Request::new(check) {
        Ok(request) => request,
        Err(error) => return (CheckStatus::Critical, error.to_string()),
    };
    let mut response = None;
    let ended = timeout(limit, request.follow(clients, output_max, &mut response)).await;
    // The status code counts even if the body is incomplete or too slow.
    if let Some((head, output)) = response {
        if ended.is_err() {
            tracing::warn!(target: "agent", check = %id, error = BODY_TIMEOUT, "Check error while reading body");
        }
        let status = match head.code {
            200..=299 => CheckStatus::Passing,
            429 => CheckStatus::Warning,
            _ => CheckStatus::Critical,
        };
        let body = without_query(output.into_text(), &check.url);
        return (status, format!("HTTP {} {}: {} Output: {body}", check.method, masked(&check.url), head.status));
    }
    let error = ended.ok().and_then(Result::err).unwrap_or(HttpError::Timeout);
    (CheckStatus::Critical, format!("{} {:?}: {error}", capitalised(&check.method), masked(&request.url.to_string())))
}

/// Masks the URL's query in a body, since error pages and redirects often repeat it.
fn without_query(body: String, url: &str) -> String {
    match url.find('?') {
        Some(start) => body.replace(&url[start..], &masked(&url[start..])),
        None => body,
    }
}

/// Why a check has no response.
#[derive(Debug, thiserror::Error)]
enum HttpError {
    #[error("net/http: invalid method {0:?}")]
    InvalidMethod(String),
    #[error("parse {url:?}: {cause}")]
    InvalidUrl { url: String, cause: UrlError },
    #[error("unsupported protocol scheme {0:?}")]
    UnsupportedScheme(String),
    #[error("http: no Host in request URL")]
    NoHost,
    #[error("net/http: invalid header field name {0:?}")]
    InvalidHeaderName(String),
    #[error("net/http: invalid header field value for {0:?}")]
    InvalidHeaderValue(String),
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Proxy(#[from] ProxyError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Response(#[from] ResponseError),
    #[error("context deadline exceeded (Client.Timeout exceeded while awaiting headers)")]
    Timeout,
    #[error("failed to parse Location header {location:?}: parse {location:?}: {cause}")]
    InvalidLocation { location: String, cause: UrlError },
    #[error("stopped after {REDIRECTS_MAX} redirects")]
    TooManyRedirects,
}

/// The next request: that of the check, or the one after a redirect.
struct Request<'a> {
    check: &'a Http,
    method: String,
    url: Url,
    headers: BTreeMap<String, Vec<String>>,
    body: &'a str,
    /// The `host:port` of the check's own URL, before any redirect.
    origin: String,
}

/// The head and body of a response; `None` until the head has arrived.
type Response = Option<(Head, Output)>;

impl<'a> Request<'a> {
    fn new(check: &'a Http) -> Result<Self, HttpError> {
        if !is_token(&check.method) {
            return Err(HttpError::InvalidMethod(check.method.clone()));
        }
        let url = Url::parse(&check.url).map_err(|_| {
            let url = masked(&check.url);
            HttpError::InvalidUrl { cause: UrlError::of_masked(&url), url }
        })?;
        let method = check.method.clone();
        let headers = check.header.clone();
        let origin = url.address();
        Ok(Self { check, method, url, headers, body: &check.body, origin })
    }

    /// Sends the request and follows redirects. Sets `response` once its head has arrived.
    async fn follow(&mut self, clients: &Clients, output_max: usize, response: &mut Response) -> Result<(), HttpError> {
        for _ in 0..REDIRECTS_MAX {
            self.send(clients, output_max, response).await?;
            let Some((head, _)) = response.take_if(|(head, _)| self.follows(head)) else {
                return Ok(());
            };
            self.redirect(head.header("location").unwrap_or_default(), head.code >= 307)?;
        }
        Err(HttpError::TooManyRedirects)
    }

    fn follows(&self, head: &Head) -> bool {
        head.is_redirect() && !self.check.disable_redirects
    }

    fn redirect(&mut self, location: &str, keeps_method: bool) -> Result<(), HttpError> {
        let reference = Url::parse(location).map_err(|_| {
            let location = masked(location);
            HttpError::InvalidLocation { cause: UrlError::of_masked(&location), location }
        })?;
        // Go: only a location without a scheme keeps the check's own `Host`.
        if !reference.scheme.is_empty() {
            self.headers.remove("Host");
        }
        let to = self.url.join(reference);
        let from = std::mem::replace(&mut self.url, to);
        if !keeps_method {
            self.body = "";
            if self.method != "GET" && self.method != "HEAD" {
                "GET".clone_into(&mut self.method);
            }
        }
        let address = self.url.address();
        if address != self.origin && !address.ends_with(&format!(".{}", self.origin)) {
            self.headers.retain(|name, _| !SECRET_HEADERS.iter().any(|secret| secret.eq_ignore_ascii_case(name)));
        }
        if from.scheme == "https" && self.url.scheme == "http" {
            self.headers.remove("Referer");
        } else {
            self.headers.insert("Referer".to_owned(), vec![from.without_user().to_string()]);
        }
        Ok(())
    }

    async fn send(&self, clients: &Clients, output_max: usize, response: &mut Response) -> Result<(), HttpError> {
        let is_tls = match self.url.scheme.as_str() {
            "http" => false,
            "https" => true,
            other => return Err(HttpError::UnsupportedScheme(other.to_owned())),
        };
        if self.url.host.is_empty() {
            return Err(HttpError::NoHost);
        }
        let proxy = clients.proxies.choose(&self.url);
        // With TLS the proxy only opens a tunnel, and the request is the same as without it.
        let request = self.encode(if is_tls { None } else { proxy })?;
        let address = self.url.address();
        let stream: Box<dyn Stream> = if is_tls {
            clients.connect_tls(&address, proxy, &self.check.tls).await?
        } else if let Some(proxy) = proxy {
            Box::new(proxy.open().await?)
        } else {
            Box::new(connect::open(&address).await?)
        };
        exchange(stream, self, &request, output_max, response).await
    }

    /// Encodes the request's head and body, with the headers in Go's order. Consul: header names are case-sensitive
    /// here. A request to a `proxy` has the whole URL, and the proxy's login.
    fn encode(&self, proxy: Option<&Proxy>) -> Result<Vec<u8>, HttpError> {
        let own = |name: &str| {
            let value = self.headers.get(name).and_then(|values| values.first());
            value.map(|value| value.trim()).filter(|value| !value.is_empty())
        };
        let host = own("Host").map_or_else(|| self.url.host_header(), str::to_owned);
        let origin = if proxy.is_some() { format!("http://{host}") } else { String::new() };
        let mut head = format!("{} {origin}{} HTTP/1.1\r\nHost: {host}\r\n", self.method, self.url.target());
        let mut add = |name: &str, value: &str| head.extend([name, ": ", value, "\r\n"]);
        add("User-Agent", own("User-Agent").unwrap_or("Consul Health Check"));
        if !self.body.is_empty() || ["POST", "PUT", "PATCH"].contains(&self.method.as_str()) {
            add("Content-Length", &self.body.len().to_string());
        }
        let mut headers = self.headers.clone();
        let mut set = |name: &str, value: String| drop(headers.insert(name.to_owned(), vec![value]));
        if own("Accept").is_none() {
            set("Accept", "text/plain, text/*, */*".to_owned());
        }
        if let (Some(user), None) = (self.url.credentials(), own("Authorization")) {
            set("Authorization", format!("Basic {}", BASE64_STANDARD.encode(user)));
        }
        for (name, values) in &headers {
            if !is_token(name) {
                return Err(HttpError::InvalidHeaderName(name.clone()));
            }
            for value in values {
                if value.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
                    return Err(HttpError::InvalidHeaderValue(name.clone()));
                }
                if !OWN_HEADERS.contains(&name.as_str()) {
                    add(name, value.trim());
                }
            }
        }
        if own("Accept-Encoding").is_none() && own("Range").is_none() && self.method != "HEAD" {
            add("Accept-Encoding", "gzip");
        }
        add("Connection", "close");
        head.extend(proxy.map(Proxy::authorization));
        Ok([head.as_bytes(), b"\r\n", self.body.as_bytes()].concat())
    }
}

/// Sends and reads concurrently, because some servers respond before they have read the request.
async fn exchange(
    stream: Box<dyn Stream>,
    request: &Request<'_>,
    encoded: &[u8],
    output_max: usize,
    response: &mut Response,
) -> Result<(), HttpError> {
    let (read, mut write) = tokio::io::split(stream);
    let mut read = BufReader::new(read);
    let send = async {
        // Write errors are ignored, because the reading side reports the failure, or finds a response that was sent
        // early.
        let _ = write.write_all(encoded).await;
        let _ = write.flush().await;
        std::future::pending().await
    };
    let receive = async {
        let head = read_head(&request.method, &mut read).await?;
        let output = Output::new(output_max, head.header("content-encoding"));
        let (head, output) = response.insert((head, output));
        if !request.follows(head) {
            read_body(head, &mut read, output).await;
        }
        Ok(())
    };
    tokio::select! {
        received = receive => received,
        () = send => Ok(()),
    }
}

/// Whether `text` is a token of RFC 9110, as names of methods and headers are.
fn is_token(text: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    !text.is_empty() && text.bytes().all(is_part)
}

/// Returns the method as Go writes it in errors: `Get` for `GET`.
fn capitalised(method: &str) -> String {
    let (first, rest) = method.split_at(method.chars().next().map_or(0, char::len_utf8));
    format!("{}{}", first.to_uppercase(), rest.to_lowercase())
}
