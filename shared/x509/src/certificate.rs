//! Reads the fields of a certificate that webpki does not expose, and makes changed copies.
//!
//! `x509_cert::Certificate` cannot be changed, and does not keep the bytes of names, by which chains are built. So the
//! outer structures of RFC 5280 are declared here.

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, OctetString};
use der::oid::db::rfc5280::{
    ANY_EXTENDED_KEY_USAGE, ID_CE_BASIC_CONSTRAINTS, ID_CE_CERTIFICATE_POLICIES, ID_CE_EXT_KEY_USAGE, ID_CE_KEY_USAGE,
    ID_CE_SUBJECT_ALT_NAME, ID_CE_SUBJECT_KEY_IDENTIFIER,
};
use der::{Decode, Encode, Length, Reader, Sequence, Writer};
use shared_time::WallTime;
use x509_cert::Version;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{ExtendedKeyUsage, KeyUsage, SubjectKeyIdentifier};
use x509_cert::time::Time;

/// A parsed X.509 certificate. Its methods return names and keys as complete DER elements.
#[derive(Clone, Debug)]
pub struct Certificate<'a> {
    outer: Signed<'a>,
    tbs: TbsCertificate<'a>,
}

/// The position of a certificate in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Leaf,
    Intermediate,
}

/// An element that keeps its encoding.
#[derive(Clone, Copy, Debug)]
pub(super) struct Raw<'a>(pub(super) &'a [u8]);

/// A certificate or a signing request.
#[derive(Clone, Debug, Sequence)]
pub(super) struct Signed<'a> {
    pub(super) content: Raw<'a>,
    pub(super) algorithm: AnyRef<'a>,
    pub(super) signature: BitStringRef<'a>,
}

#[derive(Clone, Debug, Sequence)]
struct TbsCertificate<'a> {
    #[asn1(context_specific = "0", optional = "true")]
    version: Option<Version>,
    serial: AnyRef<'a>,
    algorithm: Raw<'a>,
    issuer: Raw<'a>,
    validity: Validity<'a>,
    subject: Raw<'a>,
    public_key: Raw<'a>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    issuer_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT", optional = "true")]
    subject_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    extensions: Option<Vec<Extension<'a>>>,
}

#[derive(Clone, Debug, Sequence)]
struct Validity<'a> {
    /// The start of the validity, kept raw because it may be before 1970, which `Time` refuses.
    not_before: Raw<'a>,
    not_after: Time,
}

#[derive(Clone, Debug, Sequence)]
struct Extension<'a> {
    /// The extension's OID, kept raw because private ones may exceed the limits of `ObjectIdentifier`.
    id: AnyRef<'a>,
    is_critical: Option<bool>,
    value: OctetString,
}

#[derive(Sequence)]
struct BasicConstraints {
    is_ca: Option<bool>,
    /// The path length constraint. It is declared here because `x509-cert` refuses a length above 255.
    path_length: Option<u64>,
}

impl<'a> Certificate<'a> {
    /// Parses DER. `None` if it is no certificate.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let outer = Signed::from_der(der).ok()?;
        Some(Self { tbs: TbsCertificate::from_der(outer.content.0).ok()?, outer })
    }

    /// The part that the issuer signed.
    pub(super) fn signed(&self) -> &'a [u8] {
        self.outer.content.0
    }

    /// The big-endian digits of the serial number.
    pub fn serial(&self) -> &'a [u8] {
        self.tbs.serial.value()
    }

    pub fn subject(&self) -> &'a [u8] {
        self.tbs.subject.0
    }

    pub fn public_key(&self) -> &'a [u8] {
        self.tbs.public_key.0
    }

    /// The first and the last second of the certificate's validity. A start before 1970 is returned as 1970.
    pub fn validity(&self) -> [WallTime; 2] {
        let from = Time::from_der(self.tbs.validity.not_before.0).map(Time::to_unix_duration).unwrap_or_default();
        let until = self.tbs.validity.not_after.to_unix_duration();
        [from, until].map(|at| WallTime::from_micros(at.as_secs().cast_signed() * 1_000_000))
    }

    /// Whether the certificate may sign others, provided that it is trusted. Version 1 has no CA flag, and counts as a
    /// CA, as in Go.
    pub fn is_ca(&self) -> bool {
        let has_flag = self.constraints().is_some_and(|constraints| constraints.is_ca == Some(true));
        let may_sign = |usage| KeyUsage::from_der(usage).is_ok_and(|usage| usage.key_cert_sign());
        (has_flag || self.tbs.version.is_none()) && self.extension(ID_CE_KEY_USAGE).is_none_or(may_sign)
    }

    /// Whether a CA permits this many intermediate CAs below it.
    pub(super) fn permits_intermediates(&self, count: usize) -> bool {
        self.constraints().and_then(|constraints| constraints.path_length).is_none_or(|length| count as u64 <= length)
    }

    pub fn key_identifier(&self) -> Option<Vec<u8>> {
        let identifier = SubjectKeyIdentifier::from_der(self.extension(ID_CE_SUBJECT_KEY_IDENTIFIER)?).ok()?;
        Some(identifier.0.as_bytes().to_vec())
    }

    /// Encodes the part that an issuer signs, with these fields replaced.
    pub fn to_signed(&self, subject: &[u8], public_key: &[u8], issuer: &[u8], algorithm: &[u8]) -> Option<Vec<u8>> {
        let tbs = TbsCertificate {
            subject: Raw(subject),
            public_key: Raw(public_key),
            issuer: Raw(issuer),
            algorithm: Raw(algorithm),
            ..self.tbs.clone()
        };
        tbs.to_der().ok()
    }

    /// A copy of the certificate without the properties that Go accepts and webpki refuses, such as version 1 for a
    /// leaf. The copy keeps the signature of the original.
    pub(super) fn for_webpki(self, position: Position) -> Option<Vec<u8>> {
        let kept: Vec<_> = self.tbs.extensions.into_iter().flatten().filter_map(|it| it.for_webpki(position)).collect();
        let tbs = TbsCertificate {
            version: if position == Position::Leaf { Some(Version::V3) } else { self.tbs.version },
            issuer_id: None,
            subject_id: None,
            extensions: (!kept.is_empty()).then_some(kept),
            ..self.tbs
        };
        let content = tbs.to_der().ok()?;
        Signed { content: Raw(&content), ..self.outer }.to_der().ok()
    }

    fn constraints(&self) -> Option<BasicConstraints> {
        BasicConstraints::from_der(self.extension(ID_CE_BASIC_CONSTRAINTS)?).ok()
    }

    fn extension(&self, id: ObjectIdentifier) -> Option<&[u8]> {
        Some(self.tbs.extensions.iter().flatten().find(|extension| extension.is(id))?.value.as_bytes())
    }
}

/// The last second in which a certificate is valid. None if it cannot be parsed.
pub fn valid_until(certificate: &[u8]) -> Option<WallTime> {
    Some(Certificate::parse(certificate)?.validity()[1])
}

impl Extension<'_> {
    fn is(&self, id: ObjectIdentifier) -> bool {
        self.id.value() == id.as_bytes()
    }

    /// The extension as webpki should see it. `None` drops it: the CA flag of a leaf, and an extended key usage that
    /// permits any use.
    fn for_webpki(mut self, position: Position) -> Option<Self> {
        let value = self.value.as_bytes();
        let permits_any_usage = self.is(ID_CE_EXT_KEY_USAGE)
            && ExtendedKeyUsage::from_der(value).is_ok_and(|usages| usages.0.contains(&ANY_EXTENDED_KEY_USAGE));
        let constrains_leaf = self.is(ID_CE_BASIC_CONSTRAINTS) && position == Position::Leaf;
        if permits_any_usage || constrains_leaf {
            return None;
        }
        if self.is(ID_CE_SUBJECT_ALT_NAME)
            && let Ok(mut names) = Vec::<Raw<'_>>::from_der(value)
        {
            names.retain(|name| !is_unused(*name));
            if names.is_empty() {
                return None;
            }
            self.value = names.to_der().and_then(OctetString::new).ok()?;
        }
        // The list of policies loses its critical flag, since neither Go nor webpki evaluates policies.
        self.is_critical = self.is_critical.filter(|is_set| *is_set && !self.is(ID_CE_CERTIFICATE_POLICIES));
        Some(self)
    }
}

/// Whether an alternative name is an e-mail address or a URI. webpki cannot check those against name constraints, and
/// TLS peers are not identified by them here.
fn is_unused(name: Raw<'_>) -> bool {
    matches!(GeneralName::from_der(name.0), Ok(GeneralName::Rfc822Name(_) | GeneralName::UniformResourceIdentifier(_)))
}

impl<'a> Decode<'a> for Raw<'a> {
    type Error = der::Error;

    fn decode<R: Reader<'a>>(reader: &mut R) -> der::Result<Self> {
        reader.tlv_bytes().map(Self)
    }
}

impl Encode for Raw<'_> {
    fn encoded_len(&self) -> der::Result<Length> {
        self.0.len().try_into()
    }

    fn encode(&self, writer: &mut impl Writer) -> der::Result<()> {
        writer.write(self.0)
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    use super::*;

    /// Valid from 1960 to 9999, with a serial number of 32 bytes, a path length of 2^31 - 1 and a UUID as an OID.
    #[test]
    fn a_ca_beyond_the_usual_limits_is_read() {
        let der = CertificateDer::from_pem_slice(include_bytes!("../tests/certificates/extremes.pem")).expect("PEM");
        let certificate = Certificate::parse(&der).expect("a certificate");
        assert!(certificate.is_ca() && certificate.permits_intermediates(300));
        assert_eq!(certificate.serial().len(), 32);
        assert_eq!(certificate.validity().map(|at| at.micros() / 1_000_000), [0, 253_402_300_799]);
    }
}
