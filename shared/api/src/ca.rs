//! The built-in CA: `/v1/connect/ca/…`, and the certificates of services and of `auto_encrypt`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::encoding::{Time, null_as_default};
use crate::options::Options;

/// The only provider that is supported.
pub const BUILT_IN: &str = "consul";
/// The CA option that holds the operator's own private key, and the placeholder that responses show instead of it.
pub const PRIVATE_KEY: &str = "PrivateKey";
pub const HIDDEN: &str = "hidden";
pub const ROOT_CERT: &str = "RootCert";
/// The options of the built-in provider, in any release of Consul.
pub const OPTIONS: [&str; 12] = [
    "CSRMaxConcurrent",
    "CSRMaxPerSecond",
    "DisableCrossSigning",
    "IntermediateCertTTL",
    "LeafCertTTL",
    PRIVATE_KEY,
    "PrivateKeyBits",
    "PrivateKeyType",
    ROOT_CERT,
    "RootCertTTL",
    "RotationPeriod",
    "SkipValidate",
];

/// Returns only the certificates of a PEM file. Consul and earlier releases of Quorate store the whole file, which may
/// contain a private key too.
pub fn certificates_only(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    let bodies = pem.split(BEGIN).skip(1).filter_map(|rest| Some(rest.split_once(END)?.0));
    bodies.filter(|body| !body.contains('-')).flat_map(|body| [BEGIN, body, END, "\n"]).collect()
}

/// Everything that the servers store about the CA: its configuration, its roots and the private key. Consul stores
/// these as three kinds of records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    pub config: Configuration,
    pub roots: Vec<Root>,
    /// The private key of the active root. Empty if a provider other than the built-in one holds the key.
    pub key: PrivateKey,
}

impl Authority {
    pub fn active_root(&self) -> Option<&Root> {
        self.roots.iter().find(|root| root.active)
    }

    pub fn trust_domain(&self) -> String {
        format!("{}.consul", self.config.cluster_id.to_lowercase())
    }

    /// The roots as anybody may see them.
    pub fn public_roots(&self) -> Roots {
        Roots {
            active_root_id: self.active_root().map(|root| root.id.clone()).unwrap_or_default(),
            trust_domain: self.trust_domain(),
            roots: self.roots.iter().map(Root::public).collect(),
        }
    }

    /// Removes everything but certificates from the fields for certificates, where a private key may have been stored
    /// too.
    #[must_use]
    pub fn sanitized(mut self) -> Self {
        self.roots.iter_mut().for_each(Root::sanitize);
        self.config.sanitize();
        self
    }
}

/// A key in PEM. `Debug` does not show it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrivateKey(pub String);

impl PrivateKey {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(HIDDEN)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Configuration {
    /// The cluster's ID, from which the trust domain is derived. Empty in responses.
    #[serde(rename = "ClusterID", skip_serializing_if = "String::is_empty")]
    pub cluster_id: String,
    pub provider: String,
    #[serde(deserialize_with = "null_as_default")]
    pub config: Options,
    /// The state that a CA provider other than the built-in one has stored.
    pub state: Option<BTreeMap<String, String>>,
    pub force_without_cross_signing: bool,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Configuration {
    /// The configuration as operators see it: without a private key, nor the credentials of another provider.
    #[must_use]
    pub fn shown(mut self) -> Self {
        self.sanitize();
        // Unknown options were stored without effect. They are hidden, since one may be a private key under a
        // misspelled name.
        if self.provider == BUILT_IN {
            self.config.0.retain(|key, _| OPTIONS.iter().any(|known| known.eq_ignore_ascii_case(key)));
        }
        for value in self.config.0.values_mut().filter(|value| value.to_string().contains("PRIVATE KEY")) {
            *value = HIDDEN.into();
        }
        for key in [PRIVATE_KEY, "Token", "AuthMethod"] {
            if self.config.get(key).is_some() {
                self.config.replace(key, &HIDDEN.into());
            }
        }
        Self { cluster_id: String::new(), ..self }
    }

    fn sanitize(&mut self) {
        if let Ok(Some(pem)) = self.config.text(ROOT_CERT) {
            self.config.replace(ROOT_CERT, &certificates_only(&pem).into());
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Roots {
    #[serde(rename = "ActiveRootID")]
    pub active_root_id: String,
    pub trust_domain: String,
    #[serde(deserialize_with = "null_as_default")]
    pub roots: Vec<Root>,
}

impl Roots {
    /// A copy with only the public parts of each root, for a list of roots that another server has sent.
    #[must_use]
    pub fn public(self) -> Self {
        Self { roots: self.roots.iter().map(Root::public).collect(), ..self }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Root {
    /// The SHA-1 of the certificate.
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub serial_number: u64,
    #[serde(rename = "SigningKeyID")]
    pub signing_key_id: String,
    pub external_trust_domain: String,
    pub not_before: Time,
    pub not_after: Time,
    pub root_cert: String,
    /// This root, cross-signed by the previous root.
    pub intermediate_certs: Option<Vec<String>>,
    pub active: bool,
    /// When another root replaced this one. Responses omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rotated_out_at: Option<Time>,
    pub private_key_type: String,
    pub private_key_bits: usize,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Root {
    fn public(&self) -> Self {
        let mut root = Self { rotated_out_at: None, ..self.clone() };
        root.sanitize();
        root
    }

    fn sanitize(&mut self) {
        for pem in self.intermediate_certs.iter_mut().flatten().chain([&mut self.root_cert]) {
            *pem = certificates_only(pem);
        }
    }
}

/// The private key of a CA root, in the form that Consul's snapshot archives have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProviderState {
    #[serde(rename = "ID")]
    pub id: String,
    pub private_key: PrivateKey,
    pub root_cert: String,
    /// In a secondary datacenter, the certificate that the key belongs to.
    pub intermediate_cert: String,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The certificate of a service or an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IssuedCert {
    pub serial_number: String,
    /// The certificate in PEM, followed by its intermediate certificates.
    #[serde(rename = "CertPEM")]
    pub cert_pem: String,
    /// The private key, which the agent that generated it adds to the server's response.
    #[serde(rename = "PrivateKeyPEM", skip_serializing_if = "PrivateKey::is_empty")]
    pub private_key_pem: PrivateKey,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    #[serde(rename = "ServiceURI", skip_serializing_if = "String::is_empty")]
    pub service_uri: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub agent: String,
    #[serde(rename = "AgentURI", skip_serializing_if = "String::is_empty")]
    pub agent_uri: String,
    pub valid_after: Time,
    pub valid_before: Time,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The reply to `AutoEncrypt.Sign`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SignedResponse {
    pub issued_cert: IssuedCert,
    #[serde(rename = "ConnectCARoots")]
    pub roots: Roots,
    /// The certificates in the server's `ca_file`.
    #[serde(rename = "ManualCARoots", deserialize_with = "null_as_default")]
    pub manual_roots: Vec<String>,
    pub verify_server_hostname: bool,
}
