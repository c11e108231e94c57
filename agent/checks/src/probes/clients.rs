//! The TLS configurations and HTTP clients of all checks, built when first needed. No connection is kept.

use std::sync::{Arc, OnceLock};

use reqwest::{Client, redirect};
use rustls::pki_types::ServerName;
use rustls::{CertificateError, ClientConfig, InvalidMessage};
use shared_client::Failure;
use shared_client::verifier::Verifier;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use super::connect;
#[cfg(feature = "legacy-tls")]
use super::legacy_tls::LegacyTls;
use super::tls_error::TlsError;

/// Each array has a client that verifies certificates and one that does not. They are built once, because loading the
/// host's certificates takes time and memory.
#[derive(Default)]
pub(crate) struct Clients {
    tls: [OnceLock<Arc<ClientConfig>>; 2],
    #[cfg(feature = "legacy-tls")]
    legacy_tls: [OnceLock<Result<LegacyTls, Arc<s2n_tls::error::Error>>>; 2],
    grpc: [OnceLock<Result<Client, Arc<reqwest::Error>>>; 2],
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Clients {
    fn tls(&self, skip_verify: bool) -> &Arc<ClientConfig> {
        self.tls[usize::from(skip_verify)].get_or_init(|| {
            let verifier = if skip_verify { Verifier::insecure() } else { Verifier::system() };
            Arc::new(Arc::new(verifier).into_config().with_no_client_auth())
        })
    }

    /// Connects to a server that must have a certificate for `name`.
    pub(super) async fn connect_tls(
        &self,
        address: &str,
        name: ServerName<'static>,
        skip_verify: bool,
    ) -> Result<Box<dyn Stream>, TlsError> {
        let connector = TlsConnector::from(Arc::clone(self.tls(skip_verify)));
        let error = match connector.connect(name.clone(), connect::open(address).await?).await {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) => error,
        };
        let reason = Failure::from_handshake(&error);
        if !may_be_legacy(&error) {
            return Err(TlsError::Handshake(reason));
        }
        self.connect_legacy_tls(address, &name, skip_verify, reason).await
    }

    /// `reason` is why the handshake with newer versions failed.
    #[cfg(feature = "legacy-tls")]
    async fn connect_legacy_tls(
        &self,
        address: &str,
        name: &ServerName<'static>,
        skip_verify: bool,
        reason: Failure,
    ) -> Result<Box<dyn Stream>, TlsError> {
        let client = self.legacy_tls[usize::from(skip_verify)].get_or_init(|| {
            let trusted = (!skip_verify).then(|| rustls_native_certs::load_native_certs().certs);
            LegacyTls::new(trusted).map_err(Arc::new)
        });
        let stream =
            client.as_ref().map_err(|error| TlsError::LegacyClient(Arc::clone(error)))?.connect(address, name).await?;
        Ok(Box::new(stream.ok_or(TlsError::Handshake(reason))?))
    }

    #[cfg(not(feature = "legacy-tls"))]
    async fn connect_legacy_tls(
        &self,
        _: &str,
        _: &ServerName<'static>,
        _: bool,
        reason: Failure,
    ) -> Result<Box<dyn Stream>, TlsError> {
        Err(TlsError::LegacyDisabled(reason))
    }

    pub(super) fn grpc(&self, skip_verify: bool) -> Result<&Client, Arc<reqwest::Error>> {
        let made = self.grpc[usize::from(skip_verify)].get_or_init(|| {
            let mut tls = ClientConfig::clone(self.tls(skip_verify));
            tls.alpn_protocols = vec![b"h2".to_vec()];
            let builder = Client::builder()
                .redirect(redirect::Policy::none())
                .http2_prior_knowledge()
                .no_proxy()
                .pool_max_idle_per_host(0)
                .tls_backend_preconfigured(tls)
                .user_agent("Consul Health Check");
            builder.build().map_err(Arc::new)
        });
        made.as_ref().map_err(Clone::clone)
    }
}

/// Whether older versions of TLS may help. Old servers send an alert or close the connection if they do not know what
/// is offered. An untrusted certificate stays untrusted.
fn may_be_legacy(error: &std::io::Error) -> bool {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        // rustls refuses signatures of short RSA keys, s2n-tls accepts them.
        Some(rustls::Error::InvalidCertificate(reason)) => {
            cfg!(feature = "legacy-tls") && *reason == CertificateError::BadSignature
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => false,
        _ => true,
    }
}
