//! An identity provider for tests: a key that signs JWTs.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use rustls::pki_types::alg_id;
use serde_json::{Value, json};
use shared_x509::encode;

pub struct Issuer {
    id: String,
    key: EcdsaKeyPair,
}

impl Issuer {
    pub fn new(id: &str) -> Self {
        let key = EcdsaKeyPair::generate_pkcs8(&ES256, &SystemRandom::new()).expect("a key");
        Self {
            id: id.to_owned(),
            key: EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref(), &SystemRandom::new()).expect("a key"),
        }
    }

    pub fn pem(&self) -> String {
        let der = encode::public_key(&alg_id::ECDSA_P256, self.key.public_key().as_ref());
        encode::pem("PUBLIC KEY", &der)
    }

    pub fn jwk(&self) -> Value {
        let (x, y) = self.key.public_key().as_ref()[1..].split_at(32);
        json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y)})
    }

    /// A token that was issued now, unless the claims say otherwise.
    pub fn sign(&self, claims: Value) -> String {
        self.sign_as("ES256", claims)
    }

    /// Like [`Self::sign`], but names `algorithm` in the header, whatever the key's real algorithm.
    pub fn sign_as(&self, algorithm: &str, mut claims: Value) -> String {
        if claims.get("iat").is_none() {
            claims["iat"] = (agent_runtime::clock::wall().micros() / 1_000_000).into();
        }
        let parts =
            [json!({"alg": algorithm, "kid": self.id}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signature = self.key.sign(&SystemRandom::new(), parts.join(".").as_bytes()).expect("signed");
        format!("{}.{}", parts.join("."), URL_SAFE_NO_PAD.encode(signature))
    }
}
