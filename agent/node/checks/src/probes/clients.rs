//! The proxies of HTTP checks, and the TLS configurations of all checks, built when first needed. No connection is kept.

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use agent_config::check_definition::Tls;
use agent_tls::Certificates;
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, InvalidMessage};
use shared_client::Failure;
use shared_x509::verifier::Verifier;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::connect;
use super::http::proxy::{Proxies, Proxy};
#[cfg(feature = "legacy-tls")]
use super::legacy_tls::LegacyTls;
use super::tls_error::TlsError;

/// The TLS clients of the checks. Each array has a client that verifies certificates and one that does not. They are
/// built once, because loading the host's certificates takes time and memory.
#[derive(Default)]
pub(crate) struct Clients {
    agent: Certificates,
    pub(super) proxies: Proxies,
    tls: [OnceLock<Arc<ClientConfig>>; 2],
    #[cfg(feature = "legacy-tls")]
    legacy_tls: [OnceLock<Result<LegacyTls, Arc<s2n_tls::error::Error>>>; 2],
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Clients {
    pub(crate) fn new(agent: Certificates, proxies: Proxies) -> Self {
        Self { agent, proxies, ..Self::default() }
    }

    fn tls(&self, skip_verify: bool) -> Arc<ClientConfig> {
        self.agent.for_check(skip_verify).unwrap_or_else(|| Arc::clone(self.system_tls(skip_verify)))
    }

    fn system_tls(&self, skip_verify: bool) -> &Arc<ClientConfig> {
        self.tls[usize::from(skip_verify)].get_or_init(|| {
            let verifier = if skip_verify { Verifier::insecure() } else { Verifier::system() };
            Arc::new(Arc::new(verifier).into_config().with_no_client_auth())
        })
    }

    /// Opens a TLS connection that offers only HTTP/2. There is no fallback to the client for old versions of TLS,
    /// because HTTP/2 does not run over them.
    pub(super) async fn connect_h2(&self, address: &str, tls: &Tls) -> Result<Box<dyn Stream>, TlsError> {
        let mut config = ClientConfig::clone(&self.tls(tls.skip_verify));
        config.alpn_protocols = vec![b"h2".to_vec()];
        let name = server_name(address, tls)?;
        let stream = connect::open_any(address).await?;
        let stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        Ok(Box::new(stream.map_err(|error| TlsError::Handshake(Failure::from_handshake(&error)))?))
    }

    pub(super) async fn connect_tls(
        &self,
        address: &str,
        proxy: Option<&Proxy>,
        tls: &Tls,
    ) -> Result<Box<dyn Stream>, TlsError> {
        let name = server_name(address, tls)?;
        let skip_verify = tls.skip_verify;
        let connector = TlsConnector::from(self.tls(skip_verify));
        let error = match connector.connect(name.clone(), open(address, proxy).await?).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) => error,
        };
        let reason = Failure::from_handshake(&error);
        let has_agent_versions = self.agent.for_check(skip_verify).is_some();
        if has_agent_versions || !may_be_legacy(&error) {
            return Err(TlsError::Handshake(reason));
        }
        self.connect_legacy_tls(address, proxy, &name, skip_verify, reason).await
    }

    /// Connects with an old version of TLS. `reason` is why the handshake with newer versions failed.
    #[cfg(feature = "legacy-tls")]
    async fn connect_legacy_tls(
        &self,
        address: &str,
        proxy: Option<&Proxy>,
        name: &ServerName<'static>,
        skip_verify: bool,
        reason: Failure,
    ) -> Result<Box<dyn Stream>, TlsError> {
        let client = self.legacy_tls[usize::from(skip_verify)].get_or_init(|| {
            let trusted = (!skip_verify).then(shared_x509::host_roots::load);
            LegacyTls::new(trusted).map_err(Arc::new)
        });
        let client = client.as_ref().map_err(|error| TlsError::LegacyClient(Arc::clone(error)))?;
        let stream = client.connect(address, proxy, name).await?;
        Ok(Box::new(stream.ok_or(TlsError::Handshake(reason))?))
    }

    #[cfg(not(feature = "legacy-tls"))]
    async fn connect_legacy_tls(
        &self,
        _: &str,
        _: Option<&Proxy>,
        _: &ServerName<'static>,
        _: bool,
        reason: Failure,
    ) -> Result<Box<dyn Stream>, TlsError> {
        Err(TlsError::LegacyDisabled(reason))
    }
}

/// Opens the connection for a TLS handshake, directly or through a proxy.
pub(super) async fn open(address: &str, proxy: Option<&Proxy>) -> Result<TcpStream, TlsError> {
    match proxy {
        Some(proxy) => Ok(proxy.tunnel(address).await?),
        None => Ok(connect::open(address).await?),
    }
}

/// The name that the server must have a certificate for.
fn server_name(address: &str, tls: &Tls) -> Result<ServerName<'static>, TlsError> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let is_local = host.is_empty() || connect::socket_path(address).is_some();
    let host = if is_local { "localhost" } else { host.split('%').next().unwrap_or(host) };
    let name = if tls.server_name.is_empty() { host } else { &tls.server_name };
    match ServerName::try_from(shared_x509::server_name(name)) {
        Ok(name) => Ok(name),
        // Without verification any name will do. Use an IP address, for which no server name is sent.
        Err(_) if tls.skip_verify => Ok(Ipv4Addr::UNSPECIFIED.into()),
        Err(_) => Err(TlsError::InvalidName(name.to_owned())),
    }
}

/// Whether older versions of TLS may help. Old servers send an alert or close the connection if they do not know what
/// is offered. An untrusted certificate stays untrusted.
fn may_be_legacy(error: &std::io::Error) -> bool {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        // A bad signature is worth a retry: rustls refuses the signatures of short RSA keys, which s2n-tls accepts.
        Some(rustls::Error::InvalidCertificate(reason)) => {
            cfg!(feature = "legacy-tls") && *reason == CertificateError::BadSignature
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => false,
        _ => true,
    }
}
