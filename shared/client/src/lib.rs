//! The HTTP client for Consul's API, used by the CLI commands and the console.
//!
//! A [`Client`] is built from [`Settings`] and makes a [`Request`], which returns an [`Answer`]. Requests have a time
//! limit and bodies a size limit, except for streams, which are read in chunks. Redirects are not followed.

pub mod blocking;
mod error;
pub mod identity;
mod large_json;
mod settings;
pub mod sse;
#[cfg(test)]
mod tests;
mod tls_failure;
pub mod verifier;
pub mod x509;

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
pub use error::{Error, Failure, FileError};
use identity::IdentityError;
use reqwest::Method;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderName, HeaderValue};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::SingleCertAndKey;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use settings::{ADDRESS_DEFAULT, Settings, ca_files};
use shared_api::query;
use shared_go::url;
use shared_text::encoding;
pub use tls_failure::{explain_alert, explain_certificate};
use verifier::Verifier;

/// Longer than an agent takes for a write that waits for a leader, or for a join with several addresses.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Large enough for the export of a large KV tree, and small enough to protect the memory.
const BODY_BYTES_MAX: usize = 512 << 20;
/// The part of an error response that is read.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// A client of one agent. Clones are cheap and share connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    /// The base URL: `http://127.0.0.1:8500`, or `unix:///path`.
    base: String,
    /// The base URL in messages. Consul: the path of a Unix socket stands for the host.
    shown: String,
    /// The base URL of requests. Has the host name of `tls_server_name`, if that is set.
    target: String,
    host: String,
    port: u16,
    /// The path of the agent's Unix socket.
    socket: Option<String>,
    basic_auth: Option<(String, String)>,
}

impl Client {
    /// Reads the files that the settings name. Opens no connection.
    pub fn new(settings: &Settings) -> Result<Self, Error> {
        let token = settings.effective_token()?;
        let (scheme, authority) = settings.endpoint()?;
        let base = format!("{scheme}://{authority}");
        let url = reqwest::Url::parse(&base).map_err(|e| Error::Settings(format!("parse \"{base}\": {e}")))?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let port = url.port_or_known_default().unwrap_or(80);
        let mut builder = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .tls_info(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_keepalive(Duration::from_secs(30))
            .default_headers(headers(token.as_deref())?);
        if host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
            // Like Go, uses no proxy for loopback addresses.
            builder = builder.no_proxy();
        }
        builder = builder.tls_backend_preconfigured(tls(settings, scheme == "https")?);
        let mut target = base.clone();
        // A URL with an IP address would lead there. The verifier checks that kind of name.
        if let (Some(name), "https") = (settings.server_name().filter(|name| name.parse::<IpAddr>().is_err()), scheme) {
            target = format!("https://{name}:{port}");
            builder = builder.resolve_to_addrs(name, &resolve(&host, port));
        }
        let socket = settings.unix_socket().map(str::to_owned);
        let (mut base, mut shown) = (base.clone(), base);
        if let Some(path) = &socket {
            if cfg!(not(unix)) {
                return Err(Error::Settings(format!(
                    "cannot use the Unix socket {path} on this system: give host:port"
                )));
            }
            #[cfg(unix)]
            {
                builder = builder.unix_socket(path.clone());
            }
            (base, shown) = (format!("unix://{path}"), format!("http://{}", url::query(path)));
        }
        let http = builder.build().map_err(|e| Error::Settings(innermost(&e)))?;
        Ok(Self { http, base, shown, target, host, port, socket, basic_auth: settings.basic_auth.clone() })
    }

    /// The base URL: `http://127.0.0.1:8500`, or `unix:///path`.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// The host of the agent's address, without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    pub fn get(&self, path: &str) -> Request<'_> {
        self.request(Method::GET, "Get", path)
    }

    pub fn put(&self, path: &str) -> Request<'_> {
        self.request(Method::PUT, "Put", path)
    }

    pub fn post(&self, path: &str) -> Request<'_> {
        self.request(Method::POST, "Post", path)
    }

    pub fn delete(&self, path: &str) -> Request<'_> {
        self.request(Method::DELETE, "Delete", path)
    }

    /// `path` is not escaped yet: `/v1/kv/a b`.
    fn request(&self, method: Method, verb: &'static str, path: &str) -> Request<'_> {
        Request {
            client: self,
            method,
            verb,
            path: url::path(path),
            parameters: Vec::new(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            file: None,
            limit: Some(TIMEOUT_DEFAULT),
        }
    }
}

fn headers(token: Option<&str>) -> Result<HeaderMap, Error> {
    let mut headers = HeaderMap::new();
    if let Some(token) = token {
        let mut value = HeaderValue::from_str(token)
            .map_err(|_| Error::Settings("the token holds characters that no header can carry".to_owned()))?;
        value.set_sensitive(true);
        headers.insert(HeaderName::from_static(query::TOKEN), value);
    }
    Ok(headers)
}

fn tls(settings: &Settings, is_tls: bool) -> Result<rustls::ClientConfig, Error> {
    let mut cas = Vec::new();
    for (path, pem) in settings.ca_certificates()? {
        let found: Vec<_> = CertificateDer::pem_slice_iter(&pem).flatten().collect();
        if found.is_empty() {
            return Err(Error::File { what: settings.ca_error_prefix(), cause: no_pem(&path, pem) });
        }
        cas.extend(found);
    }
    let identity = settings.identity()?;
    let trust = match (is_tls, settings.is_verified) {
        // Does not read the host's certificates for plain HTTP.
        (false, _) => Verifier::with_roots([]),
        (true, false) => Verifier::insecure(),
        (true, true) if cas.is_empty() => Verifier::system(),
        (true, true) => Verifier::with_roots(cas),
    };
    let trust = match settings.server_name().and_then(|name| name.parse::<IpAddr>().ok()) {
        Some(address) => trust.for_name(ServerName::from(address)),
        None => trust,
    };
    let builder = Arc::new(trust).into_config();
    let mut config = match identity.filter(|_| is_tls) {
        None => builder.with_no_client_auth(),
        Some(pem) => {
            let identity = identity::load(&pem, &pem).map_err(|error| {
                let [key, certificate] =
                    [&settings.client_key, &settings.client_cert].map(|file| file.clone().unwrap_or_default());
                let cause = match error {
                    IdentityError::NoCertificate => no_pem(&certificate, pem.clone()).to_string(),
                    IdentityError::NoKey => format!("{error} in: {}", key.display()),
                    IdentityError::OtherKey => format!("{} is not the key of {}", key.display(), certificate.display()),
                    _ => format!("{} with the key {}: {error}", certificate.display(), key.display()),
                };
                Error::Settings(format!("load client certificate: {cause}"))
            })?;
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))
        }
    };
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}

fn no_pem(path: &Path, content: Vec<u8>) -> FileError {
    FileError::NoPem { path: path.to_owned(), fault: encoding::decode(content).err() }
}

/// Resolves a host name. Blocks.
fn resolve(host: &str, port: u16) -> Vec<SocketAddr> {
    use std::net::ToSocketAddrs;
    (host, port).to_socket_addrs().map(Iterator::collect).unwrap_or_default()
}

fn innermost(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}

/// A request that is not sent yet.
#[derive(Debug)]
pub struct Request<'a> {
    client: &'a Client,
    method: Method,
    verb: &'static str,
    path: String,
    parameters: Vec<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
    /// Sent instead of the body.
    file: Option<std::fs::File>,
    limit: Option<Duration>,
}

impl Request<'_> {
    /// Adds a parameter. A flag such as `stale` has the value "".
    #[must_use]
    pub fn query(mut self, name: &str, value: impl ToString) -> Self {
        self.parameters.push((name.to_owned(), value.to_string()));
        self
    }

    /// Adds a parameter if it has a value.
    #[must_use]
    pub fn query_some(self, name: &str, value: Option<impl ToString>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Adds a header. The name must be in lower case.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: &str) -> Self {
        if let Ok(value) = HeaderValue::from_str(value) {
            self.headers.insert(HeaderName::from_static(name), value);
        }
        self
    }

    #[must_use]
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    /// Sends the rest of a file, of any size.
    #[must_use]
    pub fn body_file(mut self, file: std::fs::File) -> Self {
        self.file = Some(file);
        self
    }

    #[must_use]
    pub fn json_body(self, body: &impl Serialize) -> Self {
        let text = serde_json::to_vec(body).expect("the API's types are plain data");
        self.header("content-type", "application/json").body(text)
    }

    /// Sets the time limit for the response and its body. Default: 60 s.
    #[must_use]
    pub fn within(mut self, limit: Duration) -> Self {
        self.limit = Some(limit);
        self
    }

    /// For an endless response: only connecting has a time limit, and the body is not compressed.
    #[must_use]
    pub fn streaming(mut self) -> Self {
        self.limit = None;
        self.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        self
    }

    /// The path and the query string, with its parameters sorted by name as Go does.
    fn path_and_query(&self) -> String {
        let mut parameters = self.parameters.clone();
        parameters.sort_by(|a, b| a.0.cmp(&b.0));
        let pairs: Vec<String> =
            parameters.iter().map(|(name, value)| format!("{}={}", url::query(name), url::query(value))).collect();
        if pairs.is_empty() { self.path.clone() } else { format!("{}?{}", self.path, pairs.join("&")) }
    }

    /// Sends the request, and returns a response of any status.
    pub async fn send_any(mut self) -> Result<Answer, Error> {
        // An agent redirects such paths to the one without empty segments. Only reads may be redirected: a redirected
        // write would become a read.
        while self.method == Method::GET && self.path.contains("//") {
            self.path = self.path.replace("//", "/");
        }
        let path_and_query = self.path_and_query();
        let shown = format!("{}{path_and_query}", self.client.shown);
        let url = reqwest::Url::parse(&format!("{}{path_and_query}", self.client.target))
            .map_err(|e| Error::Settings(format!("parse \"{shown}\": {e}")))?;
        if url.path() != self.path || self.path.contains("//") {
            return Err(Error::Path(self.path));
        }
        let client = self.client;
        let mut request = client.http.request(self.method, url).headers(self.headers);
        if let Some((user, password)) = &client.basic_auth {
            request = request.basic_auth(user, Some(password));
        }
        if let Some(limit) = self.limit {
            request = request.timeout(limit);
        }
        if let Some(file) = self.file {
            request = request.body(tokio::fs::File::from_std(file));
        } else if !self.body.is_empty() {
            request = request.body(self.body);
        }
        match request.send().await {
            Ok(response) => Ok(Answer { response, verb: self.verb, url: shown }),
            Err(error) => {
                let address = client.first_address().await;
                let failure = Failure::from_chain(&error, &address, &client.host);
                Err(Error::Request { method: self.verb, url: shown, failure })
            }
        }
    }

    /// Sends the request. A response without success is an error with its text.
    pub async fn send(self) -> Result<Answer, Error> {
        let answer = self.send_any().await?;
        if answer.response.status().is_success() { Ok(answer) } else { Err(answer.into_error().await) }
    }

    /// Sends the request, and decodes the response's JSON.
    pub async fn json<T: DeserializeOwned>(self) -> Result<T, Error> {
        self.send().await?.json().await
    }

    /// Like [`Self::json`], but returns none for status 404.
    pub async fn json_if_found<T: DeserializeOwned>(self) -> Result<Option<T>, Error> {
        match self.send().await {
            Ok(answer) => answer.json().await.map(Some),
            Err(Error::Status { code: 404, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Client {
    /// The address that a connection tries first, for error messages.
    async fn first_address(&self) -> String {
        if let Some(path) = &self.socket {
            return path.clone();
        }
        let named = shared_go::addr::host_port(&self.host, self.port);
        if self.host.parse::<std::net::IpAddr>().is_ok() {
            return named;
        }
        let found =
            tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::lookup_host((self.host.as_str(), self.port))).await;
        match found {
            Ok(Ok(mut addresses)) => addresses.next().map_or(named, |first| first.to_string()),
            _ => named,
        }
    }
}

/// A response whose body was not read yet.
#[derive(Debug)]
pub struct Answer {
    response: reqwest::Response,
    verb: &'static str,
    url: String,
}

impl Answer {
    pub fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// The value of a header. Names are in [`shared_api::query`].
    pub fn header(&self, name: &str) -> Option<&str> {
        self.response.headers().get(name)?.to_str().ok()
    }

    /// The agent's certificate in DER, with HTTPS.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.response.extensions().get::<reqwest::tls::TlsInfo>()?.peer_certificate()
    }

    /// `X-Consul-Index`.
    pub fn index(&self) -> Option<u64> {
        self.header(query::INDEX)?.parse().ok()
    }

    /// `X-Consul-KnownLeader`.
    pub fn knows_leader(&self) -> Option<bool> {
        self.header(query::KNOWN_LEADER)?.parse().ok()
    }

    /// `X-Consul-LastContact`, in milliseconds.
    pub fn last_contact_ms(&self) -> Option<u64> {
        self.header(query::LAST_CONTACT)?.parse().ok()
    }

    /// The next chunk of the body. None at its end. Cancel-safe.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        self.response.chunk().await.map_err(|error| {
            let failure = Failure::from_chain(&error, "", "");
            Error::Request { method: self.verb, url: self.url.clone(), failure }
        })
    }

    /// The whole body, up to 512 MiB.
    pub async fn bytes(self) -> Result<Bytes, Error> {
        let url = self.url.clone();
        match self.bounded(BODY_BYTES_MAX).await? {
            (body, true) => Ok(body),
            (_, false) => Err(too_large(url)),
        }
    }

    pub async fn text(self) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&self.bytes().await?).into_owned())
    }

    pub async fn json<T: DeserializeOwned>(self) -> Result<T, Error> {
        decode(self.url.clone(), &self.bytes().await?)
    }

    /// Up to `limit` bytes of the body, and whether these are all.
    async fn bounded(mut self, limit: usize) -> Result<(Bytes, bool), Error> {
        let mut body = BytesMut::new();
        while let Some(chunk) = self.chunk().await? {
            let remaining = limit - body.len();
            if chunk.len() > remaining {
                body.extend_from_slice(&chunk[..remaining]);
                return Ok((body.freeze(), false));
            }
            body.extend_from_slice(&chunk);
        }
        Ok((body.freeze(), true))
    }

    /// Converts an unsuccessful response to an error.
    pub async fn into_error(self) -> Error {
        let code = self.status();
        let body = match self.bounded(ERROR_BYTES_MAX).await {
            Ok((body, _)) => String::from_utf8_lossy(&body).into_owned(),
            Err(error) => return error,
        };
        Error::Status { code, body }
    }
}

fn too_large(url: String) -> Error {
    Error::Decode { url, cause: format!("larger than {BODY_BYTES_MAX} bytes") }
}

fn decode<T: DeserializeOwned>(url: String, body: &[u8]) -> Result<T, Error> {
    // Go encodes an empty list or map as null.
    let read = match serde_json::from_slice(body) {
        Err(error) if body.trim_ascii() == b"null" => {
            serde_json::from_str("[]").or_else(|_| serde_json::from_str("{}")).map_err(|_| error)
        }
        read => read,
    };
    read.map_err(|error| Error::Decode { url, cause: error.to_string() })
}
