//! A certificate with its private key, read from `cert_file` and `key_file`.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};

use super::settings::TlsInterface;
use super::{Expiry, LoadError, missing, read};

#[derive(Clone)]
pub(super) struct Identity {
    pub(super) key: Arc<CertifiedKey>,
    pub(super) file: String,
}

impl Identity {
    /// None if neither file is configured.
    pub(super) fn load(from: &TlsInterface, provider: &CryptoProvider) -> Result<Option<Self>, LoadError> {
        // Consul: the words before the colon. It ignores one file without the other.
        let failed = |cause: String| LoadError(format!("Failed to load cert/key pair: {cause}"));
        let (cert_file, key_file) = match (&from.cert_file, &from.key_file) {
            (None, None) => return Ok(None),
            (Some(cert_file), Some(key_file)) => (cert_file, key_file),
            (Some(_), None) => return Err(failed("cert_file is set without key_file".to_owned())),
            (None, Some(_)) => return Err(failed("key_file is set without cert_file".to_owned())),
        };
        let content = read(cert_file).map_err(failed)?;
        let chain: Vec<_> = CertificateDer::pem_slice_iter(&content).flatten().collect();
        if chain.is_empty() {
            return Err(failed(missing(cert_file, &content, "certificate")));
        }
        let content = read(key_file).map_err(failed)?;
        let key =
            PrivateKeyDer::from_pem_slice(&content).map_err(|_| failed(missing(key_file, &content, "private key")))?;
        let key = CertifiedKey::from_der(chain, key, provider).map_err(|error| match error {
            Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
                let files = format!("{} is not the key of {}", key_file.display(), cert_file.display());
                failed(format!("tls: private key does not match public key\n    {files}"))
            }
            Error::InvalidCertificate(_) => failed(format!(
                "{}: its certificate is damaged, or has X.509 version 1 instead of 3",
                cert_file.display()
            )),
            _ => failed(format!("{}: its key is damaged or of an unsupported kind", key_file.display())),
        })?;
        Ok(Some(Self { key: Arc::new(key), file: cert_file.display().to_string() }))
    }

    /// The earliest end among the certificates of the chain.
    pub(super) fn expiry(&self) -> Option<Expiry> {
        let ends = self.key.cert.iter().filter_map(|certificate| shared::http::verifier::valid_until(certificate));
        ends.min().map(|until| Expiry { file: self.file.clone(), until, is_ca: false })
    }
}
