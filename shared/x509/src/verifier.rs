//! Verifies the certificates of TLS servers and clients, and accepts those that Go accepts.
//!
//! webpki refuses kinds that are common among self-made certificates: one that is itself in the trust store, a leaf
//! with the CA flag (`openssl req -x509`) or of version 1 (`openssl x509 -req`), and a critical list of policies. It
//! therefore verifies copies without these properties, and the signatures of the originals.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    RootCertStore, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity, VerifiedPath};

use super::certificate::{Certificate, Position};

/// The cryptography of all TLS connections, except for HTTPS checks of servers that only have legacy TLS.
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

/// Whether the holder of a key has signed a message. `public_key` is a `SubjectPublicKeyInfo`, and `algorithm` the
/// content of an `AlgorithmIdentifier`. A key of another type than the algorithm's verifies nothing.
pub fn is_signed_by(public_key: &[u8], algorithm: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let info = SubjectPublicKeyInfoDer::from(public_key);
    let Ok(key) = RawPublicKeyEntity::try_from(&info) else { return false };
    let all = crypto_provider().signature_verification_algorithms.all.iter();
    all.filter(|one| *one.signature_alg_id() == *algorithm)
        .any(|one| key.verify_signature(*one, message, signature).is_ok())
}

/// Verifies the certificates of servers and clients.
#[derive(Debug)]
pub struct Verifier {
    /// The trusted roots. With `None`, every certificate and signature is accepted.
    roots: Option<RootCertStore>,
    /// The certificates behind `roots`.
    trusted: Vec<CertificateDer<'static>>,
    /// The names of `roots`, by which a client selects its certificate.
    subjects: Vec<DistinguishedName>,
    name: RequiredName,
    provider: Arc<CryptoProvider>,
}

/// The name that a server's certificate must have.
#[derive(Debug)]
enum RequiredName {
    /// The host of the connection.
    Host,
    Any,
    Fixed(ServerName<'static>),
}

impl Verifier {
    /// Trusts the CA certificates of the host.
    pub fn system() -> Self {
        Self::with_roots(crate::host_roots::load())
    }

    /// Trusts these certificates alone. Ignores those that cannot be parsed.
    pub fn with_roots(certificates: impl IntoIterator<Item = CertificateDer<'static>>) -> Self {
        let trusted: Vec<_> = certificates.into_iter().collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        Self { subjects: roots.subjects(), roots: Some(roots), trusted, ..Self::insecure() }
    }

    /// Accepts every certificate and signature.
    pub fn insecure() -> Self {
        let provider = Arc::new(crypto_provider());
        Self { roots: None, trusted: Vec::new(), subjects: Vec::new(), name: RequiredName::Host, provider }
    }

    /// Accepts trusted certificates with any name.
    #[must_use]
    pub fn for_any_name(self) -> Self {
        Self { name: RequiredName::Any, ..self }
    }

    /// Requires this name instead of the host of the connection.
    #[must_use]
    pub fn for_name(self, name: ServerName<'static>) -> Self {
        Self { name: RequiredName::Fixed(name), ..self }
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

    /// Verifies signatures, validity and usage up to a trusted certificate.
    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let Some(roots) = &self.roots else { return Ok(()) };
        let copy = for_webpki(leaf, Position::Leaf);
        let parsed = EndEntityCert::try_from(&copy).map_err(to_rustls)?;
        if self.trusted.contains(leaf) {
            return check_validity(leaf, now);
        }
        let copies: Vec<_> = intermediates.iter().map(|one| for_webpki(one, Position::Intermediate)).collect();
        let pairs = std::iter::once((&copy, leaf)).chain(copies.iter().zip(intermediates));
        let originals: Vec<_> = pairs
            .filter_map(|(copy, original)| {
                Some((Certificate::parse(copy)?.signed(), Certificate::parse(original)?.signed()))
            })
            .collect();
        let algorithms: Vec<_> = self
            .algorithms()
            .all
            .iter()
            .map(|inner| OriginalSignature { inner: *inner, originals: &originals })
            .collect();
        let algorithms: Vec<_> = algorithms.iter().map(|each| each as &dyn SignatureVerificationAlgorithm).collect();
        let check_issuers = |path: &VerifiedPath<'_>| self.check_issuers(path);
        let verified =
            parsed.verify_for_usage(&algorithms, &roots.roots, &copies, now, usage, None, Some(&check_issuers));
        verified.map(drop).map_err(to_rustls)
    }

    /// Makes the checks that Go makes and webpki does not: the key usage of intermediate CAs, and the constraints of
    /// the trusted root.
    fn check_issuers(&self, path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
        let anchor = path.anchor();
        let is_anchor = |one: &Certificate<'_>| {
            one.subject().ends_with(&anchor.subject) && one.public_key().ends_with(&anchor.subject_public_key_info)
        };
        let roots = self.trusted.iter().filter_map(|one| Certificate::parse(one)).filter(is_anchor);
        let roots: Vec<_> = roots.filter(Certificate::is_ca).collect();
        let intermediates: Vec<_> = path.intermediate_certificates().map(|one| one.der()).collect();
        if roots.is_empty() || !intermediates.iter().all(|one| Certificate::parse(one).is_some_and(|one| one.is_ca())) {
            return Err(webpki::Error::EndEntityUsedAsCa);
        }
        let is_permitted = roots.iter().any(|root| root.permits_intermediates(intermediates.len()));
        is_permitted.then_some(()).ok_or(webpki::Error::PathLenConstraintViolated)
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
        self.verify_chain(certificate, intermediates, KeyUsage::server_auth(), now)?;
        match &self.name {
            _ if self.roots.is_none() => {}
            RequiredName::Any => {}
            RequiredName::Host => verify_name(certificate, name)?,
            RequiredName::Fixed(name) => verify_name(certificate, name)?,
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
            Some(_) => {
                verify_tls12_signature(message, &for_webpki(certificate, Position::Leaf), signed, self.algorithms())
            }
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
            Some(_) => {
                verify_tls13_signature(message, &for_webpki(certificate, Position::Leaf), signed, self.algorithms())
            }
            None => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms().supported_schemes();
        if self.roots.is_none() {
            // Without verification more schemes are offered, because a server sends no certificate for a scheme that is
            // missing in this list. Their signatures are not checked.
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

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_chain(certificate, intermediates, KeyUsage::client_auth(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls13_signature(self, message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ServerCertVerifier::supported_verify_schemes(self)
    }
}

/// Checks the alternative names of a certificate, and nothing else. As in today's Go, the common name does not count.
pub fn verify_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    verify_server_name(&ParsedCertificate::try_from(&for_webpki(certificate, Position::Leaf))?, name)
}

/// A copy of a certificate that webpki accepts where Go would. Unparsable input stays as it is, for webpki to refuse.
fn for_webpki(certificate: &[u8], position: Position) -> CertificateDer<'static> {
    let copy = Certificate::parse(certificate).and_then(|parsed| parsed.for_webpki(position));
    copy.unwrap_or_else(|| certificate.to_vec()).into()
}

/// Maps the errors of webpki that decide which alert the peer gets. `tls_failure` has the words for the others.
fn to_rustls(error: webpki::Error) -> Error {
    use webpki::Error as Cause;
    Error::InvalidCertificate(match error {
        Cause::BadDer | Cause::BadDerTime | Cause::TrailingData(_) => CertificateError::BadEncoding,
        Cause::CertExpired { .. } | Cause::InvalidCertValidity => CertificateError::Expired,
        Cause::CertNotValidYet { .. } => CertificateError::NotValidYet,
        Cause::UnknownIssuer => CertificateError::UnknownIssuer,
        // An unsupported algorithm here means that a trusted CA of the same name has another kind of key.
        Cause::InvalidSignatureForPublicKey | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            CertificateError::BadSignature
        }
        Cause::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Cause::UnsupportedSignatureAlgorithmContext(context) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: context.signature_algorithm_id,
                supported_algorithms: context.supported_algorithms,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Verifies the signature of the original when webpki verifies that of a copy.
#[derive(Debug)]
struct OriginalSignature<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    /// The signed part of each copy, with that of its original.
    originals: &'a [(&'a [u8], &'a [u8])],
}

impl SignatureVerificationAlgorithm for OriginalSignature<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let (_, original) = self.originals.iter().find(|(copy, _)| *copy == message).ok_or(InvalidSignature)?;
        self.inner.verify_signature(key, original, signature)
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
    let validity = Certificate::parse(certificate).map(|parsed| parsed.validity());
    let [from, until] = validity.ok_or(CertificateError::BadEncoding)?.map(|at| at.micros() / 1_000_000);
    match now.as_secs().cast_signed() {
        now if now < from => Err(CertificateError::NotValidYet.into()),
        now if now > until => Err(CertificateError::Expired.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;
    use crate::explain_certificate;

    /// Self-signed, with the CA flag.
    const AUTHORITY: &str = include_str!("../tests/certificates/authority.pem");
    /// Issued by the CA, with the CA flag.
    const ISSUED: &str = include_str!("../tests/certificates/issued.pem");
    /// Issued by an unknown authority.
    const FOREIGN: &str = include_str!("../tests/certificates/foreign.pem");
    /// Issued by the CA, with a SHA-1 signature.
    const OLD: &str = include_str!("../tests/certificates/sha1.pem");
    /// Within the validity of all certificates.
    const NOW: u64 = 1_900_000_000;

    fn explain(error: &Error) -> String {
        match error {
            Error::InvalidCertificate(cause) => explain_certificate(cause),
            other => other.to_string(),
        }
    }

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
            assert_eq!(explain(&error), expected);
        };
        check(read(OLD), "is signed with an unsupported algorithm, such as SHA-1: sign it with SHA-256");
        let mut changed = read(ISSUED).to_vec();
        // The changed byte lies within the public key.
        let at = changed.len() / 2;
        changed[at] ^= 1;
        check(changed.into(), "is signed by another CA than those in ca_file, or uses an RSA key below 2,048 bits");
    }

    /// Certificates that were made with `openssl`. The subject of each is named after its constant.
    mod made {
        pub(super) const CA: &str = include_str!("../tests/certificates/ca.pem");
        pub(super) const VERSION_1: &str = include_str!("../tests/certificates/ca-version-1.pem");
        /// Signed with the key of `VERSION_1`.
        pub(super) const BY_VERSION_1: &str = include_str!("../tests/certificates/by-version-1.pem");
        /// A leaf and its intermediate CA, both with critical policies.
        pub(super) const POLICIES: &str = include_str!("../tests/certificates/ca-policies.pem");
        pub(super) const UNKNOWN_CRITICAL: &str = include_str!("../tests/certificates/ca-unknown-critical.pem");
        pub(super) const SERVER_ONLY: &str = include_str!("../tests/certificates/ca-server-only.pem");
    }

    /// Verifies a chain as that of a server and as that of a client, and returns the two error texts. A text is empty
    /// if the chain is accepted.
    fn judge(trusted: &str, chain: &[CertificateDer<'_>], now: u64) -> [String; 2] {
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(now));
        let verifier = Verifier::with_roots([read(trusted)]).for_any_name();
        let name = ServerName::try_from("any").expect("a name");
        let server = verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], now).err();
        let client = verifier.verify_client_cert(&chain[0], &chain[1..], now).err();
        [server, client].map(|error| error.map(|error| explain(&error)).unwrap_or_default())
    }

    fn chain(pem: &str) -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect()
    }

    #[test]
    fn self_made_certificates_pass_in_both_directions_and_are_still_verified() {
        for (trusted, shown) in
            [(AUTHORITY, AUTHORITY), (AUTHORITY, ISSUED), (made::CA, made::VERSION_1), (made::CA, made::POLICIES)]
        {
            let chain = chain(shown);
            assert_eq!(judge(trusted, &chain, NOW), ["", ""]);
            assert_eq!(judge(trusted, &chain, 10_000_000_000), ["has expired"; 2]);
            assert_eq!(judge(FOREIGN, &chain, NOW), ["is signed by another CA than those in ca_file"; 2]);
            // A change of any byte must be refused, even of one that the copy for webpki lacks.
            for link in 0..chain.len() {
                for at in 0..chain[link].len() {
                    let mut changed = chain.clone();
                    let mut der = chain[link].to_vec();
                    der[at] ^= 1;
                    changed[link] = der.into();
                    assert!(!judge(trusted, &changed, NOW).contains(&String::new()), "byte {at} of {link}: {shown}");
                }
            }
        }
    }

    #[test]
    fn a_leaf_of_version_1_is_no_ca_and_has_no_name() {
        let forged = [read(made::BY_VERSION_1), read(made::VERSION_1)];
        let expected = "is signed by a certificate that is no CA";
        assert_eq!(judge(made::CA, &forged, NOW), [expected; 2]);
        let name = ServerName::try_from("version-1").expect("a name");
        assert!(verify_name(&read(made::VERSION_1), &name).is_err());
    }

    #[test]
    fn usage_and_unknown_critical_extensions_are_checked() {
        assert_eq!(judge(made::CA, &chain(made::SERVER_ONLY), NOW), ["", "is for another use"]);
        let expected = "has a critical extension that is not supported";
        assert_eq!(judge(made::CA, &chain(made::UNKNOWN_CRITICAL), NOW), [expected; 2]);
    }

    /// Each certificate file of this test has a chain, followed by the certificate that is trusted for it.
    #[test]
    fn issuers_and_usages_are_judged_as_by_go() {
        let no_ca = "is signed by a certificate that is no CA";
        let too_long = "has more intermediate CAs than its CA permits";
        let outside = "has a name outside the name constraints of its CA";
        for (pem, expected) in [
            (include_str!("../tests/certificates/chain-root-no-ca.pem"), no_ca),
            (include_str!("../tests/certificates/chain-no-cert-sign.pem"), no_ca),
            (include_str!("../tests/certificates/chain-root-path-length.pem"), too_long),
            (include_str!("../tests/certificates/chain-any-usage.pem"), ""),
            (include_str!("../tests/certificates/chain-uri-constraint.pem"), ""),
            (include_str!("../tests/certificates/chain-dns-constraint.pem"), outside),
        ] {
            let (shown, trusted) = pem.split_at(pem.rfind("-----BEGIN").expect("a certificate"));
            assert_eq!(judge(trusted, &chain(shown), NOW), [expected; 2], "{pem}");
        }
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
