//! PURE: the parts of a signed JWT, and public keys in PEM and as JWKs. The verifier of TLS checks the signature.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, SubjectPublicKeyInfoDer, alg_id};
use serde_json::{Map, Value};
use shared_x509::verifier::is_signed_by;
use shared_x509::{Certificate, encode};

/// The JWT algorithms: name, identifier, and for ECDSA the length of each of a signature's two numbers. Algorithms with
/// a shared secret are left out, so that a public key can never serve as one.
pub(super) const ALGORITHMS: [(&str, AlgorithmIdentifier, Option<usize>); 10] = [
    ("RS256", alg_id::RSA_PKCS1_SHA256, None),
    ("RS384", alg_id::RSA_PKCS1_SHA384, None),
    ("RS512", alg_id::RSA_PKCS1_SHA512, None),
    ("PS256", alg_id::RSA_PSS_SHA256, None),
    ("PS384", alg_id::RSA_PSS_SHA384, None),
    ("PS512", alg_id::RSA_PSS_SHA512, None),
    ("ES256", alg_id::ECDSA_SHA256, Some(32)),
    ("ES384", alg_id::ECDSA_SHA384, Some(48)),
    ("ES512", alg_id::ECDSA_SHA512, Some(66)),
    ("EdDSA", alg_id::ED25519, None),
];

/// A token whose signature is not verified yet.
pub(super) struct Jws<'a> {
    pub(super) algorithm: String,
    pub(super) key_id: Option<String>,
    pub(super) claims: Map<String, Value>,
    signed: &'a str,
    signature: Vec<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) id: Option<String>,
    /// A `SubjectPublicKeyInfo`.
    der: Vec<u8>,
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

impl<'a> Jws<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (signed, signature) = text.trim().rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let header: Value = serde_json::from_slice(&decode(header)?).ok()?;
        // RFC 7515: the header `crit` names extensions that a verifier must understand, and none is supported here.
        if header.get("crit").is_some() {
            return None;
        }
        Some(Self {
            algorithm: header["alg"].as_str()?.to_owned(),
            key_id: header["kid"].as_str().filter(|id| !id.is_empty()).map(str::to_owned),
            claims: serde_json::from_slice(&decode(claims)?).ok()?,
            signed,
            signature: decode(signature)?,
        })
    }

    pub(super) fn is_signed_by(&self, key: &Key) -> bool {
        let Some((_, algorithm, length)) = ALGORITHMS.iter().find(|(name, ..)| *name == self.algorithm) else {
            return false;
        };
        let signature = match *length {
            None => self.signature.clone(),
            Some(length) if self.signature.len() == 2 * length => {
                encode::integer_pair(&self.signature[..length], &self.signature[length..])
            }
            Some(_) => return false,
        };
        is_signed_by(&key.der, algorithm, self.signed.as_bytes(), &signature)
    }
}

impl Key {
    /// Reads a public key or a certificate.
    pub(super) fn from_pem(text: &str) -> Option<Self> {
        let der = match SubjectPublicKeyInfoDer::from_pem_slice(text.as_bytes()) {
            Ok(key) => key.to_vec(),
            Err(_) => Certificate::parse(&CertificateDer::from_pem_slice(text.as_bytes()).ok()?)?.public_key().to_vec(),
        };
        Some(Self { id: None, der })
    }

    pub(super) fn is_usable(&self) -> bool {
        shared_x509::key::is_usable(&self.der)
    }

    /// Reads a public key from a JWK. Returns `None` for a key of an unsupported type, or one that is not for
    /// signatures.
    pub(super) fn from_jwk(key: &Value) -> Option<Self> {
        let part = |name: &str| decode(key[name].as_str()?);
        // An elliptic-curve key is encoded as an uncompressed point: the byte 4, then x and y.
        let point = || Some([vec![4], part("x")?, part("y")?].concat());
        let (algorithm, bits) = match (key["kty"].as_str()?, key["crv"].as_str().unwrap_or_default()) {
            _ if !is_for_signatures(key) => return None,
            ("RSA", _) => (alg_id::RSA_ENCRYPTION, encode::integer_pair(&part("n")?, &part("e")?)),
            ("EC", "P-256") => (alg_id::ECDSA_P256, point()?),
            ("EC", "P-384") => (alg_id::ECDSA_P384, point()?),
            ("EC", "P-521") => (alg_id::ECDSA_P521, point()?),
            ("OKP", "Ed25519") => (alg_id::ED25519, part("x")?),
            _ => return None,
        };
        Some(Self { id: key["kid"].as_str().map(str::to_owned), der: encode::public_key(&algorithm, &bits) })
    }
}

/// Whether a JWK may verify signatures. RFC 7517 has three optional ways to say what a key is for.
fn is_for_signatures(jwk: &Value) -> bool {
    let permits =
        |field: &str, is_right: fn(&Value) -> bool| jwk[field].is_null() || jwk[field] == "" || is_right(&jwk[field]);
    permits("use", |usage| usage == "sig")
        && permits("key_ops", |all| {
            all.as_array().is_some_and(|all| all.iter().any(|it| it == "verify" || it == "sign"))
        })
        && permits("alg", |name| name == "Ed25519" || ALGORITHMS.iter().any(|(known, ..)| name == known))
}
