//! The connections of a client: TCP, a Unix socket or an ssh tunnel, with or without TLS; and why one has failed.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::CertifiedKey;
use shared_api::query;
use shared_x509::identity::{self, IdentityError};
use shared_x509::verifier::Verifier;

use super::ssh::{Prompts, Tunnel};
use super::{Error, Failure, FileError, Settings};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most attempts to connect to the tunnel. With the pause between attempts, this is the time in which an `ssh` that
/// has closed its socket must end, so that the next one starts.
const LISTEN_ATTEMPTS_MAX: usize = 20;
const LISTEN_PERIOD: Duration = Duration::from_millis(50);

static USER_AGENT: OnceLock<&str> = OnceLock::new();

/// Names this program in all its requests. Only the first call counts.
pub fn set_user_agent(name: &'static str) {
    USER_AGENT.get_or_init(|| name);
}

#[derive(Debug)]
pub(super) struct Transport {
    /// The connection pool. The first request builds it, and so does the first one after [`Self::reconnect`].
    pool: Mutex<Option<reqwest::Client>>,
    headers: HeaderMap,
    tls: rustls::ClientConfig,
    certificate: Arc<ClientCertificate>,
    /// The host name in the URLs of requests, with its addresses, if it is not to be looked up.
    pub(super) alias: Option<(String, Vec<SocketAddr>)>,
    pub(super) host: String,
    pub(super) port: u16,
    socket: Option<PathBuf>,
    pub(super) tunnel: Option<Arc<Tunnel>>,
}

impl Transport {
    pub(super) fn new(
        settings: &Settings,
        url: &reqwest::Url,
        token: Option<&str>,
        peer: Option<SocketAddr>,
    ) -> Result<Self, Error> {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let port = url.port_or_known_default().unwrap_or(80);
        let is_tls = url.scheme() == "https";
        let headers = headers(token)?;
        let trust = trust(settings, is_tls)?;
        let certificate = Arc::new(ClientCertificate { key: client_key(settings, is_tls)?, ..Default::default() });
        let mut tls = Arc::new(trust).into_config().with_client_cert_resolver(certificate.clone());
        tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // A server name that is an IP address cannot go into the URL, which would connect to that address. The verifier
        // checks such a name instead.
        let name = settings.server_name().filter(|name| is_tls && name.parse::<IpAddr>().is_err());
        let name = name.map(shared_x509::server_name);
        let alias = match peer {
            Some(peer) => Some((name.unwrap_or_else(|| host.clone()), vec![peer])),
            None => name.map(|name| (name, resolve(&host, port))),
        };
        if cfg!(not(unix))
            && let Some(path) = settings.unix_socket()
        {
            return Err(Error::Settings(format!("cannot use the Unix socket {path} on this system: give host:port")));
        }
        let tunnel = settings.ssh()?.map(Tunnel::to).transpose()?;
        let socket = settings.unix_socket().map(PathBuf::from).or(tunnel.as_deref().map(Tunnel::socket));
        Ok(Self { pool: Mutex::default(), headers, tls, certificate, alias, host, port, socket, tunnel })
    }

    pub(super) fn pool(&self) -> Result<reqwest::Client, Error> {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(pool) = &*pool {
            return Ok(pool.clone());
        }
        let mut builder = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .tls_info(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_keepalive(Duration::from_secs(30))
            .default_headers(self.headers.clone())
            .tls_backend_preconfigured(self.tls.clone());
        if let Some(name) = USER_AGENT.get() {
            builder = builder.user_agent(*name);
        }
        if self.host == "localhost" || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()) {
            // Like Go, uses no proxy for loopback addresses.
            builder = builder.no_proxy();
        }
        if let Some((name, addresses)) = &self.alias {
            builder = builder.resolve_to_addrs(name, addresses);
        }
        #[cfg(unix)]
        if let Some(path) = &self.socket {
            builder = builder.unix_socket(path.clone());
        }
        let built = builder.build().map_err(|error| Error::Settings(innermost(&error)))?;
        Ok(pool.insert(built).clone())
    }

    pub(super) fn reconnect(&self) {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    pub(super) async fn send(
        &self,
        mut request: reqwest::RequestBuilder,
        limit: Option<Duration>,
    ) -> Result<reqwest::Response, Failure> {
        let local_end = self.tunnel.as_ref().map(|tunnel| tunnel.socket().display().to_string());
        for _ in 0..LISTEN_ATTEMPTS_MAX {
            let copy = local_end.as_ref().and_then(|_| request.try_clone());
            match self.send_once(request, limit).await {
                // A refusal at the local end of the tunnel says nothing about the agent: `ssh` leaves its socket
                // behind when it ends.
                Err(Failure::Refused { address }) if Some(&address) == local_end.as_ref() => {}
                result => return result,
            }
            let Some(copy) = copy else { break };
            request = copy;
            tokio::time::sleep(LISTEN_PERIOD).await;
        }
        Err(Failure::Ssh("the tunnel accepts no connection".to_owned()))
    }

    async fn send_once(
        &self,
        request: reqwest::RequestBuilder,
        limit: Option<Duration>,
    ) -> Result<reqwest::Response, Failure> {
        let mut log_position = 0;
        if let Some(tunnel) = &self.tunnel {
            tunnel.open(Prompts::Refused, limit.unwrap_or(CONNECT_TIMEOUT)).await?;
            log_position = tunnel.log_position();
        }
        let error = match request.send().await {
            Ok(response) => {
                self.certificate.was_accepted.store(true, Ordering::Relaxed);
                return Ok(response);
            }
            Err(error) => error,
        };
        if let Some(failure) = self.tunnel.as_ref().and_then(|tunnel| tunnel.failure_since(log_position)) {
            return Err(failure);
        }
        let failure = Failure::from_chain(&error, &self.first_address().await, &self.host);
        Err(self.certificate.explain(failure))
    }

    /// The address that a connection tries first, for error messages.
    async fn first_address(&self) -> String {
        if let Some(path) = &self.socket {
            return path.display().to_string();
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

/// The client's certificate, if it has one, and what happened when a server asked for it.
#[derive(Debug, Default)]
struct ClientCertificate {
    key: Option<Arc<CertifiedKey>>,
    was_requested: AtomicBool,
    was_accepted: AtomicBool,
}

impl ClientCertificate {
    /// Replaces a vague failure by one that names the client certificate as the cause. With TLS 1.3 a server refuses a
    /// client only after the client's handshake is complete, and its alert is often lost in the reset of the
    /// connection, which leaves "broken pipe".
    fn explain(&self, failure: Failure) -> Failure {
        let is_suspect = self.was_requested.load(Ordering::Relaxed) && !self.was_accepted.load(Ordering::Relaxed);
        let is_broken = matches!(failure, Failure::Closed | Failure::Broken(_) | Failure::Unreachable { .. });
        let is_alert = matches!(failure, Failure::Alert(_));
        match self.key {
            None if is_suspect && (is_broken || is_alert) => Failure::NoClientCertificate,
            Some(_) if is_suspect && is_broken => {
                Failure::Alert("it closed the connection after the client certificate: check its CA and expiry".into())
            }
            _ => failure,
        }
    }
}

impl ResolvesClientCert for ClientCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_requested.store(true, Ordering::Relaxed);
        self.key.clone()
    }

    fn has_certs(&self) -> bool {
        self.key.is_some()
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

fn trust(settings: &Settings, is_tls: bool) -> Result<Verifier, Error> {
    let mut cas = Vec::new();
    for (path, pem) in settings.ca_certificates()? {
        let found: Vec<_> = CertificateDer::pem_slice_iter(&pem).flatten().collect();
        if found.is_empty() {
            return Err(Error::File { what: settings.ca_error_prefix(), cause: FileError::NoPem(path) });
        }
        cas.extend(found);
    }
    let trust = match (is_tls, settings.is_verified) {
        // Does not read the host's certificates for plain HTTP.
        (false, _) => Verifier::with_roots([]),
        (true, false) => Verifier::insecure(),
        (true, true) if cas.is_empty() => Verifier::system(),
        (true, true) => Verifier::with_roots(cas),
    };
    Ok(match settings.server_name().and_then(|name| name.parse::<IpAddr>().ok()) {
        Some(address) => trust.for_name(ServerName::from(address)),
        None => trust,
    })
}

fn client_key(settings: &Settings, is_tls: bool) -> Result<Option<Arc<CertifiedKey>>, Error> {
    let Some(pem) = settings.identity()? else { return Ok(None) };
    if !is_tls {
        return Ok(None);
    }
    let identity = identity::load(&pem, &pem).map_err(|error| {
        let [key, certificate] =
            [&settings.client_key, &settings.client_cert].map(|file| file.clone().unwrap_or_default());
        let cause = match error {
            IdentityError::NoCertificate => FileError::NoPem(certificate).to_string(),
            IdentityError::NoKey => format!("{error} in: {}", key.display()),
            IdentityError::OtherKey => format!("{} is not the key of {}", key.display(), certificate.display()),
            _ => format!("{} with the key {}: {error}", certificate.display(), key.display()),
        };
        Error::Settings(format!("load client certificate: {cause}"))
    })?;
    Ok(Some(identity.into()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broken_pipe_is_a_missing_certificate_only_if_the_server_asked_and_never_answered() {
        let broken = || Failure::Broken("broken pipe".to_owned());
        let certificate = ClientCertificate::default();
        assert_eq!(certificate.explain(broken()), broken());
        certificate.resolve(&[], &[]);
        assert_eq!(certificate.explain(broken()), Failure::NoClientCertificate);
        assert_eq!(certificate.explain(Failure::TimedOut), Failure::TimedOut);
        certificate.was_accepted.store(true, Ordering::Relaxed);
        assert_eq!(certificate.explain(broken()), broken());
    }
}
