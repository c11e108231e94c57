//! Makes CAs and the certificates that they sign, as Consul's command `tls` does.
//!
//! Keys are ECDSA P-256. The commands `tls` and `secure` write the results to files.

use std::net::IpAddr;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints, PublicKeyData, SanType,
    date_time_ymd,
};
use rustls::SignatureScheme;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime, alg_id};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SigningKey};
use shared_time::WallTime;
use shared_x509::explain_certificate;
use shared_x509::identity::{self, IdentityError};
use shared_x509::verifier::Verifier;
use shared_x509::{Certificate, encode};

/// A certificate and its private key, in PEM. `Debug` hides the key.
pub struct Pair {
    pub certificate: String,
    pub key: String,
}

impl Pair {
    /// The expiry of the first certificate, if that can be read.
    pub fn valid_until(&self) -> Option<WallTime> {
        shared_x509::valid_until(&CertificateDer::from_pem_slice(self.certificate.as_bytes()).ok()?)
    }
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
    /// The certificate's main name, such as `server.dc1.consul`.
    pub name: String,
    /// Further DNS names. They come before `name` and `localhost` in the certificate, as further addresses come before
    /// 127.0.0.1.
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
}

/// The optional parts of a new CA.
#[derive(Clone, Debug, Default)]
pub struct CaOptions {
    pub common_name: Option<String>,
    /// The name constraints: the CA can sign only certificates for names below these domains.
    pub domains: Option<Vec<String>>,
    /// `CLUSTER_ID.DOMAIN`, for its SPIFFE ID.
    pub trust_domain: Option<String>,
}

/// The validity of a new certificate: from now on, for a number of days.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    pub now: WallTime,
    pub days: u32,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("the certificate is not one of a CA")]
    NotCa,
    #[error("the CA's certificate has expired")]
    Expired,
    #[error("the new certificate {}", explain_certificate(.0))]
    Unverifiable(rustls::CertificateError),
    #[error("sign the certificate: {0}")]
    Signing(rustls::Error),
    #[error("{0}")]
    Invalid(#[from] rcgen::Error),
}

pub fn create_ca(options: CaOptions, validity: Validity) -> Result<Pair, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let name = options.common_name.unwrap_or_else(|| format!("Consul Agent CA {}", uuid::Uuid::new_v4().simple()));
    let mut params = params(&name, &key, validity);
    if let Some(domain) = options.trust_domain {
        params.subject_alt_names.push(SanType::URI(format!("spiffe://{domain}").try_into()?));
    }
    params.use_authority_key_identifier_extension = true;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params.name_constraints = options.domains.map(|domains| NameConstraints {
        permitted_subtrees: domains.into_iter().map(GeneralSubtree::DnsName).collect(),
        excluded_subtrees: Vec::new(),
    });
    let certificate = params.self_signed(&key)?.pem();
    Ok(Pair { certificate, key: key_pem(&key) })
}

/// Makes a certificate that the CA signs. `certificate` and `key` are the contents of its files.
pub fn sign(certificate: &[u8], key: &[u8], request: &Request, validity: Validity) -> Result<Pair, Error> {
    let ca = identity::load(certificate, key)?;
    let issuer = ca.cert.first().and_then(|der| Certificate::parse(der));
    let issuer = issuer.filter(Certificate::is_ca).ok_or(Error::NotCa)?;
    if issuer.validity()[1] < validity.now {
        return Err(Error::Expired);
    }
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = params(&request.name, &key, validity);
    params.custom_extensions.extend(issuer.key_identifier().as_deref().map(authority_key_identifier));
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
    let signed = issue(&params, None, &key.subject_public_key_info(), Some(issuer.subject()), &*ca.key)?;
    let certificate = encode::pem("CERTIFICATE", &signed);
    verify(&certificate, &ca, validity.now)?;
    Ok(Pair { certificate, key: key_pem(&key) })
}

/// Verifies a new chain in PEM, which may be outside the name constraints or the path length of the CA.
pub(super) fn verify(chain: &str, ca: &CertifiedKey, now: WallTime) -> Result<(), Error> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).flatten().collect();
    let (leaf, intermediates) = chain.split_first().ok_or(IdentityError::NoCertificate)?;
    let now = UnixTime::since_unix_epoch(Duration::from_micros(now.micros().unsigned_abs()));
    match Verifier::with_roots(ca.cert.first().cloned()).verify_client_cert(leaf, intermediates, now) {
        Ok(_) => Ok(()),
        Err(rustls::Error::InvalidCertificate(error)) => Err(Error::Unverifiable(error)),
        Err(error) => Err(Error::Signing(error)),
    }
}

pub(super) fn authority_key_identifier(identifier: &[u8]) -> CustomExtension {
    CustomExtension::from_oid_content(&[2, 5, 29, 35], encode::authority_key_identifier(identifier))
}

/// Stands for a key while `rcgen` encodes a certificate, which `issue` then completes.
struct Unsigned;

impl PublicKeyData for Unsigned {
    fn der_bytes(&self) -> &[u8] {
        &[]
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ECDSA_P256_SHA256
    }
}

impl rcgen::SigningKey for Unsigned {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Vec::new())
    }
}

/// Makes a certificate for `public_key`. `subject` and `issuer` are names in DER, and both default to the name in
/// `params`. The certificate is signed here and not by `rcgen`, which drops repeated parts of a name, such as a second
/// `DC`, and reads neither Consul's keys nor P-521.
pub(super) fn issue(
    params: &CertificateParams,
    subject: Option<&[u8]>,
    public_key: &[u8],
    issuer: Option<&[u8]>,
    key: &dyn SigningKey,
) -> Result<CertificateDer<'static>, Error> {
    let schemes = [
        (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_SHA256),
        (SignatureScheme::ECDSA_NISTP384_SHA384, alg_id::ECDSA_SHA384),
        (SignatureScheme::ECDSA_NISTP521_SHA512, alg_id::ECDSA_SHA512),
        (SignatureScheme::ED25519, alg_id::ED25519),
        (SignatureScheme::RSA_PKCS1_SHA256, alg_id::RSA_PKCS1_SHA256),
    ];
    let signer = schemes.into_iter().find_map(|(scheme, algorithm)| Some((key.choose_scheme(&[scheme])?, algorithm)));
    let (signer, algorithm) = signer.ok_or(IdentityError::UnsupportedKey)?;
    let algorithm = encode::sequence(&[&algorithm]);
    let draft = params.self_signed(&Unsigned)?;
    let draft = Certificate::parse(draft.der()).ok_or(IdentityError::InvalidCertificate)?;
    let name = draft.subject();
    let signed = draft.to_signed(subject.unwrap_or(name), public_key, issuer.unwrap_or(name), &algorithm);
    let signed = signed.ok_or(IdentityError::InvalidCertificate)?;
    let signature = encode::bit_string(&signer.sign(&signed).map_err(Error::Signing)?);
    Ok(encode::sequence(&[&signed, &algorithm, &signature]).into())
}

fn params(name: &str, key: &KeyPair, validity: Validity) -> CertificateParams {
    let lifetime = Duration::from_secs(u64::from(validity.days) * 86_400);
    draft(name, &key.subject_public_key_info(), validity.now, lifetime)
}

/// A certificate with a random serial number and no use yet.
pub(super) fn draft(name: &str, public_key: &[u8], from: WallTime, lifetime: Duration) -> CertificateParams {
    let micros = u64::try_from(from.micros()).unwrap_or_default();
    let mut distinguished_name = DistinguishedName::new();
    distinguished_name.push(DnType::CommonName, name);
    let mut params = CertificateParams::default();
    params.not_before = date_time_ymd(1970, 1, 1) + Duration::from_secs(micros / 1_000_000);
    params.not_after = params.not_before + Duration::from_secs(lifetime.as_secs());
    params.distinguished_name = distinguished_name;
    params.serial_number = Some(uuid::Uuid::new_v4().as_bytes().to_vec().into());
    params.key_identifier_method = KeyIdMethod::PreSpecified(key_identifier(public_key));
    params
}

/// The identifier of a key. Consul: it is the whole SHA-256, by which its agents tell which root has signed.
pub(super) fn key_identifier(public_key: &[u8]) -> Vec<u8> {
    ring::digest::digest(&ring::digest::SHA256, public_key).as_ref().to_vec()
}

/// The key as `EC PRIVATE KEY` (SEC 1), which Consul writes and reads.
pub(super) fn key_pem(key: &KeyPair) -> String {
    // `ECPrivateKey` in PKCS#8: version 1, then an octet string with the number.
    const NUMBER: &[u8] = &[0x02, 0x01, 0x01, 0x04, 0x20];
    // The object identifier of P-256 as the explicit element 0.
    const CURVE: &[u8] = &[0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
    // The public point as a bit string in the explicit element 1.
    const POINT: &[u8] = &[0xa1, 0x44, 0x03, 0x42, 0x00];
    let pkcs8 = key.serialized_der();
    let number = pkcs8.windows(NUMBER.len()).position(|window| window == NUMBER);
    let number = number.and_then(|at| pkcs8.get(at..at + NUMBER.len() + 32));
    let (Some(number), 65) = (number, key.public_key_raw().len()) else { return key.serialize_pem() };
    encode::pem("EC PRIVATE KEY", &encode::sequence(&[number, CURVE, POINT, key.public_key_raw()]))
}

#[cfg(test)]
mod tests {
    use rustls::client::danger::ServerCertVerifier;
    use rustls::pki_types::ServerName;
    use shared_x509::valid_until;

    use super::*;

    const NOW: Validity = Validity { now: WallTime::from_micros(1_800_000_000_000_000), days: 10 };

    fn request(role: Role, name: &str) -> Request {
        Request { role, name: name.to_owned(), dns_names: Vec::new(), addresses: Vec::new() }
    }

    fn verify(ca: &Pair, pair: &Pair, name: &str) -> bool {
        let read = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_100));
        let name = ServerName::try_from(name.to_owned()).expect("a name");
        let verifier = Verifier::with_roots([read(&ca.certificate)]);
        verifier.verify_server_cert(&read(&pair.certificate), &[], &name, &[], now).is_ok()
    }

    #[test]
    fn a_signed_certificate_is_valid_for_its_names() {
        let ca = create_ca(CaOptions::default(), NOW).expect("a CA");
        let mut wanted = request(Role::Server, "server.dc1.consul");
        wanted.dns_names.push("api.example.com".to_owned());
        let ca_pem = ca.certificate.as_bytes();
        let key = ca.key.as_bytes();
        let pair = sign(ca_pem, key, &wanted, NOW).expect("signed");
        for (name, expected) in
            [("server.dc1.consul", true), ("api.example.com", true), ("127.0.0.1", true), ("client.dc1.consul", false)]
        {
            assert_eq!(verify(&ca, &pair, name), expected, "{name}");
        }
        assert!(pair.key.starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
        let der = CertificateDer::from_pem_slice(pair.certificate.as_bytes()).expect("a certificate");
        assert_eq!(valid_until(&der), Some(WallTime::from_micros(NOW.now.micros() + 10 * 86_400 * 1_000_000)));
        assert!(!format!("{pair:?}").contains("PRIVATE KEY"));
    }

    #[test]
    fn a_constrained_ca_signs_for_its_domains_alone() {
        let domains = Some(vec!["consul".to_owned(), "localhost".to_owned()]);
        let ca = create_ca(CaOptions { domains, ..CaOptions::default() }, NOW).expect("made");
        let sign = |name| sign(ca.certificate.as_bytes(), ca.key.as_bytes(), &request(Role::Server, name), NOW);
        assert!(verify(&ca, &sign("server.dc1.consul").expect("signed"), "server.dc1.consul"));
        let error = sign("server.dc1.example").expect_err("another domain").to_string();
        assert_eq!(error, "the new certificate has a name outside the name constraints of its CA");
    }

    #[test]
    fn only_a_ca_with_its_key_can_sign() {
        let one = create_ca(CaOptions::default(), NOW).expect("one");
        let two = create_ca(CaOptions::default(), NOW).expect("two");
        let wanted = request(Role::Client, "client.dc1.consul");
        let check = |certificate: &str, key: &str, now: Validity, expected: &str| {
            let error = sign(certificate.as_bytes(), key.as_bytes(), &wanted, now).expect_err(expected);
            assert_eq!(error.to_string(), expected);
        };
        check(&one.certificate, &two.key, NOW, "the key is not that of the certificate");
        check("nothing", &one.key, NOW, "no certificate in PEM");
        check(&one.certificate, &one.certificate, NOW, "no private key in PEM");
        let later = Validity { now: WallTime::from_micros(1_900_000_000_000_000), days: 1 };
        check(&one.certificate, &one.key, later, "the CA's certificate has expired");
        let leaf = sign(one.certificate.as_bytes(), one.key.as_bytes(), &wanted, NOW).expect("signed");
        check(&leaf.certificate, &leaf.key, NOW, "the certificate is not one of a CA");
    }

    #[test]
    fn a_ca_may_have_an_rsa_key() {
        let certificate = include_bytes!("../../../../shared/x509/tests/certificates/rsa.pem");
        let key = include_bytes!("../../../../shared/x509/tests/certificates/rsa-pkcs1.key");
        let signed = sign(certificate, key, &request(Role::Client, "client.dc1.consul"), NOW).expect("signed");
        let ca = Pair { certificate: String::from_utf8_lossy(certificate).into_owned(), key: String::new() };
        assert!(verify(&ca, &signed, "client.dc1.consul"));
    }
}
