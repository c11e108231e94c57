//! Makes rustls configurations from loaded certificates: one for each [`Purpose`], and one for calls to other agents.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, Error, ServerConfig, SupportedProtocolVersion};
use shared_x509::explain_certificate;
use shared_x509::valid_until;
use shared_x509::verifier::{Verifier, crypto_provider};

use super::identity::Identity;
use super::settings::TlsInterface;
use super::{Expiry, LoadError, OwnCertificateError, Purpose, ca_certificates};

/// The files of one interface, with its rules.
#[derive(Clone)]
pub(super) struct Interface {
    pub(super) identity: Option<Identity>,
    pub(super) cas: Vec<CertificateDer<'static>>,
    pub(super) skipped_cas: Vec<String>,
    provider: Arc<CryptoProvider>,
    pub(super) rules: TlsInterface,
}

impl Interface {
    /// Reads the files, and checks that there are those which the rules need. `is_automatic`: the certificate comes
    /// later, by `auto_encrypt`.
    pub(super) fn load(rules: &TlsInterface, is_automatic: bool) -> Result<Self, LoadError> {
        let provider = Arc::new(provider(&rules.cipher_suites, &rules.curves));
        let identity = Identity::load(rules)?;
        let ca_certificates::Loaded { certificates: cas, skipped: skipped_cas } = ca_certificates::load(rules)?;
        match (cas.is_empty(), identity.is_none() && !is_automatic) {
            (true, _) if rules.verify_outgoing => Err(LoadError::OutgoingWithoutCa),
            (true, _) if rules.verify_incoming => Err(LoadError::IncomingWithoutCa),
            (_, true) if rules.verify_incoming => Err(LoadError::IncomingWithoutCertificate),
            _ => Ok(Self { identity, cas, skipped_cas, provider, rules: rules.clone() }),
        }
    }

    /// The expiries of the certificate and of the CAs. Of several CAs the latest expiry counts, since the others are
    /// being replaced.
    pub(super) fn expiries(&self) -> impl Iterator<Item = Expiry> {
        let file = self.rules.ca_file.as_ref().or(self.rules.ca_path.as_ref()).map(|path| path.display().to_string());
        let until = self.cas.iter().filter_map(|certificate| valid_until(certificate)).max();
        let ca = file.zip(until).map(|(file, until)| Expiry { file, until, is_ca: true });
        self.identity.iter().filter_map(Identity::expiry).chain(ca)
    }

    /// Verifies the certificate as another agent with these rules would.
    pub(super) fn check_own(&self, server_name: &ServerName<'_>, is_server: bool) -> Option<OwnCertificateError> {
        if !self.rules.verify_incoming && !self.rules.verify_outgoing {
            return None;
        }
        let identity = self.identity.as_ref()?;
        let (certificate, intermediates) = identity.key.cert.split_first()?;
        let verifier = Verifier::with_roots(self.cas.iter().cloned());
        let verifier = if is_server && self.rules.verify_server_hostname { verifier } else { verifier.for_any_name() };
        let Err(Error::InvalidCertificate(error)) =
            verifier.verify_server_cert(certificate, intermediates, server_name, &[], now())
        else {
            return None;
        };
        match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => None,
            // A client agent's certificate need not permit server authentication.
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } if !is_server => None,
            error => Some(OwnCertificateError { file: identity.file.clone(), cause: explain_certificate(&error) }),
        }
    }

    pub(super) fn without_identity(self) -> Self {
        Self { identity: None, ..self }
    }

    /// Whether one of this interface's CAs has signed a client's chain.
    pub(super) fn trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        let verifier = Verifier::with_roots(self.cas.iter().cloned());
        chain.split_first().is_some_and(|(leaf, rest)| verifier.verify_client_cert(leaf, rest, now()).is_ok())
    }

    fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        if self.rules.only_tls13 { vec![&TLS13] } else { vec![&TLS13, &TLS12] }
    }

    pub(super) fn client(&self, verifier: Verifier) -> Result<Arc<ClientConfig>, LoadError> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions())
            .map_err(LoadError::Versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match &self.identity {
            Some(identity) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&identity.key))))
            }
            None => builder.with_no_client_auth(),
        };
        Ok(Arc::new(config))
    }

    /// The server configuration of this interface. `None` without a certificate.
    fn server(&self, protocols: &[&str], verifies: bool) -> Result<Option<Arc<ServerConfig>>, LoadError> {
        let Some(identity) = &self.identity else { return Ok(None) };
        let clients: Arc<dyn ClientCertVerifier> =
            if verifies { Arc::new(Verifier::with_roots(self.cas.iter().cloned())) } else { Arc::new(NoClientAuth) };
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.versions())
            .map_err(LoadError::Versions)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&identity.key))));
        if verifies {
            // Session resumption is off: a resumed session presents no certificate, and so would outlast the
            // certificate's expiry.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
        }
        config.alpn_protocols = protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
        Ok(Some(Arc::new(config)))
    }
}

fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_micros(clock::wall().micros().unsigned_abs()))
}

/// The provider with all suites of TLS 1.3 and the permitted ones of TLS 1.2, and these curves.
/// An empty list permits all.
fn provider(permitted: &[&str], curves: &[u16]) -> CryptoProvider {
    let mut provider = crypto_provider();
    let is_permitted = |name: Option<&str>| permitted.is_empty() || name.is_some_and(|name| permitted.contains(&name));
    provider.kx_groups.retain(|group| curves.is_empty() || curves.contains(&group.name().into()));
    provider.cipher_suites.retain(|suite| suite.tls13().is_some() || is_permitted(suite.suite().as_str()));
    provider
}

/// One configuration for each [`Purpose`]. None without a certificate.
#[derive(Default)]
pub(super) struct Servers {
    https: Option<Arc<ServerConfig>>,
    rpc: Option<Arc<ServerConfig>>,
    grpc: Option<Arc<ServerConfig>>,
    auto_encrypt: Option<Arc<ServerConfig>>,
    dns_tls: Option<Arc<ServerConfig>>,
    dns_https: Option<Arc<ServerConfig>>,
}

impl Servers {
    /// Builds the server configurations. `roots` are those of the built-in CA, with which only clients of the RPC port
    /// are verified.
    pub(super) fn new(
        rpc: &Interface,
        https: &Interface,
        grpc: Option<&Interface>,
        roots: &[CertificateDer<'static>],
    ) -> Result<Self, LoadError> {
        let rpc = Interface { cas: [&rpc.cas, roots].concat(), ..rpc.clone() };
        Ok(Self {
            auto_encrypt: rpc.server(&[], false)?,
            https: https.server(&["h2", "http/1.1", "http/1.0"], https.rules.verify_incoming)?,
            rpc: rpc.server(&[], rpc.rules.verify_incoming)?,
            grpc: grpc.map_or(Ok(None), |grpc| grpc.server(&["h2"], grpc.rules.verify_incoming))?,
            dns_tls: https.server(&["dot"], false)?,
            dns_https: https.server(&["h2"], false)?,
        })
    }

    pub(super) fn of(&self, purpose: Purpose) -> Option<Arc<ServerConfig>> {
        match purpose {
            Purpose::Https => self.https.clone(),
            Purpose::Rpc => self.rpc.clone(),
            Purpose::AutoEncrypt => self.auto_encrypt.clone(),
            Purpose::Grpc => self.grpc.clone(),
            Purpose::DnsTls => self.dns_tls.clone(),
            Purpose::DnsHttps => self.dns_https.clone(),
        }
    }
}

/// Whether connections to other agents use TLS.
#[derive(Clone, Default)]
pub enum Outgoing {
    /// No CA is configured.
    #[default]
    Never,
    /// TLS is used with the servers that announce it. Their certificates are not checked.
    // Consul: agents that have a CA and no `verify_outgoing` do not encrypt.
    IfAnnounced(RpcClient),
    Always(RpcClient),
}

/// The client end of a TLS connection between agents.
#[derive(Clone)]
pub struct RpcClient {
    pub config: Arc<ClientConfig>,
    /// The name that every server's certificate has: `server.dc1.consul`.
    pub name: ServerName<'static>,
    /// `auto_encrypt` has not brought the certificate yet, so that servers would refuse this agent.
    pub is_waiting: bool,
}

impl RpcClient {
    /// Adapts the client to the servers of another datacenter, whose certificates have that datacenter's name.
    pub fn for_datacenter(self, datacenter: &str) -> Self {
        let domain = self.name.to_str().splitn(3, '.').nth(2).unwrap_or_default().to_owned();
        Self { name: format!("server.{datacenter}.{domain}").try_into().unwrap_or(self.name), ..self }
    }
}

impl Outgoing {
    pub(super) fn new(rpc: &Interface, server_name: &str, is_waiting: bool) -> Result<Self, LoadError> {
        if !rpc.rules.has_ca() {
            return Ok(Self::Never);
        }
        let verifier = match (rpc.rules.verify_outgoing, rpc.rules.verify_server_hostname) {
            (false, _) => Verifier::insecure(),
            (true, true) => Verifier::with_roots(rpc.cas.iter().cloned()),
            (true, false) => Verifier::with_roots(rpc.cas.iter().cloned()).for_any_name(),
        };
        let mut name = ServerName::try_from(server_name.to_owned());
        if !rpc.rules.verify_server_hostname {
            // A handshake needs a valid name, even if nobody compares it.
            name = name.or_else(|_| ServerName::try_from("server.unverified.invalid"));
        }
        let name = name.map_err(|_| LoadError::ServerName(server_name.to_owned()))?;
        let client = RpcClient { config: rpc.client(verifier)?, name, is_waiting };
        Ok(if rpc.rules.verify_outgoing { Self::Always(client) } else { Self::IfAnnounced(client) })
    }
}
