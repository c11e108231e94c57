//! A certificate with its private key, read from `cert_file` and `key_file`.

use std::sync::Arc;

use rustls::sign::CertifiedKey;
use shared_client::identity::{self, IdentityError};
use shared_client::x509::valid_until;

use super::settings::TlsInterface;
use super::{Expiry, LoadError, missing, read};

#[derive(Clone)]
pub(super) struct Identity {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) file: String,
}

impl Identity {
    /// None unless both files are configured.
    pub(super) fn load(from: &TlsInterface) -> Result<Option<Self>, LoadError> {
        let (Some(cert_file), Some(key_file)) = (&from.cert_file, &from.key_file) else { return Ok(None) };
        // Consul: the words before the colon.
        let failed = |cause: String| LoadError(format!("Failed to load cert/key pair: {cause}"));
        let (chain, key) = (read(cert_file).map_err(failed)?, read(key_file).map_err(failed)?);
        let key = identity::load(&chain, &key).map_err(|error| {
            failed(match error {
                IdentityError::NoCertificate => missing(cert_file, &chain, "certificate"),
                IdentityError::NoKey => missing(key_file, &key, "private key"),
                IdentityError::OtherKey => {
                    let files = format!("{} is not the key of {}", key_file.display(), cert_file.display());
                    format!("tls: private key does not match public key\n    {files}")
                }
                IdentityError::InvalidCertificate | IdentityError::ShortKey(_) => {
                    format!("{}: {error}", cert_file.display())
                }
                IdentityError::UnsupportedKey => format!("{}: {error}", key_file.display()),
            })
        })?;
        Ok(Some(Self { key: Arc::new(key), file: cert_file.display().to_string() }))
    }

    /// The earliest end among the certificates of the chain.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        let ends = self.key.cert.iter().filter_map(|certificate| valid_until(certificate));
        ends.min().map(|until| Expiry { file: self.file.clone(), until, is_ca: false })
    }
}
