//! The HTTP client of the providers, with limits on time, size, attempts and pages.
//!
//! Errors name the call and the next step: `403 from ec2 DescribeInstances: the role needs ec2:DescribeInstances`.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_runtime::resolver;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::{Client, Method, StatusCode, Url, redirect};
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::SingleCertAndKey;
use serde_json::Value;
use shared_client::Failure;
use shared_x509::identity;
use shared_x509::verifier::Verifier;
use tokio::time::{sleep, timeout};

use super::error::{Error, HttpError};

/// The time limit for one request and its response.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// The time limit for the metadata service. It is short because the service is on the same host, and outside of the
/// cloud nothing answers at its address.
const METADATA_TIME_MAX: Duration = Duration::from_secs(3);
/// The size limit of a response. A page with hundreds of instances takes a few MiB.
const BODY_BYTES_MAX: usize = 16 << 20;
const PAGES_MAX: usize = 100;
/// How often a request is tried while the API answers that it is overloaded.
const ATTEMPTS_MAX: u32 = 3;
const FIRST_PAUSE: Duration = Duration::from_millis(500);
/// The longest pause before a request is repeated. Longer waits are left to `retry_join`, which asks again anyway.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const REASON_CHARS_MAX: usize = 300;

/// A request that is not sent yet.
#[derive(Clone)]
pub(super) struct Request {
    /// The operation, for errors.
    pub call: &'static str,
    /// The advice when the API refuses: `the role needs ec2:DescribeInstances`.
    pub advice: &'static str,
    pub method: Method,
    pub url: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
    /// Whether the request goes to this host's metadata service, and so must never use a proxy.
    pub is_metadata: bool,
    pub attempts_max: u32,
}

impl Request {
    pub(super) fn get(call: &'static str, url: String) -> Self {
        let headers = Vec::new();
        let body = String::new();
        let attempts_max = ATTEMPTS_MAX;
        Self { call, advice: "", method: Method::GET, url, headers, body, is_metadata: false, attempts_max }
    }

    pub(super) fn post(call: &'static str, url: String, content_type: &str, body: String) -> Self {
        Self { method: Method::POST, body, ..Self::get(call, url) }.header("content-type", content_type)
    }

    /// Creates a POST request whose body is the URL-encoded form of `pairs`.
    pub(super) fn form(call: &'static str, url: String, pairs: &[(&str, &str)]) -> Self {
        Self::post(call, url, "application/x-www-form-urlencoded", query(pairs))
    }

    /// A request to the metadata service of this instance, which is never sent to a proxy.
    pub(super) fn metadata(url: String) -> Self {
        Self { is_metadata: true, ..Self::get("the metadata service", url) }
    }

    /// Adds a header, whose name must be in lower case.
    #[must_use]
    pub(super) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    #[must_use]
    pub(super) fn bearer(self, token: &str) -> Self {
        self.header("authorization", format!("Bearer {token}"))
    }

    /// Disables retries, for an API in which a status that usually means overload has another meaning.
    #[must_use]
    pub(super) fn once(self) -> Self {
        Self { attempts_max: 1, ..self }
    }

    #[must_use]
    pub(super) fn advice(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }
}

/// Encodes the pairs for a URL or a form.
pub(super) fn query(pairs: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

/// A complete answer of any status.
pub(super) struct Answer {
    call: &'static str,
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Answer {
    pub(super) fn json(&self) -> Result<Value, HttpError> {
        serde_json::from_slice(&self.body).map_err(|source| HttpError::InvalidJson { call: self.call, source })
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).trim().to_owned()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    fn is_overload(&self, reason: &str) -> bool {
        // AWS and Alibaba Cloud may report throttling with status 400, so check the error's name too.
        let is_named = ["Throttl", "RequestLimitExceeded", "SlowDown"].iter().any(|name| reason.contains(name));
        self.status == StatusCode::TOO_MANY_REQUESTS || self.status.is_server_error() || is_named
    }

    fn retry_after(&self) -> Option<Duration> {
        self.headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok().map(Duration::from_secs)
    }
}

/// How HTTPS servers are verified.
#[derive(Default)]
pub(super) struct Tls {
    /// CA certificates in PEM that replace those of the host.
    pub ca_certificates: Option<Vec<u8>>,
    /// A client certificate and its key, in PEM.
    pub identity: Option<Vec<u8>>,
    pub is_insecure: bool,
    /// The name that the certificate must have instead of the host.
    pub server_name: Option<String>,
}

impl Tls {
    fn config(&self) -> Result<ClientConfig, HttpError> {
        let verifier = match &self.ca_certificates {
            _ if self.is_insecure => Verifier::insecure(),
            None => Verifier::system(),
            Some(pem) => Verifier::with_roots(CertificateDer::pem_slice_iter(pem).flatten()),
        };
        let verifier = match self.server_name.as_deref().map(shared_x509::server_name).map(ServerName::try_from) {
            Some(name) => verifier.for_name(name.map_err(|_| HttpError::InvalidServerName)?),
            None => verifier,
        };
        let builder = Arc::new(verifier).into_config();
        let Some(pem) = &self.identity else { return Ok(builder.with_no_client_auth()) };
        let identity = identity::load(pem, pem)?;
        Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
    }
}

/// The HTTP clients of a provider. They are built when first needed, because loading the host's certificates takes
/// time.
pub(super) struct Http {
    tls: Tls,
    clients: [OnceLock<Client>; 4],
    first_pause: Duration,
}

impl Http {
    pub(super) fn new(tls: Tls) -> Self {
        let first_pause = if cfg!(test) { Duration::from_millis(1) } else { FIRST_PAUSE };
        Self { tls, clients: Default::default(), first_pause }
    }

    /// Sends a request and returns a successful answer. `request` is called for each attempt, because a signature may
    /// be valid only once.
    pub(super) async fn send(&self, request: impl Fn() -> Request) -> Result<Answer, HttpError> {
        let mut pause = self.first_pause;
        let mut attempts = 1;
        loop {
            let request = request();
            let answer = self.exchange(&request).await?;
            if answer.status.is_success() {
                return Ok(answer);
            }
            let reason = reason(&answer.body);
            let wait = answer.retry_after().unwrap_or(pause);
            if attempts >= request.attempts_max || !answer.is_overload(&reason) || wait > PAUSE_MAX {
                return Err(refusal(&request, answer.status, reason));
            }
            sleep(wait).await;
            pause *= 2;
            attempts += 1;
        }
    }

    /// Reads all pages of a list. `request` asks for the page at a position, `read` returns the items of its answer and
    /// the next position.
    pub(super) async fn pages<P, T>(
        &self,
        first: P,
        request: impl Fn(&P) -> Request,
        read: impl Fn(&P, &Answer) -> Result<(Vec<T>, Option<P>), Error>,
    ) -> Result<Vec<T>, Error> {
        let mut items = Vec::new();
        let mut next = Some(first);
        for _ in 0..PAGES_MAX {
            let Some(position) = next else { return Ok(items) };
            let answer = self.send(|| request(&position)).await?;
            let (found, following) = read(&position, &answer)?;
            items.extend(found);
            next = following;
        }
        if next.is_some() {
            tracing::warn!(target: "agent", pages = PAGES_MAX, "The list of a provider has too many pages, the rest is ignored");
        }
        Ok(items)
    }

    async fn exchange(&self, request: &Request) -> Result<Answer, HttpError> {
        let call = request.call;

        let url = Url::parse(&request.url).map_err(|source| HttpError::InvalidUrl { call, source })?;
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let address = shared_go::addr::host_port(&host, url.port_or_known_default().unwrap_or(80));
        // Loopback addresses bypass any proxy, as in Go.
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
        #[cfg(test)]
        assert!(is_loopback, "a test must not send a request to {host}");
        let client = self.client(url.scheme() == "https", request.is_metadata || is_loopback)?;
        let headers = headers(request)?;
        let sent = client.request(request.method.clone(), url).headers(headers).body(request.body.clone()).send();
        let exchange = async {
            let mut response = sent.await?;
            let status = response.status();
            let headers = response.headers().clone();
            let mut body = Vec::new();
            while let Some(chunk) = response.chunk().await? {
                body.extend_from_slice(&chunk);
                if body.len() > BODY_BYTES_MAX {
                    return Ok(None);
                }
            }
            Ok(Some(Answer { call, status, headers, body }))
        };
        let limit = if request.is_metadata { METADATA_TIME_MAX } else { ANSWER_TIME_MAX };
        let advice = if request.is_metadata { request.advice } else { "" };
        match timeout(limit, exchange).await {
            Ok(Ok(Some(answer))) => Ok(answer),
            Ok(Ok(None)) => Err(HttpError::TooLong { call, bytes_max: BODY_BYTES_MAX }),
            Ok(Err(error)) => {
                let failure = Box::new(Failure::from_chain(&error, &address, &host));
                Err(HttpError::Unreachable { call, address, failure, advice })
            }
            Err(_) => Err(HttpError::Timeout { call, address, limit, advice }),
        }
    }

    fn client(&self, is_tls: bool, is_direct: bool) -> Result<&Client, HttpError> {
        let slot = &self.clients[usize::from(is_tls) * 2 + usize::from(is_direct)];
        if let Some(client) = slot.get() {
            return Ok(client);
        }
        let plain = || Arc::new(Verifier::with_roots([])).into_config().with_no_client_auth();
        let tls = if is_tls { self.tls.config()? } else { plain() };
        let builder = resolver::http_client().redirect(redirect::Policy::none()).tls_backend_preconfigured(tls);
        let builder = if is_direct { builder.no_proxy() } else { builder };
        let client = builder.user_agent("Quorate").build().map_err(HttpError::Client)?;
        Ok(slot.get_or_init(|| client))
    }
}

fn headers(request: &Request) -> Result<HeaderMap, HttpError> {
    let mut headers = HeaderMap::new();
    for (name, value) in &request.headers {
        let value = HeaderValue::from_str(value).map_err(|_| HttpError::InvalidHeader { call: request.call, name })?;
        headers.append(HeaderName::from_static(name), value);
    }
    Ok(headers)
}

fn refusal(request: &Request, status: StatusCode, reason: String) -> HttpError {
    let lower = reason.to_lowercase();
    let advice = match status.as_u16() {
        400 | 401 | 403 if lower.contains("expired") => "the credentials have expired, renew them",
        401 if !request.is_metadata => "the credentials are not accepted, check them",
        403 => request.advice,
        _ if request.is_metadata => request.advice,
        _ => "",
    };
    HttpError::Refused { call: request.call, status, advice, reason }
}

/// The explanation in the body of an error, in one line.
fn reason(body: &[u8]) -> String {
    const PLACES: &[&str] = &[
        "/error/message",
        "/error_description",
        "/message",
        "/Message",
        "/errors/0/reason",
        "/errors/0",
        "/error/code",
        "/error",
        "/messages/0/default_message",
    ];
    let text = String::from_utf8_lossy(body);
    let from_json = |json: Value| {
        let code = ["/__type", "/Code", "/code", "/error/code"].iter().find_map(|place| string(&json, place));
        let text = PLACES.iter().find_map(|place| string(&json, place))?;
        Some(code.filter(|code| *code != text).map_or_else(|| text.clone(), |code| format!("{code}: {text}")))
    };
    let from_xml = || {
        let element = |name: &str| {
            let (_, rest) = text.split_once(&format!("<{name}>"))?;
            rest.split_once(&format!("</{name}>")).map(|(text, _)| text.to_owned())
        };
        Some(format!("{}: {}", element("Code")?, element("Message")?))
    };
    let found = serde_json::from_slice(body).ok().and_then(from_json).or_else(from_xml);
    // An HTML error page is dropped, since it gives no useful reason.
    let found =
        found.unwrap_or_else(|| if text.trim_start().starts_with('<') { String::new() } else { text.into_owned() });
    found.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(REASON_CHARS_MAX).collect()
}

/// The text at a JSON pointer, if there is one that is not empty.
pub(super) fn string(value: &Value, pointer: &str) -> Option<String> {
    value.pointer(pointer)?.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
}

/// The list at a JSON pointer. Empty if there is none: many APIs leave out empty lists.
pub(super) fn items<'v>(value: &'v Value, pointer: &str) -> &'v [Value] {
    value.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_certificate_may_have_version_1() {
        let key = include_str!("../../../../../shared/x509/tests/certificates/rsa-pkcs8.key");
        let is_loaded = |certificate: &str| {
            let identity = Some(format!("{certificate}\n{key}").into_bytes());
            Tls { identity, is_insecure: true, ..Tls::default() }.config().is_ok()
        };
        assert!(is_loaded(include_str!("../../../../../shared/x509/tests/certificates/version-1.pem")));
        // A certificate that belongs to another key must be refused.
        assert!(!is_loaded(include_str!("../../../../../shared/x509/tests/certificates/authority.pem")));
    }

    #[test]
    fn reasons_are_found_in_the_bodies_of_errors() {
        let check = |body: &str, expected: &str| assert_eq!(reason(body.as_bytes()), expected, "{body}");
        check(
            r#"{"error":"invalid_client","error_description":"AADSTS7000215:\r\n Invalid"}"#,
            "AADSTS7000215: Invalid",
        );
        check(r#"{"__type":"AccessDeniedException","Message":"no"}"#, "AccessDeniedException: no");
        check("<html>oops</html>", "");
        check("plain text", "plain text");
        check(&"x".repeat(1_000), &"x".repeat(REASON_CHARS_MAX));
    }
}
