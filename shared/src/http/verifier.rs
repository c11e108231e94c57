//! A certificate verifier for TLS clients that accepts the certificates that Go accepts.
//!
//! webpki refuses two kinds that Go accepts and that are common among self-made certificates: one that is itself in the
//! trust store but has an unknown issuer, and a server certificate with the CA flag, which `openssl req -x509` sets.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, PrivateKeyDer, ServerName, SignatureVerificationAlgorithm,
    UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore};
use rustls::{InconsistentKeys, SignatureScheme, client::WantsClientCert};

use crate::time::WallTime;

/// The cryptography of all TLS connections but those to old servers.
#[cfg(feature = "post-quantum")]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// The cryptography of all TLS connections.
#[cfg(not(feature = "post-quantum"))]
#[expect(deprecated, reason = "only because it has no post-quantum algorithms, whose library takes long to build")]
pub fn crypto_provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Completes a configuration with a client certificate. webpki cannot parse those of X.509 version 1, which MicroK8s
/// issues and Go accepts: the server judges them.
pub fn with_client_certificate(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, Error> {
    let identity = CertifiedKey::new(chain, crypto_provider().key_provider.load_private_key(key)?);
    match identity.keys_match() {
        Err(error @ (Error::InconsistentKeys(InconsistentKeys::KeyMismatch) | Error::NoCertificatesPresented)) => {
            Err(error)
        }
        _ => Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)))),
    }
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub struct Verifier {
    /// None: every certificate and signature is accepted.
    roots: Option<RootCertStore>,
    /// The certificates behind `roots`.
    trusted: Vec<CertificateDer<'static>>,
    /// Whether the certificate must have the server's name.
    checks_name: bool,
    provider: Arc<CryptoProvider>,
}

impl Verifier {
    /// Trusts the certificates of the host: those in `SSL_CERT_FILE` and `SSL_CERT_DIR`, or in the usual directories.
    pub fn system() -> Self {
        Self::with_roots(rustls_native_certs::load_native_certs().certs)
    }

    /// Trusts these certificates alone. Ignores those that cannot be parsed.
    pub fn with_roots(certificates: impl IntoIterator<Item = CertificateDer<'static>>) -> Self {
        let trusted: Vec<_> = certificates.into_iter().collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self { roots: Some(roots), trusted, ..Self::insecure() }
    }

    /// Accepts every certificate and signature.
    pub fn insecure() -> Self {
        Self { roots: None, trusted: Vec::new(), checks_name: true, provider: Arc::new(crypto_provider()) }
    }

    /// Accepts trusted certificates with any name.
    #[must_use]
    pub fn for_any_name(self) -> Self {
        Self { checks_name: false, ..self }
    }

    /// A client configuration with this verifier.
    pub fn into_config(self: Arc<Self>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()
            .expect("the provider has suites for both versions")
            .dangerous()
            .with_custom_certificate_verifier(self)
    }

    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.provider.signature_verification_algorithms
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let parsed = ParsedCertificate::try_from(certificate)?;
        if self.trusted.contains(certificate) {
            check_validity(certificate, now)?;
        } else {
            let plain = without_ca_flag(certificate);
            let algorithms: Vec<_> = self
                .algorithms()
                .all
                .iter()
                .map(|inner| OriginalSignature { inner: *inner, plain: &plain, certificate })
                .collect();
            let algorithms: Vec<_> =
                algorithms.iter().map(|each| each as &dyn SignatureVerificationAlgorithm).collect();
            let parsed = ParsedCertificate::try_from(&plain)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, &algorithms)?;
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.roots {
            Some(_) => verify_tls12_signature(message, certificate, signed, self.algorithms()),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.roots {
            Some(_) => verify_tls13_signature(message, certificate, signed, self.algorithms()),
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms().supported_schemes();
        if self.roots.is_none() {
            // Signatures are not checked, and a server sends no certificate for a scheme that is missing in this list.
            schemes.extend([
                SignatureScheme::ECDSA_NISTP521_SHA512,
                SignatureScheme::ED448,
                SignatureScheme::RSA_PKCS1_SHA1,
                SignatureScheme::ECDSA_SHA1_Legacy,
            ]);
        }
        schemes
    }
}

/// Clears the CA flag in the certificate's basic constraints, so that webpki can verify everything else.
/// [`OriginalSignature`] verifies the signature with the original certificate.
fn without_ca_flag(certificate: &CertificateDer<'_>) -> CertificateDer<'static> {
    // The object identifier id-ce-basicConstraints, and the encoding of a critical extension.
    const EXTENSION: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x13];
    const CRITICAL: &[u8] = &[0x01, 0x01, 0xff];
    let mut der = certificate.to_vec();
    let found = der.windows(EXTENSION.len()).rposition(|window| window == EXTENSION);
    if let Some(at) = found.map(|at| at + EXTENSION.len()) {
        let at = if der[at..].starts_with(CRITICAL) { at + CRITICAL.len() } else { at };
        // An OCTET STRING and a SEQUENCE with short lengths, then the flag.
        if let Some([0x04, _, 0x30, _, 0x01, 0x01, flag]) = der.get_mut(at..at + 7) {
            *flag = 0;
        }
    }
    der.into()
}

/// Verifies the signature of `certificate` when webpki verifies that of `plain`, its copy without the CA flag.
#[derive(Debug)]
struct OriginalSignature<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    plain: &'a [u8],
    certificate: &'a [u8],
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        // The signed part follows the header of the outer sequence, which has two to five bytes.
        let position =
            (2..=5).map(|at| at..at + message.len()).find(|position| self.plain.get(position.clone()) == Some(message));
        let message = position.map_or(message, |position| &self.certificate[position]);
        self.inner.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// Whether `now` is within the validity period of the certificate.
fn check_validity(certificate: &[u8], now: UnixTime) -> Result<(), Error> {
    let [from, until] = validity(certificate).ok_or(CertificateError::BadEncoding)?;
    let now = jiff::Timestamp::from_second(now.as_secs().cast_signed()).map_err(|_| CertificateError::BadEncoding)?;
    let now = now.strftime("%Y%m%d%H%M%S").to_string();
    if now < from {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > until { Err(CertificateError::Expired.into()) } else { Ok(()) }
}

/// The last second in which a certificate is valid. None if it cannot be parsed.
pub fn valid_until(certificate: &[u8]) -> Option<WallTime> {
    let [_, until] = validity(certificate)?;
    let time = jiff::civil::DateTime::strptime("%Y%m%d%H%M%S", until).ok()?;
    let time = time.to_zoned(jiff::tz::TimeZone::UTC).ok()?;
    Some(WallTime::from_micros(time.timestamp().as_microsecond()))
}

/// `notBefore` and `notAfter`, as `20261231235959`.
fn validity(certificate: &[u8]) -> Option<[String; 2]> {
    let (_, certificate, _) = element(certificate)?;
    let (_, fields, _) = element(certificate)?;
    // The version is optional. Serial number, algorithm and issuer follow.
    let others = if fields.first() == Some(&0xa0) { 4 } else { 3 };
    let fields = (0..others).try_fold(fields, |fields, _| element(fields).map(|(_, _, rest)| rest))?;
    let (_, times, _) = element(fields)?;
    let (kind, from, rest) = element(times)?;
    let from = time(kind, from)?;
    let (kind, until, _) = element(rest)?;
    Some([from, time(kind, until)?])
}

/// A `UTCTime` has a year of two digits, from 1950 to 2049. A `GeneralizedTime` has four.
fn time(kind: u8, text: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(text).ok()?.strip_suffix('Z')?;
    let century = match kind {
        0x17 if text < "50" => "20",
        0x17 => "19",
        _ => "",
    };
    Some(format!("{century}{text}"))
}

/// Splits the first element off some DER: its tag, its content, and the rest.
fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&tag, rest) = der.split_first()?;
    let (&first, rest) = rest.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((tag, content, rest))
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::super::Failure;
    use super::*;

    /// Self-signed, with the CA flag.
    const AUTHORITY: &str = include_str!("../../tests/certificates/authority.pem");
    /// Issued by the authority, with the CA flag.
    const ISSUED: &str = include_str!("../../tests/certificates/issued.pem");
    /// Issued by an unknown authority.
    const FOREIGN: &str = include_str!("../../tests/certificates/foreign.pem");
    /// Issued by the authority, with a SHA-1 signature.
    const OLD: &str = include_str!("../../tests/certificates/sha1.pem");
    /// Within the validity of all certificates.
    const NOW: u64 = 1_900_000_000;

    fn read(pem: &str) -> CertificateDer<'static> {
        CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate")
    }

    #[track_caller]
    fn check(trusted: &str, shown: &str, name: &str, now: u64, expected: Result<(), CertificateError>) {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(now));
        let name = ServerName::try_from(name).expect("a name");
        let verified = Verifier::with_roots([read(trusted)]).verify_server_cert(&read(shown), &[], &name, &[], now);
        assert_eq!(verified.map(drop), expected.map_err(Error::InvalidCertificate), "{name:?} at {now:?}");
    }

    #[test]
    fn certificates_are_accepted_as_by_go() {
        check(AUTHORITY, AUTHORITY, "127.0.0.1", NOW, Ok(()));
        check(AUTHORITY, ISSUED, "127.0.0.1", NOW, Ok(()));
        check(FOREIGN, FOREIGN, "127.0.0.1", NOW, Ok(()));
        check(AUTHORITY, FOREIGN, "127.0.0.1", NOW, Err(CertificateError::UnknownIssuer));
        check(ISSUED, AUTHORITY, "127.0.0.1", NOW, Err(CertificateError::UnknownIssuer));
    }

    #[test]
    fn a_trusted_certificate_must_be_valid_and_match_the_name() {
        let never = 10_000_000_000;
        check(AUTHORITY, AUTHORITY, "127.0.0.1", 0, Err(CertificateError::NotValidYet));
        check(AUTHORITY, AUTHORITY, "127.0.0.1", never, Err(CertificateError::Expired));
        let name = ServerName::try_from("other").expect("a name");
        let certificate = read(AUTHORITY);
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(NOW));
        let refused = Verifier::with_roots([read(AUTHORITY)]).verify_server_cert(&certificate, &[], &name, &[], now);
        let error = refused.map(drop).expect_err("another name");
        assert!(
            matches!(error, Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })),
            "{error:?}"
        );
    }

    #[test]
    fn unsupported_and_invalid_signatures_have_different_errors() {
        let check = |certificate: CertificateDer<'_>, expected: &str| {
            let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(NOW));
            let name = ServerName::try_from("127.0.0.1").expect("a name");
            let verified =
                Verifier::with_roots([read(AUTHORITY)]).verify_server_cert(&certificate, &[], &name, &[], now);
            let error = verified.map(drop).expect_err(expected);
            assert_eq!(Failure::from_tls(&error).to_string(), expected);
        };
        check(read(OLD), "x509: cannot verify signature: unsupported algorithm, such as SHA-1");
        let mut changed = read(ISSUED).to_vec();
        // Within the public key.
        let at = changed.len() / 2;
        changed[at] ^= 1;
        check(changed.into(), "x509: certificate signed by unknown authority, or with an RSA key below 2,048 bits");
    }

    #[test]
    fn a_trusted_key_does_not_make_another_certificate_trusted() {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(NOW));
        let name = ServerName::try_from("127.0.0.1").expect("a name");
        let mut changed = read(FOREIGN).to_vec();
        let serial = 15;
        changed[serial] ^= 1;
        let verified = Verifier::with_roots([read(FOREIGN)]).verify_server_cert(&changed.into(), &[], &name, &[], now);
        assert_eq!(verified.map(drop), Err(CertificateError::UnknownIssuer.into()));
    }
}
