//! Requests to identity providers, with limits on time and size.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::limits::LOGINS;
use agent_runtime::resolver;
use reqwest::{Client, RequestBuilder, Url, redirect};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde_json::Value;
use shared_client::Failure;
use shared_go::addr::host_port;
use shared_x509::verifier::Verifier;
use tokio::sync::{Semaphore, SemaphorePermit};

const ANSWER_TIME_MAX: Duration = if cfg!(test) { Duration::from_secs(1) } else { Duration::from_secs(5) };
/// The size limit of a provider's response. A set of a hundred keys with their certificates takes a third of it.
const BODY_BYTES_MAX: usize = 1 << 20;
const REDIRECTS_MAX: usize = 3;
/// The most logins that ask the provider of one auth method at a time, each on a connection. Further ones wait.
const ASKING_MAX: usize = 512;

/// Why a request to a provider failed. No text quotes the response, because anybody can cause these errors and read
/// them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    #[error("it is no URL that begins with http:// or https://")]
    Url,
    #[error("the jwks_uri of an https:// issuer must begin with https://")]
    Downgrade,
    #[error("its CA certificate is not in PEM")]
    Certificate,
    #[error("{0}")]
    Unreachable(String),
    #[error("no answer within {ANSWER_TIME_MAX:?}")]
    TimedOut,
    #[error("the answer has status {0}")]
    Status(u16),
    #[error("{0}: {1}")]
    Of(String, Box<Self>),
    #[error("the answer is longer than {BODY_BYTES_MAX} bytes")]
    TooLong,
    #[error("the answer is no {0}")]
    Unexpected(&'static str),
    #[error("{} logins wait for the identity provider, try again later", LOGINS.max())]
    Busy,
}

impl FetchError {
    /// Adds the name of the failed request to the error, for logins that make several requests.
    pub(super) fn of(self, request: impl Into<String>) -> Self {
        Self::Of(request.into(), Box::new(self))
    }
}

pub(super) struct Provider {
    pub(super) client: Client,
    waiting: Semaphore,
    asking: Semaphore,
}

/// A login's turn to ask the provider, which ends when it is dropped.
pub(super) struct Turn<'a> {
    _permits: [SemaphorePermit<'a>; 2],
}

pub(super) fn url(text: &str) -> Result<Url, FetchError> {
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https")).ok_or(FetchError::Url)
}

/// Parses the `jwks_uri` that an issuer names. An HTTPS issuer must not name plain HTTP, where anybody on the network
/// path could supply the keys.
pub(super) fn jwks_url(issuer: &Url, text: &str) -> Result<Url, FetchError> {
    let url = url(text)?;
    let is_downgrade = issuer.scheme() == "https" && url.scheme() != "https";
    if is_downgrade { Err(FetchError::Downgrade) } else { Ok(url) }
}

impl Provider {
    /// Creates a client that trusts `ca_certificate`, or the host's CA certificates if there is none.
    pub(super) fn new(url: &Url, ca_certificate: Option<&str>) -> Result<Self, FetchError> {
        let verifier = match ca_certificate
            .map(|pem| CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect::<Vec<_>>())
        {
            Some(roots) if roots.is_empty() => return Err(FetchError::Certificate),
            Some(roots) => Verifier::with_roots(roots),
            None => Verifier::system(),
        };
        let redirects = redirect::Policy::custom(|attempt| {
            let is_downgrade =
                attempt.previous().iter().any(|url| url.scheme() == "https") && attempt.url().scheme() != "https";
            if is_downgrade || attempt.previous().len() > REDIRECTS_MAX { attempt.stop() } else { attempt.follow() }
        });
        Self::build(Some(url), verifier, redirects)
    }

    /// Creates a client that follows no redirects, for responses that are trusted because of the host that was asked.
    pub(super) fn without_redirects(url: Option<&Url>) -> Result<Self, FetchError> {
        Self::build(url, Verifier::system(), redirect::Policy::none())
    }

    fn build(url: Option<&Url>, verifier: Verifier, redirects: redirect::Policy) -> Result<Self, FetchError> {
        let builder = resolver::http_client().redirect(redirects).user_agent("Quorate");
        let builder = builder.tls_backend_preconfigured(Arc::new(verifier).into_config().with_no_client_auth());
        // Bypass any proxy for loopback addresses, as Go does.
        let host = url.and_then(Url::host_str).unwrap_or_default().trim_matches(['[', ']']);
        let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
        let client = if is_loopback { builder.no_proxy() } else { builder }.build();
        let client = client.map_err(|error| FetchError::Unreachable(error.to_string()))?;
        Ok(Self { client, waiting: Semaphore::new(LOGINS.max()), asking: Semaphore::new(ASKING_MAX) })
    }

    /// Waits for a login's turn to ask the provider. Fails if too many are waiting.
    pub(super) async fn turn(&self) -> Result<Turn<'_>, FetchError> {
        let waiting = self.waiting.try_acquire().map_err(|_| {
            LOGINS.reached();
            metrics::counter!("quorate.acl.login_over_limit").increment(1);
            FetchError::Busy
        })?;
        let asking = self.asking.acquire().await.map_err(|_| FetchError::Busy)?;
        Ok(Turn { _permits: [waiting, asking] })
    }
}

/// Sends a request, and decodes its answer.
pub(super) async fn json(request: RequestBuilder) -> Result<Value, FetchError> {
    serde_json::from_slice(&bytes(request).await?).map_err(|_| FetchError::Unexpected("JSON"))
}

/// Sends a request, and returns the body of a successful answer.
pub(super) async fn bytes(request: RequestBuilder) -> Result<Vec<u8>, FetchError> {
    let failed = |error: reqwest::Error| {
        let host = error.url().and_then(Url::host_str).unwrap_or_default();
        let port = error.url().and_then(Url::port_or_known_default).unwrap_or_default();
        FetchError::Unreachable(Failure::from_chain(&error, &host_port(host, port), host).to_string())
    };
    let exchange = async {
        let mut response = request.send().await.map_err(failed)?;
        if !response.status().is_success() {
            return Err(FetchError::Status(response.status().as_u16()));
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&chunk);
            if body.len() > BODY_BYTES_MAX {
                return Err(FetchError::TooLong);
            }
        }
        Ok(body)
    };
    tokio::time::timeout(ANSWER_TIME_MAX, exchange).await.unwrap_or(Err(FetchError::TimedOut))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn logins_beyond_those_that_ask_the_provider_wait_for_their_turn() {
        let provider = Provider::without_redirects(None).expect("a client");
        let begin = || provider.turn().boxed();
        let mut asking: Vec<_> = (0..ASKING_MAX).map(|_| begin().now_or_never().expect("no wait")).collect();
        let mut waiting: Vec<_> = (ASKING_MAX..LOGINS.max()).map(|_| begin()).collect();
        assert!(asking.iter().all(Result::is_ok));
        assert!(waiting.iter_mut().all(|login| login.now_or_never().is_none()));
        assert!(matches!(begin().now_or_never(), Some(Err(FetchError::Busy))));
        asking.pop();
        assert!(matches!((&mut waiting[0]).now_or_never(), Some(Ok(_))));
    }
}
