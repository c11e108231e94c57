//! The certificates of services and agents: their requests, their signature, and when they are renewed.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;
use rcgen::{CertificateParams, DistinguishedName, ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, DnsName};
use rustls::sign::CertifiedKey;
use shared_api::ca::{Authority, IssuedCert, PrivateKey};
use shared_api::encoding::Time;
use shared_go::url::path;
use shared_text::format::hex_with_colons;
use shared_time::WallTime;
use shared_x509::encode::pem;
use shared_x509::identity::{self, IdentityError};
use shared_x509::{AlternativeName, Certificate, SigningRequest};

use super::roots::identifier_of;
use super::{CLOCK_SKEW, Error, Settings};
use crate::pki::{self, authority_key_identifier, draft, issue, key_pem};

/// The size limit of a signing request: far above one with hundreds of names.
const REQUEST_BYTES_MAX: usize = 32 << 10;

/// A SPIFFE ID: whose certificate it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub trust_domain: String,
    pub datacenter: String,
    /// The name of a node if `is_agent`, and otherwise of a service.
    pub name: String,
    pub is_agent: bool,
}

impl Subject {
    fn parse(uri: &str) -> Option<Self> {
        let parts: Vec<&str> = uri.strip_prefix("spiffe://")?.split('/').collect();
        let (domain, datacenter, name, is_agent) = match parts[..] {
            [domain, "agent", "client", "dc", datacenter, "id", name] => (domain, datacenter, name, true),
            [domain, "ns", "default", "dc", datacenter, "svc", name] => (domain, datacenter, name, false),
            _ => return None,
        };
        let decode = |text| percent_decode_str(text).decode_utf8().ok().filter(|it| !it.is_empty()).map(String::from);
        Some(Self {
            trust_domain: domain.to_lowercase(),
            datacenter: decode(datacenter)?,
            name: decode(name)?,
            is_agent,
        })
    }

    fn uri(&self) -> String {
        let escape = |text: &str| path(text).replace('/', "%2F");
        let domain = &self.trust_domain;
        let datacenter = escape(&self.datacenter);
        let name = escape(&self.name);
        if self.is_agent {
            format!("spiffe://{domain}/agent/client/dc/{datacenter}/id/{name}")
        } else {
            format!("spiffe://{domain}/ns/default/dc/{datacenter}/svc/{name}")
        }
    }

    /// The certificate's common name. It is only for people to read, and is shortened to fit 64 characters.
    fn common_name(&self) -> String {
        let name: String = self.name.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect();
        if self.is_agent {
            format!("{name:.43}.agnt.{:.8}.consul", self.trust_domain)
        } else {
            format!("{name:.36}.svc.default.{:.8}.consul", self.trust_domain)
        }
    }

    fn alternative_names(&self, dns_names: &[String], addresses: &[IpAddr]) -> Result<Vec<SanType>, rcgen::Error> {
        let names = dns_names.iter().map(|name| name.clone().try_into().map(SanType::DnsName));
        let addresses = addresses.iter().map(|address| Ok(SanType::IpAddress(*address)));
        names.chain(addresses).chain([self.uri().try_into().map(SanType::URI)]).collect()
    }
}

/// Makes a key, and the request for its certificate in PEM.
pub fn request(subject: &Subject, dns_names: &[String], addresses: &[IpAddr]) -> Result<(String, PrivateKey), Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::CommonName, subject.common_name());
    params.subject_alt_names = subject.alternative_names(dns_names, addresses)?;
    Ok((params.serialize_request(&key)?.pem()?, PrivateKey(key_pem(&key))))
}

/// A signing request whose signature is not verified yet, because the caller's token is checked first.
#[derive(Debug)]
pub struct Request {
    pub subject: Subject,
    dns_names: Vec<String>,
    addresses: Vec<IpAddr>,
    der: CertificateSigningRequestDer<'static>,
}

impl Request {
    pub fn parse(text: &str, domain: &str) -> Result<Self, Error> {
        let text = Some(text).filter(|text| text.len() <= REQUEST_BYTES_MAX).ok_or(Error::Request)?;
        let der = CertificateSigningRequestDer::from_pem_slice(text.as_bytes()).map_err(|_| Error::Request)?;
        let mut uris = Vec::new();
        let mut dns_names = Vec::new();
        let mut addresses = Vec::new();
        for name in SigningRequest::parse(&der).ok_or(Error::Request)?.names {
            match name {
                AlternativeName::Uri(uri) => uris.push(uri),
                AlternativeName::Dns(name) => dns_names.push(name),
                AlternativeName::Ip(address) => addresses.push(address),
                AlternativeName::Other => return Err(Error::NameType),
            }
        }
        dns_names.iter().try_for_each(|name| check_dns_name(name, domain))?;
        let [uri] = &uris[..] else { return Err(Error::SpiffeId) };
        Ok(Self { subject: Subject::parse(uri).ok_or(Error::SpiffeId)?, dns_names, addresses, der })
    }
}

/// Refuses a DNS name that would pass for a server's. Consul's agents trust this CA for servers too, so no name may
/// match `server.DATACENTER.DOMAIN` of any datacenter.
pub fn check_dns_name(name: &str, domain: &str) -> Result<(), Error> {
    if DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_err() {
        return Err(Error::Name(name.to_owned()));
    }
    let lower = name.trim_end_matches('.').to_ascii_lowercase();
    let labels: Vec<&str> = lower.splitn(3, '.').collect();
    let is_domain = |rest: &str| rest == "consul" || rest.eq_ignore_ascii_case(domain.trim_matches('.'));
    match labels[..] {
        // Names with `peering.` are refused too, since Consul's servers present those to their cluster peers.
        ["server" | "*", _, rest] if is_domain(rest) || rest.starts_with("peering.") => {
            Err(Error::ServerName(name.to_owned()))
        }
        _ => Ok(()),
    }
}

/// The active root with its key.
pub struct Signer {
    pub settings: Settings,
    pub(super) root: CertifiedKey,
    /// The intermediate certificates in PEM.
    intermediates: String,
    trust_domain: String,
}

impl Signer {
    pub fn new(authority: &Authority) -> Result<Self, Error> {
        let settings = Settings::read(&authority.config)?;
        if authority.key.is_empty() {
            return Err(Error::NoKey);
        }
        let root = authority.active_root().ok_or(Error::NoKey)?;
        Ok(Self {
            settings,
            root: identity::load(root.root_cert.as_bytes(), authority.key.0.as_bytes())?,
            intermediates: root.intermediate_certs.iter().flatten().map(|one| format!("{}\n", one.trim())).collect(),
            trust_domain: authority.trust_domain(),
        })
    }

    /// Fails if the root is not valid now, since nobody would accept what it signs then.
    pub(super) fn check_validity(&self, now: WallTime) -> Result<(), Error> {
        match self.certificate()?.validity() {
            [from, _] if now < from => Err(Error::RootNotYetValid(from)),
            [_, until] if until < now => Err(Error::RootExpired(until)),
            _ => Ok(()),
        }
    }

    fn certificate(&self) -> Result<Certificate<'_>, IdentityError> {
        self.root.cert.first().and_then(|der| Certificate::parse(der)).ok_or(IdentityError::InvalidCertificate)
    }

    /// Signs a certificate whose key is thrown away, and returns its chain.
    pub(super) fn sign_sample(&self, now: WallTime) -> Result<String, Error> {
        const NAME: &str = "sample";
        let trust_domain = self.trust_domain.clone();
        let subject = Subject { trust_domain, datacenter: NAME.into(), name: NAME.into(), is_agent: false };
        let (text, _) = request(&subject, &[], &[])?;
        Ok(self.sign(&Request::parse(&text, "")?, NAME, now)?.cert_pem)
    }

    /// Signs a leaf certificate. It takes the key and the names from the request, and none of its other contents.
    pub fn sign(&self, request: &Request, datacenter: &str, now: WallTime) -> Result<IssuedCert, Error> {
        self.check_validity(now)?;
        let foreign = |what, found: &str, ours: &str| Error::Foreign { what, found: found.into(), ours: ours.into() };
        let asked = &request.subject;
        if asked.datacenter != datacenter {
            return Err(foreign("datacenter", &asked.datacenter, datacenter));
        }
        // The trust domain of an agent's request is not compared: an agent does not know it before its first
        // certificate.
        if !asked.is_agent && asked.trust_domain != self.trust_domain {
            return Err(foreign("trust domain", &asked.trust_domain, &self.trust_domain));
        }
        let parsed = SigningRequest::parse(&request.der).ok_or(Error::Request)?;
        let public_key = &parsed.public_key;
        if !parsed.is_signed_by_its_key() {
            return Err(Error::RequestSignature);
        }
        let subject = Subject { trust_domain: self.trust_domain.clone(), ..asked.clone() };
        let mut params = draft(&subject.common_name(), public_key, backdated(now), self.settings.leaf_ttl);
        params.subject_alt_names = subject.alternative_names(&request.dns_names, &request.addresses)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment, KeyUsagePurpose::KeyAgreement];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let time = |seconds: i64| Time::from_micros(seconds * 1_000_000);
        let issued = IssuedCert {
            serial_number: params
                .serial_number
                .as_ref()
                .map(|serial| hex_with_colons(serial.as_ref()))
                .unwrap_or_default(),
            valid_after: time(params.not_before.unix_timestamp()),
            valid_before: time(params.not_after.unix_timestamp()),
            cert_pem: pem("CERTIFICATE", &self.issue(params, None, public_key)?) + &self.intermediates,
            ..IssuedCert::default()
        };
        // Only DNS names and addresses can violate the root's name constraints, so only such certificates are verified.
        if !request.dns_names.is_empty() || !request.addresses.is_empty() {
            pki::verify(&issued.cert_pem, &self.root, now)?;
        }
        Ok(if subject.is_agent {
            IssuedCert { agent_uri: subject.uri(), agent: subject.name, ..issued }
        } else {
            IssuedCert { service_uri: subject.uri(), service: subject.name, ..issued }
        })
    }

    /// Signs the CA of a secondary datacenter, which may sign only leaves.
    pub fn sign_intermediate(&self, text: &str, now: WallTime) -> Result<String, Error> {
        self.check_validity(now)?;
        let der = CertificateSigningRequestDer::from_pem_slice(text.as_bytes()).map_err(|_| Error::Request)?;
        let parsed = SigningRequest::parse(&der).ok_or(Error::Request)?;
        let public_key = &parsed.public_key;
        let uri = format!("spiffe://{}", self.trust_domain);
        if parsed.names != [AlternativeName::Uri(uri.clone())] {
            return Err(Error::SpiffeId);
        }
        if !parsed.is_signed_by_its_key() {
            return Err(Error::RequestSignature);
        }
        let name = format!("sec-{:08x}.consul.ca.{:.8}.consul", uuid::Uuid::new_v4().as_fields().0, self.trust_domain);
        let mut params = draft(&name, public_key, backdated(now), self.settings.intermediate_ttl);
        params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.subject_alt_names.push(SanType::URI(uri.try_into()?));
        Ok(pem("CERTIFICATE", &self.issue(params, None, public_key)?))
    }

    pub(super) fn issue(
        &self,
        mut params: CertificateParams,
        subject: Option<&[u8]>,
        public_key: &[u8],
    ) -> Result<CertificateDer<'static>, pki::Error> {
        let root = self.certificate()?;
        params.custom_extensions.push(authority_key_identifier(&identifier_of(&root)));
        issue(&params, subject, public_key, Some(root.subject()), &*self.root.key)
    }
}

pub(super) fn backdated(now: WallTime) -> WallTime {
    WallTime::from_micros(now.micros() - CLOCK_SKEW.as_secs().cast_signed() * 1_000_000)
}

/// Returns when to renew a certificate that arrived at `now`: at random after 50 to 70 % of its remaining lifetime, so
/// that agents do not all renew at once, and servers may be down for the rest of it. The result is at least a second
/// away, even if the clocks disagree.
pub fn renewal_time(certificate: &IssuedCert, now: WallTime) -> WallTime {
    let left = certificate.valid_before.micros().unwrap_or_default() - now.micros();
    let per_mille = 500 + i64::from(uuid::Uuid::new_v4().as_fields().1 % 200);
    WallTime::from_micros(now.micros() + (left / 1_000 * per_mille).max(1_000_000))
}

/// The expiry of a certificate that is renewed automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// When the renewal counts as overdue: after 75 % of the lifetime, well past the latest [`renewal_time`].
    pub overdue_at: WallTime,
    pub until: WallTime,
}

impl Lifetime {
    pub(crate) fn of(certificate: &IssuedCert) -> Self {
        let until = WallTime::from_micros(certificate.valid_before.micros().unwrap_or_default());
        let since_signing = backdated(until).micros() - certificate.valid_after.micros().unwrap_or_default();
        Self { overdue_at: WallTime::from_micros(until.micros() - since_signing / 4), until }
    }
}
