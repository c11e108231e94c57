//! The HTTP client for Consul's API, used by the CLI commands and the console.
//!
//! A [`Client`] is built from [`Settings`] and makes a [`Request`], which returns an [`Answer`]. Requests have a time
//! limit and bodies a size limit, except for streams, which are read in chunks. Redirects are not followed.
//!
//! Large futures are boxed, because an `async fn` is compiled again in each package that awaits it.

mod askpass;
pub mod blocking;
mod error;
mod large_json;
mod pacing;
mod rate_limit;
mod scope;
mod settings;
pub mod sse;
mod ssh;
#[cfg(test)]
mod tests;
mod transport;
mod trust;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use askpass::answer_ssh_prompt;
use bytes::{Bytes, BytesMut};
pub use error::{Error, Failure, FileError};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use pacing::Pacing;
use reqwest::header::{ACCEPT_ENCODING, HeaderMap, HeaderName, HeaderValue, MAX_FORWARDS};
use reqwest::{Method, StatusCode};
use scope::Scope;
use serde::Serialize;
use serde::de::DeserializeOwned;
pub use settings::{Settings, without_port};
use shared_api::{address, query};
use shared_go::addr::host_port;
use shared_go::url;
use transport::Transport;
pub use transport::set_user_agent;
pub use trust::Recipients;

/// The default time limit of a request. It is longer than an agent takes for a write that waits for a leader, or for a
/// join with several addresses.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);
/// The most times that a request is sent through a load balancer in order to reach a particular node.
pub const BALANCER_ATTEMPTS_MAX: usize = 32;
/// Large enough for the export of a large KV tree, and small enough to protect the memory.
const BODY_BYTES_MAX: usize = 512 << 20;
/// The part of an error response that is read.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// A client of one agent. Clones are cheap and share connections.
#[derive(Clone, Debug)]
pub struct Client {
    transport: Arc<Transport>,
    address: String,
    scope: Scope,
    is_balanced: bool,
    pacing: Option<Arc<Pacing>>,
    /// The base URL: `http://127.0.0.1:8500`, or `unix:///path`.
    base: String,
    /// The base URL in messages. Consul: the path of a Unix socket stands for the host.
    shown: String,
    /// The base URL of requests. With TLS, its host is `tls_server_name`, if that is set and is not an IP address.
    target: String,
    /// The path under which a proxy serves the API, or empty.
    prefix: String,
    basic_auth: Option<(String, String)>,
    withholds_secrets: bool,
}

impl Client {
    /// Reads the files that the settings name. Opens no connection.
    pub fn new(settings: &Settings) -> Result<Self, Error> {
        Self::pinned(settings, None)
    }

    /// Like [`Self::new`], but connects to `peer`, if given, instead of resolving the host name.
    pub fn pinned(settings: &Settings, peer: Option<SocketAddr>) -> Result<Self, Error> {
        let withholds_secrets = settings.withholds_secrets();
        if withholds_secrets && address::is_ssh(&settings.address) {
            return Err(Error::LoginWithheld);
        }
        let settings = &settings.as_sent();
        let token = settings.effective_token()?;
        let (scheme, authority) = settings.endpoint()?;
        let base = format!("{scheme}://{authority}");
        let url = reqwest::Url::parse(&base)
            .map_err(|e| Error::Settings(format!("parse \"{}\": {e}", url::masked(&base))))?;
        let scope = Scope::of(&settings.address)?;
        let transport = Arc::new(Transport::new(settings, &url, token.as_deref(), peer)?);
        let prefix = url.path().trim_end_matches('/').to_owned();
        let target = match &transport.alias {
            Some((name, _)) if *name != transport.host => {
                format!("https://{}{prefix}", host_port(name, transport.port))
            }
            _ => base.clone(),
        };
        let is_tcp = settings.unix_socket().is_none() && transport.tunnel.is_none();
        let base = if is_tcp { base } else { address::gateway(&settings.address).to_owned() };
        let shown = match settings.unix_socket() {
            Some(path) => format!("http://{}", url::query(path)),
            None if is_tcp => url::masked(&base),
            None => base.clone(),
        };
        let address = settings.address.clone();
        Ok(Self {
            transport,
            address,
            scope,
            is_balanced: false,
            pacing: None,
            base,
            shown,
            target,
            prefix,
            basic_auth: settings.basic_auth.clone(),
            withholds_secrets,
        })
    }

    /// Whether requests are sent without the configured token, because the address is not trusted.
    pub fn withholds_secrets(&self) -> bool {
        self.withholds_secrets
    }

    /// The base URL: `http://127.0.0.1:8500`, or `unix:///path`.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// The host of the agent's address, without brackets.
    pub fn host(&self) -> &str {
        &self.transport.host
    }

    /// The address of the settings, with its node or datacenter.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// A client for the agent of this node, through the same connections.
    #[must_use]
    pub fn for_node(&self, node: &str) -> Self {
        Self { address: address::with_node(&self.address, node), scope: Scope::node(node), ..self.clone() }
    }

    /// Like [`Self::for_node`], for an address that is a load balancer. Requests are repeated until the balancer leads
    /// to the node. Only if it never does are they relayed, because the relaying agent may itself be cut off.
    #[must_use]
    pub fn for_balanced_node(&self, node: &str) -> Self {
        Self { is_balanced: true, ..self.for_node(node) }
    }

    /// A client for whichever agent answers, through the same connections.
    #[must_use]
    pub fn gateway(&self) -> Self {
        Self { address: address::gateway(&self.address).to_owned(), scope: Scope::AnyAgent, ..self.clone() }
    }

    /// A client for many concurrent requests, which share a few connections. The time limit of a request begins only
    /// when it is sent.
    #[must_use]
    pub fn paced(self) -> Self {
        Self { pacing: Some(Arc::new(Pacing::new())), ..self }
    }

    pub fn port(&self) -> u16 {
        self.transport.port
    }

    /// Opens the ssh tunnel, if the address has one. This is the only call during which `ssh` may prompt at the
    /// terminal, and its messages go to standard error.
    pub fn log_in(&self) -> BoxFuture<'_, Result<(), Failure>> {
        self.open_tunnel(ssh::Prompts::Allowed, Duration::MAX)
    }

    /// Opens the ssh tunnel, if the address has one, for requests whose time limit is too short for a login.
    pub fn wait_for_login(&self, limit: Duration) -> BoxFuture<'_, Result<(), Error>> {
        let failed = |failure| Error::Request { method: "Forward", url: self.shown.clone(), failure };
        self.open_tunnel(ssh::Prompts::Refused, limit).map(move |opened| opened.map_err(failed)).boxed()
    }

    fn open_tunnel(&self, prompts: ssh::Prompts, limit: Duration) -> BoxFuture<'_, Result<(), Failure>> {
        async move {
            let Some(tunnel) = &self.transport.tunnel else { return Ok(()) };
            tunnel.open(prompts, limit).await
        }
        .boxed()
    }

    /// Opens a tunnel to another port on the agent's loopback, and returns its Unix socket. None without `ssh://`.
    pub fn forward(&self, port: u16) -> BoxFuture<'_, Result<Option<PathBuf>, Error>> {
        async move {
            let Some(tunnel) = &self.transport.tunnel else { return Ok(None) };
            let tunnel = tunnel.to_port(port)?;
            let failed = |failure| Error::Request { method: "Forward", url: self.shown.clone(), failure };
            tunnel.open(ssh::Prompts::Refused, TIMEOUT_DEFAULT).await.map_err(failed)?;
            Ok(Some(tunnel.socket()))
        }
        .boxed()
    }

    /// Makes later requests open new connections, which a load balancer may lead to other agents.
    pub fn reconnect(&self) {
        self.transport.reconnect();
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

    /// Begins a request. `path` is not escaped yet, as in `/v1/kv/a b`.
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
    /// A file whose content is sent instead of `body`.
    file: Option<std::fs::File>,
    limit: Option<Duration>,
}

impl<'a> Request<'a> {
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
    pub fn send_any(mut self) -> BoxFuture<'a, Result<Answer, Error>> {
        async move {
            // An agent redirects such paths to the one without empty segments. Only reads may be redirected: a
            // redirected write would become a read.
            while self.method == Method::GET && self.path.contains("//") {
                self.path = self.path.replace("//", "/");
            }
            let client = self.client;
            let is_for_node = client.scope.apply(&self.method, &mut self.path, &mut self.parameters)?;
            if !is_for_node {
                return self.send_patiently().await;
            }
            // Through a balancer, the request is repeated until it reaches the wanted node. That is safe even for a
            // write: any other agent refuses it before doing any work.
            if client.is_balanced {
                self.headers.insert(MAX_FORWARDS, HeaderValue::from(0));
            }
            for attempt in 1..BALANCER_ATTEMPTS_MAX {
                if attempt > BALANCER_ATTEMPTS_MAX / 2 {
                    self.headers.remove(MAX_FORWARDS);
                }
                let answer = scope::relayed(self.send_patiently().await)?;
                if answer.response.status() != StatusCode::MISDIRECTED_REQUEST {
                    return Ok(answer);
                }
                // Some balancers choose an agent for each request, others for each connection.
                if attempt % 2 == 0 || answer.bounded(ERROR_BYTES_MAX).await.is_err() {
                    client.reconnect();
                }
            }
            scope::relayed(self.send_patiently().await)
        }
        .boxed()
    }

    /// Sends the request again while it is refused for its rate. The pauses take up to half of its time limit.
    async fn send_patiently(&mut self) -> Result<Answer, Error> {
        // A file is read while it is sent, so it can be sent only once.
        let mut patience = self.limit.filter(|_| self.file.is_none()).unwrap_or_default() / 2;
        let mut refusals = 0;
        loop {
            let mut answer = self.send_once().await?;
            let pause = rate_limit::pause(&mut answer, refusals).await?;
            let Some(pause) = pause.filter(|pause| *pause <= patience) else { return Ok(answer) };
            tokio::time::sleep(pause).await;
            patience -= pause;
            refusals += 1;
        }
    }

    async fn send_once(&mut self) -> Result<Answer, Error> {
        let client = self.client;
        let path_and_query = self.path_and_query();
        let shown = format!("{}{path_and_query}", client.shown);
        let url = reqwest::Url::parse(&format!("{}{path_and_query}", client.target))
            .map_err(|e| Error::Settings(format!("parse \"{shown}\": {e}")))?;
        if url.path().strip_prefix(&client.prefix) != Some(&self.path) || self.path.contains("//") {
            return Err(Error::Path(self.path.clone()));
        }
        let mut request = client.transport.pool()?.request(self.method.clone(), url).headers(self.headers.clone());
        if let Some((user, password)) = &client.basic_auth {
            request = request.basic_auth(user, Some(password));
        }
        if let Some(limit) = self.limit {
            request = request.timeout(limit);
        }
        if let Some(file) = self.file.take() {
            request = request.body(tokio::fs::File::from_std(file));
        } else if !self.body.is_empty() {
            request = request.body(self.body.clone());
        }
        let sending = client.transport.send(request, self.limit);
        let result = match &client.pacing {
            Some(pacing) => pacing.run(sending).boxed().await,
            None => sending.await,
        };
        match result {
            Ok(response) => Ok(Answer { response, peeked: None, verb: self.verb, url: shown }),
            Err(failure) => Err(Error::Request { method: self.verb, url: shown, failure }),
        }
    }

    /// Sends the request. A response without success is an error with its text.
    pub fn send(self) -> BoxFuture<'a, Result<Answer, Error>> {
        async move {
            let answer = self.send_any().await?;
            if answer.response.status().is_success() { Ok(answer) } else { Err(answer.into_error().await) }
        }
        .boxed()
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

/// A response whose body was not read yet.
#[derive(Debug)]
pub struct Answer {
    response: reqwest::Response,
    /// The first chunk of the body, if it has been read already.
    peeked: Option<Bytes>,
    verb: &'static str,
    url: String,
}

impl Answer {
    pub fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// The value of a header. Names are in [`shared_api::query`].
    pub fn header(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.response.headers().get(name)?.as_bytes()).ok()
    }

    /// The agent's certificate in DER, with HTTPS.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        self.response.extensions().get::<reqwest::tls::TlsInfo>()?.peer_certificate()
    }

    /// The other end of the connection, if that is TCP.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        self.response.remote_addr()
    }

    /// The response's `X-Consul-Index`.
    pub fn index(&self) -> Option<u64> {
        self.header(query::INDEX)?.parse().ok()
    }

    /// The response's `X-Consul-KnownLeader`.
    pub fn knows_leader(&self) -> Option<bool> {
        self.header(query::KNOWN_LEADER)?.parse().ok()
    }

    /// `X-Consul-LastContact`, in milliseconds.
    pub fn last_contact_ms(&self) -> Option<u64> {
        self.header(query::LAST_CONTACT)?.parse().ok()
    }

    /// The next chunk of the body. None at its end. Cancel-safe.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        if let Some(chunk) = self.peeked.take() {
            return Ok(Some(chunk));
        }
        self.response.chunk().await.map_err(|error| {
            let failure = Failure::from_chain(&error, "", "");
            Error::Request { method: self.verb, url: self.url.clone(), failure }
        })
    }

    /// The whole body, up to 512 MiB.
    pub fn bytes(self) -> BoxFuture<'static, Result<Bytes, Error>> {
        async move {
            let url = self.url.clone();
            match self.bounded(BODY_BYTES_MAX).await? {
                (body, true) => Ok(body),
                (_, false) => Err(too_large(url)),
            }
        }
        .boxed()
    }

    pub async fn text(self) -> Result<String, Error> {
        Ok(String::from_utf8_lossy(&self.bytes().await?).into_owned())
    }

    pub async fn json<T: DeserializeOwned>(self) -> Result<T, Error> {
        decode(self.url.clone(), &self.bytes().await?)
    }

    /// Reads up to `limit` bytes of the body. Also returns whether that was the whole body.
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
    pub fn into_error(self) -> BoxFuture<'static, Error> {
        async move {
            let code = self.status();
            let body = match self.bounded(ERROR_BYTES_MAX).await {
                Ok((body, _)) => String::from_utf8_lossy(&body).into_owned(),
                Err(error) => return error,
            };
            Error::Status { code, body }
        }
        .boxed()
    }
}

fn too_large(url: String) -> Error {
    Error::Decode { url, cause: format!("larger than {BODY_BYTES_MAX} bytes") }
}

fn decode<T: DeserializeOwned>(url: String, body: &[u8]) -> Result<T, Error> {
    from_go_json(body).map_err(|error| Error::Decode { url, cause: error.to_string() })
}

/// Decodes JSON that Go has written, where an empty list or map may be `null`.
fn from_go_json<T: DeserializeOwned>(body: &[u8]) -> serde_json::Result<T> {
    match serde_json::from_slice(body) {
        Err(error) if body.trim_ascii() == b"null" => {
            serde_json::from_slice(b"[]").or_else(|_| serde_json::from_slice(b"{}")).map_err(|_| error)
        }
        read => read,
    }
}
