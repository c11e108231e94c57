//! The types of keys, and the operations on them that only aws-lc has.

use der::asn1::UintRef;
use der::oid::db::rfc5912::{ID_EC_PUBLIC_KEY, RSA_ENCRYPTION, SECP_256_R_1, SECP_384_R_1, SECP_521_R_1};
use der::oid::db::rfc8410::ID_ED_25519;
use der::{Decode, Sequence};
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The algorithm of a key with its size in bits, which for RSA is rounded up to whole bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Ec(usize),
    Rsa(usize),
    Ed25519,
}

#[derive(Sequence)]
struct RsaPublicKey<'a> {
    modulus: UintRef<'a>,
    exponent: UintRef<'a>,
}

impl KeyType {
    /// The type of a `SubjectPublicKeyInfo`. None if that is malformed or of another type.
    pub fn of(public_key: &[u8]) -> Option<Self> {
        let info = SubjectPublicKeyInfoRef::from_der(public_key).ok()?;
        let key = info.subject_public_key.as_bytes()?;
        match (info.algorithm.oids().ok()?, key.len()) {
            ((RSA_ENCRYPTION, None), _) => {
                Some(Self::Rsa(RsaPublicKey::from_der(key).ok()?.modulus.as_bytes().len() * 8))
            }
            ((ID_EC_PUBLIC_KEY, Some(SECP_256_R_1)), 65) => Some(Self::Ec(256)),
            ((ID_EC_PUBLIC_KEY, Some(SECP_384_R_1)), 97) => Some(Self::Ec(384)),
            ((ID_EC_PUBLIC_KEY, Some(SECP_521_R_1)), 133) => Some(Self::Ec(521)),
            ((ID_ED_25519, None), 32) => Some(Self::Ed25519),
            _ => None,
        }
    }
}

/// Whether a `SubjectPublicKeyInfo` can verify any signature. Without aws-lc, only its structure and size are checked.
pub fn is_usable(public_key: &[u8]) -> bool {
    match KeyType::of(public_key) {
        None | Some(KeyType::Rsa(..2_048 | 8_193..)) => false,
        #[cfg(feature = "post-quantum")]
        Some(kind) => {
            use aws_lc_rs::signature::{self, ParsedPublicKey, VerificationAlgorithm};
            let algorithm: &dyn VerificationAlgorithm = match kind {
                KeyType::Ec(256) => &signature::ECDSA_P256_SHA256_ASN1,
                KeyType::Ec(384) => &signature::ECDSA_P384_SHA384_ASN1,
                KeyType::Ec(_) => &signature::ECDSA_P521_SHA512_ASN1,
                KeyType::Rsa(_) => &signature::RSA_PKCS1_2048_8192_SHA256,
                KeyType::Ed25519 => &signature::ED25519,
            };
            ParsedPublicKey::new(algorithm, public_key).is_ok()
        }
        #[cfg(not(feature = "post-quantum"))]
        Some(_) => true,
    }
}

/// Generates an RSA or P-521 key in PKCS #8, which may take seconds. None for other types, and without aws-lc.
pub fn generate(kind: KeyType) -> Option<Vec<u8>> {
    generator(kind)?()
}

pub fn can_generate(kind: KeyType) -> bool {
    generator(kind).is_some()
}

#[cfg(feature = "post-quantum")]
fn generator(kind: KeyType) -> Option<fn() -> Option<Vec<u8>>> {
    use aws_lc_rs::encoding::AsDer;
    use aws_lc_rs::rsa::{KeyPair, KeySize};
    use aws_lc_rs::signature::{ECDSA_P521_SHA512_ASN1_SIGNING as P521, EcdsaKeyPair};

    fn rsa(size: KeySize) -> Option<Vec<u8>> {
        Some(KeyPair::generate(size).ok()?.as_der().ok()?.as_ref().to_vec())
    }
    match kind {
        KeyType::Rsa(2_048) => Some(|| rsa(KeySize::Rsa2048)),
        KeyType::Rsa(4_096) => Some(|| rsa(KeySize::Rsa4096)),
        KeyType::Ec(521) => Some(|| Some(EcdsaKeyPair::generate(&P521).ok()?.to_pkcs8v1().ok()?.as_ref().to_vec())),
        _ => None,
    }
}

#[cfg(not(feature = "post-quantum"))]
fn generator(_: KeyType) -> Option<fn() -> Option<Vec<u8>>> {
    None
}
