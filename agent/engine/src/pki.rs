//! Makes certificate authorities and the certificates that they sign, as Consul's command `tls` does.
//!
//! Keys are ECDSA P-256. The commands `tls` and `secure` write the results to files.

use std::net::IpAddr;
use std::time::Duration;

use base64::Engine;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, NameConstraints, PublicKeyData, SanType, SignatureAlgorithm,
    SubjectPublicKeyInfo, date_time_ymd,
};
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use shared::http::verifier::{crypto_provider, valid_until};

use crate::moment::WallTime;

/// A certificate and its private key, in PEM. `Debug` hides the key.
pub struct Pair {
    pub certificate: String,
    pub key: String,
}

impl std::fmt::Debug for Pair {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pair").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// The holder of a certificate, which decides about its names and permitted uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Server,
    Client,
    /// An operator's command line.
    Cli,
}

/// A certificate to sign.
#[derive(Clone, Debug)]
pub struct Request {
    pub role: Role,
    /// `server.dc1.consul`
    pub name: String,
    /// Names and addresses before `name`, `localhost` and 127.0.0.1.
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
}

/// From now on, for a number of days.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    pub now: WallTime,
    pub days: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("no certificate in PEM")]
    NoCertificate,
    #[error("no private key in PEM")]
    NoKey,
    #[error("the key is not that of the certificate")]
    OtherKey,
    #[error("the certificate is not one of an authority")]
    NoAuthority,
    #[error("the authority's certificate has expired")]
    Expired,
    #[error("{0}")]
    Invalid(#[from] rcgen::Error),
}

/// Makes an authority. If `domains` are given, it can only sign certificates for names below them.
pub fn create_authority(domains: Option<&[String]>, validity: Validity) -> Result<Pair, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = params(&format!("Consul Agent CA {}", uuid::Uuid::new_v4().simple()), validity);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.name_constraints = domains.map(|domains| NameConstraints {
        permitted_subtrees: domains.iter().cloned().map(GeneralSubtree::DnsName).collect(),
        excluded_subtrees: Vec::new(),
    });
    let certificate = params.self_signed(&key)?.pem();
    Ok(Pair { certificate, key: key_pem(&key) })
}

/// Makes a certificate that the authority signs. `certificate` and `key` are the contents of its files.
pub fn sign(certificate: &[u8], key: &[u8], request: &Request, validity: Validity) -> Result<Pair, Error> {
    let issuer = issuer(certificate, key, validity.now)?;
    let mut params = params(&request.name, validity);
    let names = request.dns_names.iter().map(String::as_str).chain([request.name.as_str(), "localhost"]);
    for name in names {
        params.subject_alt_names.push(SanType::DnsName(name.try_into()?));
    }
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    let mut addresses = request.addresses.clone();
    // Consul: an operator's certificate has no address and no extended use.
    if request.role != Role::Cli {
        addresses.push([127, 0, 0, 1].into());
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    }
    params.subject_alt_names.extend(addresses.into_iter().map(SanType::IpAddress));
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let certificate = params.signed_by(&key, &issuer)?.pem();
    Ok(Pair { certificate, key: key_pem(&key) })
}

/// The key of an authority, of any kind and format that rustls reads. `rcgen` alone does not read those of Consul.
struct AuthorityKey {
    signer: Box<dyn Signer>,
    algorithm: &'static SignatureAlgorithm,
    public: SubjectPublicKeyInfo,
}

impl AuthorityKey {
    fn new(key: &dyn SigningKey) -> Result<Self, Error> {
        let schemes = [
            (SignatureScheme::ECDSA_NISTP256_SHA256, &rcgen::PKCS_ECDSA_P256_SHA256),
            (SignatureScheme::ECDSA_NISTP384_SHA384, &rcgen::PKCS_ECDSA_P384_SHA384),
            (SignatureScheme::ED25519, &rcgen::PKCS_ED25519),
            (SignatureScheme::RSA_PKCS1_SHA256, &rcgen::PKCS_RSA_SHA256),
        ];
        let signer =
            schemes.into_iter().find_map(|(scheme, algorithm)| Some((key.choose_scheme(&[scheme])?, algorithm)));
        let ((signer, algorithm), public) = signer.zip(key.public_key()).ok_or(Error::NoKey)?;
        Ok(Self { signer, algorithm, public: SubjectPublicKeyInfo::from_der(&public)? })
    }
}

impl PublicKeyData for AuthorityKey {
    fn der_bytes(&self) -> &[u8] {
        self.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for AuthorityKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

fn issuer(certificate: &[u8], key: &[u8], now: WallTime) -> Result<Issuer<'static, AuthorityKey>, Error> {
    let certificate = CertificateDer::from_pem_slice(certificate).map_err(|_| Error::NoCertificate)?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| Error::NoKey)?;
    let pair =
        CertifiedKey::from_der(vec![certificate.clone()], key, &crypto_provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => Error::OtherKey,
            rustls::Error::InvalidCertificate(_) => Error::NoCertificate,
            _ => Error::NoKey,
        })?;
    if valid_until(&certificate).is_some_and(|until| until < now) {
        return Err(Error::Expired);
    }
    let issuer = Issuer::from_ca_cert_der(&certificate, AuthorityKey::new(&*pair.key)?)?;
    let usages = issuer.key_usages();
    // Without the extension every use is permitted.
    if usages.is_empty() || usages.contains(&KeyUsagePurpose::KeyCertSign) {
        Ok(issuer)
    } else {
        Err(Error::NoAuthority)
    }
}

fn params(name: &str, validity: Validity) -> CertificateParams {
    let micros = u64::try_from(validity.now.micros()).unwrap_or_default();
    let now = date_time_ymd(1970, 1, 1) + Duration::from_secs(micros / 1_000_000);
    let mut distinguished_name = DistinguishedName::new();
    distinguished_name.push(DnType::CommonName, name);
    let mut params = CertificateParams::default();
    params.not_before = now;
    params.not_after = now + Duration::from_secs(u64::from(validity.days) * 86_400);
    params.distinguished_name = distinguished_name;
    params.use_authority_key_identifier_extension = true;
    params
}

/// The key as `EC PRIVATE KEY` (SEC 1), which Consul writes and reads.
fn key_pem(key: &KeyPair) -> String {
    // `ECPrivateKey` in PKCS#8: version 1, then an octet string with the number.
    const NUMBER: &[u8] = &[0x02, 0x01, 0x01, 0x04, 0x20];
    // The object identifier of P-256 as the explicit element 0.
    const CURVE: &[u8] = &[0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
    // The public point as a bit string in the explicit element 1.
    const POINT: &[u8] = &[0xa1, 0x44, 0x03, 0x42, 0x00];
    let pkcs8 = key.serialized_der();
    let number = pkcs8.windows(NUMBER.len()).position(|window| window == NUMBER);
    let number = number.and_then(|at| pkcs8.get(at..at + NUMBER.len() + 32));
    let Some(number) = number.filter(|_| key.public_key_raw().len() == 65) else { return key.serialize_pem() };
    let body = [number, CURVE, POINT, key.public_key_raw()].concat();
    let length = u8::try_from(body.len()).expect("119 bytes");
    let text = base64::engine::general_purpose::STANDARD.encode([&[0x30, length], body.as_slice()].concat());
    let lines: String = text.as_bytes().chunks(64).map(|line| String::from_utf8_lossy(line) + "\n").collect();
    format!("-----BEGIN EC PRIVATE KEY-----\n{lines}-----END EC PRIVATE KEY-----\n")
}

#[cfg(test)]
mod tests {
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::{ServerName, UnixTime};
    use shared::http::verifier::Verifier;

    use super::*;

    const NOW: Validity = Validity { now: WallTime::from_micros(1_800_000_000_000_000), days: 10 };

    fn request(role: Role, name: &str) -> Request {
        Request { role, name: name.to_owned(), dns_names: Vec::new(), addresses: Vec::new() }
    }

    fn verify(authority: &Pair, pair: &Pair, name: &str) -> bool {
        let read = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_100));
        let name = ServerName::try_from(name.to_owned()).expect("a name");
        let verifier = Verifier::with_roots([read(&authority.certificate)]);
        verifier.verify_server_cert(&read(&pair.certificate), &[], &name, &[], now).is_ok()
    }

    #[test]
    fn a_signed_certificate_is_valid_for_its_names() {
        let authority = create_authority(None, NOW).expect("an authority");
        let mut wanted = request(Role::Server, "server.dc1.consul");
        wanted.dns_names.push("api.example.com".to_owned());
        let (ca, key) = (authority.certificate.as_bytes(), authority.key.as_bytes());
        let pair = sign(ca, key, &wanted, NOW).expect("signed");
        for (name, expected) in
            [("server.dc1.consul", true), ("api.example.com", true), ("127.0.0.1", true), ("client.dc1.consul", false)]
        {
            assert_eq!(verify(&authority, &pair, name), expected, "{name}");
        }
        assert!(pair.key.starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
        let der = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).expect("a certificate");
        assert_eq!(valid_until(&der), Some(WallTime::from_micros(NOW.now.micros() + 10 * 86_400 * 1_000_000)));
        assert!(!format!("{pair:?}").contains("PRIVATE KEY"));
    }

    #[test]
    fn a_constrained_authority_signs_for_its_domains_alone() {
        let authority = create_authority(Some(&["consul".to_owned(), "localhost".to_owned()]), NOW).expect("made");
        let sign = |name| {
            sign(authority.certificate.as_bytes(), authority.key.as_bytes(), &request(Role::Cli, name), NOW)
                .expect("signed")
        };
        assert!(verify(&authority, &sign("cli.dc1.consul"), "cli.dc1.consul"));
        assert!(!verify(&authority, &sign("cli.dc1.example"), "cli.dc1.example"));
    }

    #[test]
    fn only_an_authority_with_its_key_can_sign() {
        let (one, two) = (create_authority(None, NOW).expect("one"), create_authority(None, NOW).expect("two"));
        let wanted = request(Role::Client, "client.dc1.consul");
        let check = |certificate: &str, key: &str, now: Validity, expected: &str| {
            let error = sign(certificate.as_bytes(), key.as_bytes(), &wanted, now).expect_err(expected);
            assert_eq!(error.to_string(), expected);
        };
        check(&one.certificate, &two.key, NOW, "the key is not that of the certificate");
        check("nothing", &one.key, NOW, "no certificate in PEM");
        check(&one.certificate, &one.certificate, NOW, "no private key in PEM");
        let later = Validity { now: WallTime::from_micros(1_900_000_000_000_000), days: 1 };
        check(&one.certificate, &one.key, later, "the authority's certificate has expired");
        let leaf = sign(one.certificate.as_bytes(), one.key.as_bytes(), &wanted, NOW).expect("signed");
        check(&leaf.certificate, &leaf.key, NOW, "the certificate is not one of an authority");
    }

    #[test]
    fn an_authority_may_have_an_rsa_key() {
        let certificate = include_bytes!("../../../shared/tests/certificates/rsa.pem");
        let key = include_bytes!("../../../shared/tests/certificates/rsa-pkcs1.key");
        let signed = sign(certificate, key, &request(Role::Client, "client.dc1.consul"), NOW).expect("signed");
        let authority = Pair { certificate: String::from_utf8_lossy(certificate).into_owned(), key: String::new() };
        assert!(verify(&authority, &signed, "client.dc1.consul"));
    }
}
