//! Reads the few fields of X.509 certificates that webpki does not expose, and writes DER elements. Pure.
//!
//! Nothing here verifies a certificate; `verifier` does.

pub mod identity;
mod tls_failure;
pub mod verifier;

use shared_time::WallTime;

pub use self::tls_failure::{explain_alert, explain_certificate};

pub const SEQUENCE: u8 = 0x30;
pub const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const VERSION_3: &[u8] = &[VERSION, 0x03, 0x02, 0x01, 0x02];
/// The tags of alternative names.
pub const DNS_NAME: u8 = 0x82;
pub const URI: u8 = 0x86;
pub const IP_ADDRESS: u8 = 0x87;
/// The attributes of a signing request.
const ATTRIBUTES: u8 = 0xa0;
const SET: u8 = 0x31;
/// The tags of e-mail addresses and URIs among alternative names.
const UNUSED_NAMES: [u8; 2] = [0x81, URI];
const TRUE: &[u8] = &[0x01, 0x01, 0xff];

/// Object identifiers, with tag and length.
const KEY_IDENTIFIER: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x0e];
const KEY_USAGE: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x0f];
const BASIC_CONSTRAINTS: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x13];
const CERTIFICATE_POLICIES: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x20];
const ALTERNATIVE_NAMES: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x11];
const EXTENDED_KEY_USAGE: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x25];
const ANY_USAGE: &[u8] = &[0x06, 0x04, 0x55, 0x1d, 0x25, 0x00];
const EXTENSION_REQUEST: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x09, 0x0e];
const RSA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01];
/// `keyCertSign` in the first byte of the key usage.
const SIGNS_CERTIFICATES: u8 = 0x04;

/// The fields of a certificate, each as a complete DER element.
#[derive(Clone, Debug)]
pub struct Certificate<'a> {
    /// The part that the issuer signed, which contains the fields up to `extensions`.
    pub signed: &'a [u8],
    /// Empty in version 1.
    version: &'a [u8],
    pub serial: &'a [u8],
    pub algorithm: &'a [u8],
    pub issuer: &'a [u8],
    validity: &'a [u8],
    pub subject: &'a [u8],
    pub public_key: &'a [u8],
    extensions: Vec<Extension<'a>>,
    /// The algorithm and the signature after `signed`.
    signature: &'a [u8],
}

#[derive(Clone, Copy, Debug)]
struct Extension<'a> {
    id: &'a [u8],
    is_critical: bool,
    /// The content of its octet string.
    value: &'a [u8],
}

/// The parts of a certificate signing request (PKCS #10).
#[derive(Clone, Debug)]
pub struct SigningRequest<'a> {
    /// The part that the holder of the key signed.
    pub signed: &'a [u8],
    /// A complete DER element.
    pub public_key: &'a [u8],
    /// The tag and the content of each alternative name.
    pub names: Vec<(u8, &'a [u8])>,
    /// The content of the algorithm's identifier.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
}

impl<'a> SigningRequest<'a> {
    /// None if it is no request.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let [signed, algorithm, signature] = elements(content(der, SEQUENCE)?)?[..] else { return None };
        let [_version, _subject, public_key, attributes] = elements(content(signed, SEQUENCE)?)?[..] else {
            return None;
        };
        let mut names = Vec::new();
        for attribute in elements(content(attributes, ATTRIBUTES)?)? {
            let Some(list) = content(attribute, SEQUENCE)?.strip_prefix(EXTENSION_REQUEST) else { continue };
            for extension in elements(content(content(list, SET)?, SEQUENCE)?)? {
                let Extension { id: ALTERNATIVE_NAMES, value, .. } = Extension::parse(extension)? else { continue };
                let all = elements(content(value, SEQUENCE)?)?.into_iter().filter_map(element);
                names.extend(all.map(|(tag, name, _)| (tag, name)));
            }
        }
        let (algorithm, signature) = (content(algorithm, SEQUENCE)?, content(signature, BIT_STRING)?.get(1..)?);
        Some(Self { signed, public_key, names, algorithm, signature })
    }
}

/// The position of a certificate in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    Leaf,
    Intermediate,
}

impl<'a> Certificate<'a> {
    /// None if it is no certificate.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let (signed, signature) = split(content(der, SEQUENCE)?)?;
        let fields = elements(content(signed, SEQUENCE)?)?;
        let (version, fields) = match fields.split_first()? {
            (version, rest) if version.first() == Some(&VERSION) => (*version, rest),
            _ => (&[][..], &fields[..]),
        };
        let &[serial, algorithm, issuer, validity, subject, public_key, ref rest @ ..] = fields else { return None };
        // The unique IDs of version 2 may come first.
        let extensions = match rest.iter().find(|field| field.first() == Some(&EXTENSIONS)) {
            Some(field) => elements(content(content(field, EXTENSIONS)?, SEQUENCE)?)?,
            None => Vec::new(),
        };
        let extensions = extensions.into_iter().map(Extension::parse).collect::<Option<_>>()?;
        Some(Self { signed, version, serial, algorithm, issuer, validity, subject, public_key, extensions, signature })
    }

    /// The first and the last second in which it is valid.
    pub fn validity(&self) -> Option<[WallTime; 2]> {
        let (from, until) = split(content(self.validity, SEQUENCE)?)?;
        Some([time(from)?, time(until)?])
    }

    /// Whether it may sign certificates if it is trusted. Version 1 has no way to say so, and counts as in Go.
    pub fn is_ca(&self) -> bool {
        let constraints = self.extension(BASIC_CONSTRAINTS).and_then(|value| content(value, SEQUENCE));
        let usage = self.extension(KEY_USAGE).and_then(|value| content(value, BIT_STRING)?.get(1));
        (self.version.is_empty() || constraints.is_some_and(|fields| fields.starts_with(TRUE)))
            && usage.is_none_or(|usage| usage & SIGNS_CERTIFICATES != 0)
    }

    /// Whether a CA permits this many intermediate CAs below it.
    pub(super) fn permits_intermediates(&self, count: usize) -> bool {
        let constraints = self.extension(BASIC_CONSTRAINTS).and_then(|value| content(value, SEQUENCE));
        match constraints.and_then(|fields| fields.strip_prefix(TRUE)) {
            Some([0x02, 0x01, path_length]) => count <= usize::from(*path_length),
            _ => true,
        }
    }

    pub fn key_identifier(&self) -> Option<&'a [u8]> {
        content(self.extension(KEY_IDENTIFIER)?, OCTET_STRING)
    }

    /// The size of its key, rounded up to whole bytes, if that is an RSA key.
    pub fn rsa_bits(&self) -> Option<usize> {
        let (algorithm, key) = split(content(self.public_key, SEQUENCE)?)?;
        let numbers = content(content(key, BIT_STRING)?.get(1..)?, SEQUENCE)?;
        let (_, modulus, _) = element(numbers)?;
        content(algorithm, SEQUENCE)?.starts_with(RSA).then(|| modulus.strip_prefix(&[0]).unwrap_or(modulus).len() * 8)
    }

    /// Encodes the part that an issuer signs, from the current fields.
    pub fn to_signed(&self) -> Vec<u8> {
        let Self { version, serial, algorithm, issuer, validity, subject, public_key, .. } = *self;
        let mut fields = [version, serial, algorithm, issuer, validity, subject, public_key].concat();
        if !self.extensions.is_empty() {
            let extensions: Vec<u8> = self.extensions.iter().flat_map(Extension::encode).collect();
            fields.extend(encode(EXTENSIONS, &encode(SEQUENCE, &extensions)));
        }
        encode(SEQUENCE, &fields)
    }

    /// A copy without what Go accepts and webpki refuses: a critical list of policies, which neither evaluates; an
    /// extended key usage that permits any; in a leaf version 1 and the CA flag; and e-mail addresses and URIs, which
    /// webpki cannot check against name constraints, and by which nobody is identified here. The copy has the signature
    /// of the original.
    pub(super) fn for_webpki(&self, position: Position) -> Vec<u8> {
        let list = |id| self.extension(id).and_then(|value| elements(content(value, SEQUENCE)?));
        let is_used = |name: &&[u8]| name.first().is_some_and(|tag| !UNUSED_NAMES.contains(tag));
        let names = list(ALTERNATIVE_NAMES).map(|names| names.into_iter().filter(is_used).collect::<Vec<_>>().concat());
        let encoded_names = names.as_ref().map(|names| encode(SEQUENCE, names));
        let permits_any = list(EXTENDED_KEY_USAGE).is_some_and(|usages| usages.contains(&ANY_USAGE));
        let mut copy = self.clone();
        copy.extensions.retain(|extension| match extension.id {
            EXTENDED_KEY_USAGE => !permits_any,
            ALTERNATIVE_NAMES => names.as_ref().is_none_or(|names| !names.is_empty()),
            _ => true,
        });
        for extension in &mut copy.extensions {
            extension.is_critical &= extension.id != CERTIFICATE_POLICIES;
            if let Some(names) = encoded_names.as_ref().filter(|_| extension.id == ALTERNATIVE_NAMES) {
                extension.value = names;
            }
        }
        if position == Position::Leaf {
            copy.version = VERSION_3;
            copy.extensions.retain(|extension| extension.id != BASIC_CONSTRAINTS);
        }
        encode(SEQUENCE, &[&copy.to_signed(), self.signature].concat())
    }

    fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        self.extensions.iter().find(|extension| extension.id == id).map(|extension| extension.value)
    }
}

impl<'a> Extension<'a> {
    fn parse(der: &'a [u8]) -> Option<Self> {
        let (id, is_critical, value) = match elements(content(der, SEQUENCE)?)?[..] {
            [id, value] => (id, false, value),
            [id, critical, value] => (id, critical != [0x01, 0x01, 0x00], value),
            _ => return None,
        };
        Some(Self { id, is_critical, value: content(value, OCTET_STRING)? })
    }

    fn encode(&self) -> Vec<u8> {
        let critical = if self.is_critical { TRUE } else { &[] };
        encode(SEQUENCE, &[self.id, critical, &encode(OCTET_STRING, self.value)].concat())
    }
}

/// The last second in which a certificate is valid. None if it cannot be parsed.
pub fn valid_until(certificate: &[u8]) -> Option<WallTime> {
    Certificate::parse(certificate)?.validity().map(|[_, until]| until)
}

/// Encodes one element.
pub fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let digits = &length[length.iter().take_while(|byte| **byte == 0).count()..];
    match *digits {
        [] => vec![tag, 0],
        [short @ 0..=0x7f] => [&[tag, short], content].concat(),
        _ => [&[tag, 0x80 | u8::try_from(digits.len()).expect("at most 8 bytes")], digits, content].concat(),
    }
}

/// Encodes an integer from its big-endian digits, which have no sign.
pub fn encode_unsigned(digits: &[u8]) -> Vec<u8> {
    let digits = &digits[digits.iter().take_while(|digit| **digit == 0).count()..];
    let sign: &[u8] = if digits.first().is_none_or(|first| *first >= 0x80) { &[0] } else { &[] };
    encode(0x02, &[sign, digits].concat())
}

/// A `UTCTime` has a year of two digits, from 1950 to 2049. A `GeneralizedTime` has four.
fn time(der: &[u8]) -> Option<WallTime> {
    let (kind, text, _) = element(der)?;
    let text = std::str::from_utf8(text).ok()?.strip_suffix('Z')?;
    let century = match kind {
        0x17 if text < "50" => "20",
        0x17 => "19",
        _ => "",
    };
    let time = jiff::civil::DateTime::strptime("%Y%m%d%H%M%S", format!("{century}{text}")).ok()?;
    // Not as a `Timestamp`, which ends before the last day of 9999, the date of certificates that never expire.
    let since_1970 = time.duration_since(jiff::civil::date(1970, 1, 1).into());
    Some(WallTime::from_micros(since_1970.as_secs() * 1_000_000))
}

/// The content of `der`, if that is exactly one element with this tag.
fn content(der: &[u8], tag: u8) -> Option<&[u8]> {
    element(der).and_then(|(found, content, rest)| (found == tag && rest.is_empty()).then_some(content))
}

/// The first element, complete, and the rest.
fn split(der: &[u8]) -> Option<(&[u8], &[u8])> {
    element(der).map(|(_, _, rest)| der.split_at(der.len() - rest.len()))
}

fn elements(mut der: &[u8]) -> Option<Vec<&[u8]>> {
    let mut all = Vec::new();
    while !der.is_empty() {
        let (first, rest) = split(der)?;
        all.push(first);
        der = rest;
    }
    Some(all)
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
    use super::*;

    #[test]
    fn encoded_elements_of_any_length_are_read_again() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let bytes = vec![7; length];
            assert_eq!(content(&encode(SEQUENCE, &bytes), SEQUENCE), Some(&bytes[..]), "{length}");
        }
    }

    #[test]
    fn both_kinds_of_time_are_read() {
        let seconds = |kind, text: &str| time(&encode(kind, text.as_bytes())).map(|at| at.micros() / 1_000_000);
        assert_eq!(seconds(0x17, "700101000001Z"), Some(1));
        assert_eq!(seconds(0x17, "300317174640Z"), Some(1_900_000_000));
        assert_eq!(seconds(0x18, "99991231235959Z"), Some(253_402_300_799));
        assert_eq!(seconds(0x18, "soon"), None);
    }
}
