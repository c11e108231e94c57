//! A certificate chain with its private key, as Go's `tls.X509KeyPair` accepts them.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};

use super::Certificate;
use super::key::KeyType;
use super::verifier::crypto_provider;

const RSA_BITS_MIN: usize = 2_048;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("no certificate in PEM")]
    NoCertificate,
    #[error("no private key in PEM")]
    NoKey,
    #[error("the certificate is not valid X.509")]
    InvalidCertificate,
    #[error("the key is not that of the certificate")]
    OtherKey,
    #[error("an RSA key of {0} bits is insecure: make one of at least {RSA_BITS_MIN} bits")]
    ShortKey(usize),
    #[error("the key is invalid or of an unsupported kind: use RSA, ECDSA with P-256, P-384 or P-521, or Ed25519")]
    UnsupportedKey,
}

/// Loads a chain and its key from PEM. Both may be the same text. The peer judges the rest of the certificate.
pub fn load(certificates: &[u8], key: &[u8]) -> Result<CertifiedKey, IdentityError> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(certificates).flatten().collect();
    let leaf = chain.first().ok_or(IdentityError::NoCertificate)?;
    let leaf = Certificate::parse(leaf).ok_or(IdentityError::InvalidCertificate)?;
    if let Some(KeyType::Rsa(bits @ ..RSA_BITS_MIN)) = KeyType::of(leaf.public_key()) {
        return Err(IdentityError::ShortKey(bits));
    }
    let key = load_key(key)?;
    if key.public_key().is_some_and(|public| *public != *leaf.public_key()) {
        return Err(IdentityError::OtherKey);
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Loads a private key from PEM.
pub fn load_key(pem: &[u8]) -> Result<Arc<dyn SigningKey>, IdentityError> {
    let labelled = PrivateKeyDer::from_pem_slice(pem).map_err(|_| IdentityError::NoKey)?;
    // The format of the key is taken from its content and not from its PEM label, because some tools write PKCS#8 under
    // the label `RSA PRIVATE KEY`.
    let key = PrivateKeyDer::try_from(labelled.secret_der().to_vec()).unwrap_or(labelled);
    crypto_provider().key_provider.load_private_key(key).map_err(|_| IdentityError::UnsupportedKey)
}

#[cfg(test)]
mod tests {
    use super::*;

    const RSA: &str = include_str!("../tests/certificates/rsa.pem");
    const PKCS_1: &str = include_str!("../tests/certificates/rsa-pkcs1.key");
    const PKCS_8: &str = include_str!("../tests/certificates/rsa-pkcs8.key");

    #[track_caller]
    fn check(certificate: &str, key: &str, expected: Result<(), IdentityError>) {
        assert_eq!(load(certificate.as_bytes(), key.as_bytes()).map(drop), expected);
    }

    #[test]
    fn a_key_is_read_whatever_its_label() {
        check(RSA, &PKCS_8.replace("PRIVATE KEY", "RSA PRIVATE KEY"), Ok(()));
        check(RSA, &PKCS_8.replace("PRIVATE KEY", "EC PRIVATE KEY"), Ok(()));
        check(RSA, &PKCS_1.replace("RSA PRIVATE KEY", "PRIVATE KEY"), Ok(()));
    }

    #[test]
    fn a_key_that_cannot_be_used_is_refused_with_the_reason() {
        check(include_str!("../tests/certificates/authority.pem"), PKCS_8, Err(IdentityError::OtherKey));
        check(include_str!("../tests/certificates/ca-version-1.pem"), PKCS_8, Err(IdentityError::OtherKey));
        check(include_str!("../tests/certificates/rsa-1024.pem"), PKCS_8, Err(IdentityError::ShortKey(1_024)));
    }
}
