//! A certificate with its private key, read from `cert_file` and `key_file`, or signed by a server.

use std::path::Path;
use std::sync::Arc;

use rustls::sign::CertifiedKey;
use shared_api::ca::IssuedCert;
use shared_x509::identity::{self, IdentityError};
use shared_x509::valid_until;

use super::error::{FileError, LoadError, Wanted};
use super::settings::TlsInterface;
use super::{Expiry, read};

#[derive(Clone)]
pub(super) struct Identity {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) file: String,
}

impl Identity {
    /// Loads the certificate and its key. `None` unless both files are configured.
    pub(super) fn load(from: &TlsInterface) -> Result<Option<Self>, LoadError> {
        let (Some(cert_file), Some(key_file)) = (&from.cert_file, &from.key_file) else { return Ok(None) };
        Self::read(cert_file, key_file).map(Some).map_err(LoadError::Identity)
    }

    pub(super) fn issued(issued: &IssuedCert) -> Result<Self, LoadError> {
        let key = identity::load(issued.cert_pem.as_bytes(), issued.private_key_pem.0.as_bytes());
        Ok(Self { key: Arc::new(key.map_err(LoadError::Issued)?), file: String::new() })
    }

    fn read(cert_file: &Path, key_file: &Path) -> Result<Self, FileError> {
        let chain = read(cert_file)?;
        let key = read(key_file)?;
        let key = identity::load(chain.as_bytes(), key.as_bytes()).map_err(|cause| match cause {
            IdentityError::NoCertificate => FileError::missing(cert_file, &chain, Wanted::Certificate),
            IdentityError::NoKey => FileError::missing(key_file, &key, Wanted::Key),
            IdentityError::OtherKey => FileError::OtherKey { key: key_file.into(), certificate: cert_file.into() },
            IdentityError::InvalidCertificate | IdentityError::ShortKey(_) => {
                FileError::Unusable { path: cert_file.into(), cause }
            }
            IdentityError::UnsupportedKey => FileError::Unusable { path: key_file.into(), cause },
        })?;
        Ok(Self { key: Arc::new(key), file: cert_file.display().to_string() })
    }

    /// The earliest expiry among the certificates of the chain.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        let ends = self.key.cert.iter().filter_map(|certificate| valid_until(certificate));
        ends.min().map(|until| Expiry { file: self.file.clone(), until, is_ca: false })
    }
}
