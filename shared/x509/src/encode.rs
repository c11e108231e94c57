//! Encodes the DER values of keys and signatures, and wraps DER in PEM.

use der::asn1::{AnyRef, BitStringRef, OctetString, UintRef};
use der::{Encode, Tag};
use pem::{EncodeConfig, LineEnding, Pem};
use x509_cert::ext::pkix::AuthorityKeyIdentifier;

/// A block of PEM as Go writes it: lines of 64 characters that end in a line feed.
pub fn pem(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}

/// A sequence of elements that are already encoded.
pub fn sequence(elements: &[&[u8]]) -> Vec<u8> {
    encoded(AnyRef::new(Tag::Sequence, &elements.concat()))
}

pub fn bit_string(bytes: &[u8]) -> Vec<u8> {
    encoded(BitStringRef::from_bytes(bytes))
}

/// Two unsigned big-endian integers: an ECDSA signature, or an RSA public key.
pub fn integer_pair(first: &[u8], second: &[u8]) -> Vec<u8> {
    sequence(&[&encoded(UintRef::new(first)), &encoded(UintRef::new(second))])
}

/// A `SubjectPublicKeyInfo`. `algorithm` is the content of an `AlgorithmIdentifier`.
pub fn public_key(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    sequence(&[&sequence(&[algorithm]), &bit_string(key)])
}

/// Encodes the value of the extension `AuthorityKeyIdentifier`.
pub fn authority_key_identifier(identifier: &[u8]) -> Vec<u8> {
    let extension = |id| AuthorityKeyIdentifier { key_identifier: Some(id), ..AuthorityKeyIdentifier::default() };
    encoded(OctetString::new(identifier).map(extension))
}

fn encoded(value: der::Result<impl Encode>) -> Vec<u8> {
    value.and_then(|value| value.to_der()).expect("only a length of hundreds of MiB fails, and inputs have limits")
}
