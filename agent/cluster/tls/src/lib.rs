//! The agent's certificates and the TLS configurations made of them, and the keys and signatures of the built-in CA.
//!
//! The agent opens one set of [`Certificates`] and gives a clone to each part that accepts or opens connections, so
//! that a reload replaces the set for all of them. Callers take a configuration for each connection: open ones go on,
//! and new ones use the new certificates. `auto_encrypt` adds to the set: the certificate of a client, or the roots
//! that signed it.

pub mod ca;
mod ca_certificates;
mod checks;
mod configs;
mod error;
pub mod handshake;
mod identity;
pub mod pki;
pub mod settings;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_runtime::clock;
use arc_swap::ArcSwap;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ServerConfig};
use shared_api::ca::{Roots, SignedResponse};
use shared_go::os::OpenError;
use shared_time::WallTime;
use shared_x509::verifier::verify_name;

use self::ca::Lifetime;
use self::checks::CheckClients;
use self::configs::Interface;
pub use self::configs::{Outgoing, RpcClient};
pub use self::error::{Content, FileError, LoadError};
use self::identity::Identity;
use self::settings::Tls;

/// A port that takes TLS connections, each with its own protocol names (ALPN) and rules for client certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The HTTP API.
    Https,
    /// Calls between agents.
    Rpc,
    /// The RPC port, for a client that asks for its certificate and so has none yet.
    AutoEncrypt,
    /// The public gRPC API.
    Grpc,
    /// DNS over TLS. No client certificate is asked for.
    DnsTls,
    /// DNS over HTTPS, by HTTP/2. No client certificate is asked for.
    DnsHttps,
}

impl Purpose {
    /// The name in logs and metrics.
    fn name(self) -> &'static str {
        match self {
            Self::Https => "https",
            Self::Rpc | Self::AutoEncrypt => "rpc",
            Self::Grpc => "grpc_tls",
            Self::DnsTls => "dns_tls",
            Self::DnsHttps => "dns_https",
        }
    }
}

/// The certificates in use. Clones share them. Without any, RPC is not encrypted.
#[derive(Clone, Default)]
pub struct Certificates {
    current: Arc<ArcSwap<Set>>,
    /// A lock that is held while the set of certificates is replaced.
    changing: Arc<parking_lot::Mutex<()>>,
}

/// The settings and the loaded files from which a set of TLS configurations is made.
#[derive(Clone)]
struct Sources {
    settings: Tls,
    rpc: Interface,
    https: Interface,
    grpc: Option<Interface>,
    grpc_error: Option<Arc<LoadError>>,
    automatic: Automatic,
}

/// The certificates that `auto_encrypt` adds to those of the files.
#[derive(Clone, Default)]
struct Automatic {
    /// On a server: the roots of the built-in CA.
    roots: Vec<CertificateDer<'static>>,
    /// On a client: the certificate that a server has signed for it. The fields below have its lifetime, and the
    /// settings by which the client verifies servers.
    identity: Option<Identity>,
    lifetime: Option<Lifetime>,
    server_cas: Vec<CertificateDer<'static>>,
    verify_server_hostname: bool,
}

/// Everything that was loaded at one time.
#[derive(Default)]
struct Set {
    sources: Option<Sources>,
    /// The configuration without a client certificate, with which `auto_encrypt` asks for one.
    anonymous: Outgoing,
    servers: configs::Servers,
    expiries: Vec<Expiry>,
    paths: Vec<PathBuf>,
    /// Why other agents would refuse this one as a client, and as a server.
    own_errors: [Option<OwnCertificateError>; 2],
    outgoing: Outgoing,
    checks: Option<CheckClients>,
    /// `verify_incoming` of the RPC port.
    demands_tls: bool,
    /// The name that another server's certificate must have, if both `verify_incoming` and `verify_server_hostname` are
    /// set.
    server_name: Option<ServerName<'static>>,
}

/// When a certificate expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The configured path of the certificate.
    pub file: String,
    pub until: WallTime,
    pub is_ca: bool,
}

/// A certificate that loads, but that agents with the same settings would refuse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnCertificateError {
    /// The configured path of the certificate.
    pub file: String,
    /// The fault, as a phrase that continues "the certificate …".
    pub cause: String,
}

impl Certificates {
    /// Reads the files that the configuration names. Without any, there are no configurations and RPC is not encrypted.
    pub fn open(settings: &Tls) -> Result<Self, LoadError> {
        let set = Set::new(Sources::load(settings, false)?)?;
        Ok(Self { current: Arc::new(ArcSwap::from_pointee(set)), ..Self::default() })
    }

    /// Reads the files again. After an error the certificates stay as they are.
    pub fn reload(&self, settings: &Tls) -> Result<(), LoadError> {
        let loaded = Sources::load(settings, self.server(Purpose::Grpc).is_some())?;
        let is_serving = settings.needs_certificate && self.server(Purpose::Https).is_some();
        if is_serving && loaded.https.identity.is_none() && !settings.auto_encrypt.tls {
            return Err(LoadError::ListenerWithoutCertificate);
        }
        self.change(|old| Some(Sources { automatic: old.map(|old| old.automatic).unwrap_or_default(), ..loaded }))
    }

    /// Lets a server accept the clients whose certificates these roots have signed.
    pub fn trust(&self, roots: &Roots) -> Result<(), LoadError> {
        let automatic =
            Automatic { roots: decode(roots.roots.iter().map(|root| &root.root_cert)), ..Automatic::default() };
        self.change(|old| Some(Sources { automatic, ..old? }))
    }

    /// Installs on a client the certificate that a server has signed. The response must include the private key.
    pub fn install(&self, response: &SignedResponse) -> Result<(), LoadError> {
        let automatic = Automatic {
            roots: Vec::new(),
            identity: Some(Identity::issued(&response.issued_cert)?),
            lifetime: Some(Lifetime::of(&response.issued_cert)),
            server_cas: decode(&response.manual_roots),
            verify_server_hostname: response.verify_server_hostname,
        };
        self.change(|old| Some(Sources { automatic, ..old? }))
    }

    /// The lifetime of the certificate that a server has signed for this client.
    pub fn automatic_lifetime(&self) -> Option<Lifetime> {
        self.current.load().sources.as_ref()?.automatic.lifetime
    }

    /// Whether the certificate of `auto_encrypt` has not arrived, or has expired.
    pub fn is_waiting(&self) -> bool {
        let has_expired = self.automatic_lifetime().is_some_and(|lifetime| lifetime.until < clock::wall());
        has_expired || matches!(&self.current.load().outgoing, Outgoing::Always(client) if client.is_waiting)
    }

    fn change(&self, change: impl FnOnce(Option<Sources>) -> Option<Sources>) -> Result<(), LoadError> {
        let _changing = self.changing.lock();
        if let Some(sources) = change(self.current.load().sources.clone()) {
            self.current.store(Arc::new(Set::new(sources)?));
        }
        Ok(())
    }

    /// The settings that an `auto_encrypt` client gets beside its certificate. None unless this server signs for them.
    pub fn for_clients(&self) -> Option<SignedResponse> {
        let set = self.current.load();
        let rpc = &set.sources.as_ref().filter(|sources| sources.settings.auto_encrypt.allow_tls)?.rpc;
        Some(SignedResponse {
            manual_roots: rpc.cas.iter().map(|ca| shared_x509::encode::pem("CERTIFICATE", ca)).collect(),
            verify_server_hostname: rpc.rules.verify_server_hostname,
            ..SignedResponse::default()
        })
    }

    /// The client end of a connection that shows no certificate. None without a CA.
    pub fn anonymous(&self) -> Option<RpcClient> {
        let Outgoing::Always(client) = &self.current.load().anonymous else { return None };
        Some(client.clone())
    }

    /// A copy of the current certificates that no reload replaces, so that all steps of one handshake use the same set.
    #[must_use]
    pub fn fixed(&self) -> Self {
        Self { current: Arc::new(ArcSwap::new(self.current.load_full())), ..Self::default() }
    }

    /// The configuration for the next connection to a port. None: there is no certificate.
    pub fn server(&self, purpose: Purpose) -> Option<Arc<ServerConfig>> {
        self.current.load().servers.of(purpose)
    }

    /// The reason why the files of the gRPC port were not loaded.
    pub fn grpc_error(&self) -> Option<Arc<LoadError>> {
        self.current.load().sources.as_ref()?.grpc_error.clone()
    }

    /// A text for each damaged certificate in the files of CAs.
    pub fn skipped_cas(&self) -> BTreeSet<String> {
        let set = self.current.load();
        let interfaces = set.sources.iter().flat_map(|it| [&it.rpc, &it.https].into_iter().chain(&it.grpc));
        interfaces.flat_map(|it| it.skipped_cas.clone()).collect()
    }

    /// Whether other agents must use TLS and show a certificate.
    pub fn demands_tls(&self) -> bool {
        self.current.load().demands_tls
    }

    /// Whether the peer of an RPC connection may act as a server. `shown` are the certificates of the peer.
    pub fn may_be_server(&self, shown: Option<&[CertificateDer<'_>]>) -> bool {
        let set = self.current.load();
        // Any service may get a certificate from the built-in CA, so a server's certificate must be signed by a CA from
        // the files.
        if let Some(sources) =
            set.sources.as_ref().filter(|it| it.rpc.rules.verify_incoming && !it.automatic.roots.is_empty())
            && !sources.rpc.trusts(shown.unwrap_or_default())
        {
            return false;
        }
        let Some(name) = &set.server_name else { return true };
        shown.and_then(<[_]>::first).is_some_and(|certificate| verify_name(certificate, name).is_ok())
    }

    /// Whether connections to other agents use TLS, and their configuration.
    pub fn outgoing(&self) -> Outgoing {
        self.current.load().outgoing.clone()
    }

    /// The configuration for the next connection of a health check. None without `enable_agent_tls_for_checks`.
    pub fn for_check(&self, skip_verify: bool) -> Option<Arc<ClientConfig>> {
        let set = self.current.load();
        let clients = set.checks.as_ref()?;
        Some(Arc::clone(if skip_verify { &clients.insecure } else { &clients.verifying }))
    }

    /// Whether every connection to another agent must use TLS.
    pub fn always_encrypts(&self) -> bool {
        matches!(self.current.load().outgoing, Outgoing::Always(_))
    }

    /// The files and directories that the certificates were read from.
    pub fn paths(&self) -> Vec<PathBuf> {
        self.current.load().paths.clone()
    }

    /// When the certificates and their CAs expire, each file once.
    pub fn expiries(&self) -> Vec<Expiry> {
        self.current.load().expiries.clone()
    }

    /// Why other agents would have refused the certificate when it was loaded, apart from its expiry.
    pub fn check_own(&self, is_server: bool) -> Option<OwnCertificateError> {
        self.current.load().own_errors[usize::from(is_server)].clone()
    }
}

impl Sources {
    /// Reads the files of all interfaces. Bad files of gRPC are an error only if the agent `serves_grpc`, since earlier
    /// releases started without reading them.
    fn load(settings: &Tls, serves_grpc: bool) -> Result<Self, LoadError> {
        let is_automatic = settings.auto_encrypt.tls;
        let rpc = Interface::load(&settings.rpc, is_automatic)?;
        let https = Interface::load(&settings.https, is_automatic)?;
        let (grpc, grpc_error) = match settings.grpc.as_ref().map(|rules| Interface::load(rules, false)).transpose() {
            Err(error) if !serves_grpc => (None, Some(Arc::new(error))),
            loaded => (loaded?, None),
        };
        Ok(Self { settings: settings.clone(), rpc, https, grpc, grpc_error, automatic: Automatic::default() })
    }
}

impl Set {
    fn new(sources: Sources) -> Result<Self, LoadError> {
        let Sources { settings, mut rpc, mut https, grpc, automatic, .. } = sources.clone();
        let demands_name = settings.rpc.verify_incoming && settings.rpc.verify_server_hostname;
        let mut expiries: Vec<_> = [&rpc, &https].into_iter().chain(&grpc).flat_map(Interface::expiries).collect();
        let mut files = HashSet::new();
        expiries.retain(|expiry| files.insert(expiry.file.clone()));
        let server_name = ServerName::try_from(settings.server_name.clone()).ok();
        let own_errors = [false, true].map(|is_server| rpc.check_own(server_name.as_ref()?, is_server));
        let interfaces = [&settings.rpc, &settings.https].into_iter().chain(&settings.grpc);
        let paths = interfaces.flat_map(|it| [&it.ca_file, &it.ca_path, &it.cert_file, &it.key_file]);
        // Consul: HTTPS prefers a certificate from a file, while RPC to the servers prefers the one from
        // `auto_encrypt`.
        https.identity = https.identity.or_else(|| automatic.identity.clone());
        rpc.identity = automatic.identity.or(rpc.identity);
        rpc.cas.extend(automatic.server_cas);
        rpc.rules.verify_server_hostname |= automatic.verify_server_hostname;
        let is_waiting = settings.auto_encrypt.tls && rpc.identity.is_none();
        Ok(Self {
            expiries,
            paths: paths.flatten().cloned().collect(),
            own_errors,
            server_name: if demands_name { server_name } else { None },
            servers: configs::Servers::new(&rpc, &https, grpc.as_ref(), &automatic.roots)?,
            checks: settings.is_for_checks.then(|| CheckClients::new(&rpc)).transpose()?,
            outgoing: Outgoing::new(&rpc, &settings.server_name, is_waiting)?,
            anonymous: if settings.auto_encrypt.tls {
                Outgoing::new(&rpc.without_identity(), &settings.server_name, false)?
            } else {
                Outgoing::Never
            },
            demands_tls: settings.rpc.verify_incoming,
            sources: Some(sources),
        })
    }
}

fn decode<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<CertificateDer<'static>> {
    texts.into_iter().flat_map(|text| CertificateDer::pem_slice_iter(text.as_bytes()).flatten()).collect()
}

/// The most bytes of a file with certificates. Larger ones are refused, since they are something else.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Reads a file with certificates or a key.
fn read(path: &Path) -> Result<String, FileError> {
    let failed = |error| OpenError::new(path, error);
    let metadata = std::fs::metadata(path).map_err(failed)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(FileError::SpecialOrTooLarge(path.to_owned()));
    }
    Ok(shared_files::input::read_pem(path, FILE_BYTES_MAX).map_err(failed)?)
}
