//! Certificate signing requests (PKCS #10).

use std::net::IpAddr;

use der::oid::AssociatedOid;
use der::{Decode, Encode};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::request::{CertReqInfo, ExtensionReq};

use super::certificate::Signed;
use super::verifier::is_signed_by;

#[derive(Clone, Debug)]
pub struct SigningRequest<'a> {
    /// A `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    pub names: Vec<AlternativeName>,
    signed: Signed<'a>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlternativeName {
    Dns(String),
    Ip(IpAddr),
    Uri(String),
    Other,
}

impl<'a> SigningRequest<'a> {
    /// Parses DER. `None` if it is no signing request.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::from_der(der).ok()?;
        let info = CertReqInfo::from_der(signed.content.0).ok()?;
        let requested = info.attributes.iter().filter(|attribute| attribute.oid == ExtensionReq::OID);
        let mut names = Vec::new();
        for value in requested.flat_map(|attribute| attribute.values.iter()) {
            let ExtensionReq(extensions) = value.decode_as().ok()?;
            for extension in extensions.iter().filter(|extension| extension.extn_id == SubjectAltName::OID) {
                let SubjectAltName(all) = SubjectAltName::from_der(extension.extn_value.as_bytes()).ok()?;
                names.extend(all.iter().map(AlternativeName::new));
            }
        }
        Some(Self { public_key: info.public_key.to_der().ok()?, names, signed })
    }

    pub fn is_signed_by_its_key(&self) -> bool {
        let Signed { content, algorithm, signature } = &self.signed;
        is_signed_by(&self.public_key, algorithm.value(), content.0, signature.raw_bytes())
    }
}

impl AlternativeName {
    fn new(name: &GeneralName) -> Self {
        match name {
            GeneralName::DnsName(name) => Self::Dns(name.to_string()),
            GeneralName::UniformResourceIdentifier(uri) => Self::Uri(uri.to_string()),
            GeneralName::IpAddress(octets) => {
                let v4 = <[u8; 4]>::try_from(octets.as_bytes()).map(IpAddr::from);
                let v6 = <[u8; 16]>::try_from(octets.as_bytes()).map(IpAddr::from);
                v4.or(v6).map_or(Self::Other, Self::Ip)
            }
            _ => Self::Other,
        }
    }
}
