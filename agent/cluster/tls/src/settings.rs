//! PURE: the settings of TLS. `config` makes them, and [`Certificates`](super::Certificates) reads the files that they
//! name.

use std::net::IpAddr;
use std::path::PathBuf;

/// The certificates of one interface, and which of them it demands.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TlsInterface {
    pub ca_file: Option<PathBuf>,
    /// A directory with certificates of CAs. `ca_file` overrides it.
    pub ca_path: Option<PathBuf>,
    pub cert_file: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    /// Refuses TLS 1.2.
    pub only_tls13: bool,
    /// Permitted suites of TLS 1.2, by their IANA names. Empty: all.
    pub cipher_suites: Vec<&'static str>,
    /// Permitted key exchange groups, by their IANA numbers. Empty: all.
    pub curves: Vec<u16>,
    pub verify_incoming: bool,
    pub verify_outgoing: bool,
    pub verify_server_hostname: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tls {
    /// Port 8300, between agents.
    pub rpc: TlsInterface,
    /// HTTPS, and DNS over TLS and HTTPS.
    pub https: TlsInterface,
    /// None unless `ports.grpc_tls` is served.
    pub grpc: Option<TlsInterface>,
    /// The values of `verify_incoming`, `tls_min_version` and `tls_cipher_suites`, as `/v1/agent/self` shows them.
    pub verify_incoming: bool,
    pub min_version: String,
    pub shown_cipher_suites: Vec<&'static str>,
    /// Whether the agent serves HTTPS, DNS over TLS or DNS over HTTPS, and so needs a certificate.
    pub needs_certificate: bool,
    /// The setting `enable_agent_tls_for_checks`.
    pub is_for_checks: bool,
    /// The name that every server's certificate has: `server.dc1.consul`.
    pub server_name: String,
    pub auto_encrypt: AutoEncrypt,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AutoEncrypt {
    /// This client gets its certificate from the servers.
    pub tls: bool,
    /// This server signs the certificates of `auto_encrypt` clients, and accepts them.
    pub allow_tls: bool,
    /// Further names in the certificate.
    pub dns_san: Vec<String>,
    pub ip_san: Vec<IpAddr>,
}

impl Tls {
    /// Whether HTTPS has a certificate from a file, or will get one from the servers.
    pub fn has_https_certificate(&self) -> bool {
        self.https.cert_file.is_some() || self.auto_encrypt.tls
    }
}

impl TlsInterface {
    /// Whether certificates of a CA are configured.
    pub fn has_ca(&self) -> bool {
        self.ca_file.is_some() || self.ca_path.is_some()
    }
}
