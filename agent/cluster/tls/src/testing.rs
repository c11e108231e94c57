//! Certificates in temporary files, for tests.

use std::path::PathBuf;

use shared_time::WallTime;

use crate::pki::{self, Pair, Request, Role, Validity};
use crate::settings::{Tls, TlsInterface};
use crate::{Certificates, LoadError};

const DAY_MICROS: i64 = 86_400_000_000;

/// A CA, and files that its certificates are written to.
pub struct Files {
    pub directory: tempfile::TempDir,
    pub ca: Pair,
}

impl Files {
    #[expect(clippy::new_without_default, reason = "it makes a CA and files")]
    pub fn new() -> Self {
        let validity = Validity { now: agent_runtime::clock::wall(), days: 30 };
        let ca = pki::create_ca(pki::CaOptions::default(), validity).expect("a CA");
        let files = Self { directory: tempfile::tempdir().expect("a directory"), ca };
        files.write("ca.pem", files.ca.certificate.as_bytes());
        files
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        std::fs::write(self.path(name), content).expect("written");
        self.path(name)
    }

    /// A certificate that is valid for ten days from the given one on.
    pub fn sign(&self, name: &str, from_day: i64) -> Pair {
        let now = WallTime::from_micros(agent_runtime::clock::wall().micros() + from_day * DAY_MICROS);
        let request = Request { role: Role::Server, name: name.to_owned(), dns_names: vec![], addresses: vec![] };
        let ca_pem = self.ca.certificate.as_bytes();
        let key = self.ca.key.as_bytes();
        pki::sign(ca_pem, key, &request, Validity { now, days: 10 }).expect("signed")
    }

    /// The settings of an agent with a certificate for this name, without any verification.
    pub fn interface(&self, name: &str, from_day: i64) -> TlsInterface {
        let pair = self.sign(name, from_day);
        TlsInterface {
            ca_file: Some(self.path("ca.pem")),
            cert_file: Some(self.write(&format!("{name}{from_day}.pem"), pair.certificate.as_bytes())),
            key_file: Some(self.write(&format!("{name}{from_day}-key.pem"), pair.key.as_bytes())),
            ..TlsInterface::default()
        }
    }
}

/// The settings of an agent in `dc1` that uses the interface for RPC and HTTPS.
pub fn settings(interface: &TlsInterface) -> Tls {
    let server_name = "server.dc1.consul".to_owned();
    Tls { rpc: interface.clone(), https: interface.clone(), server_name, ..Tls::default() }
}

pub fn open(interface: &TlsInterface) -> Result<Certificates, LoadError> {
    Certificates::open(&settings(interface))
}
