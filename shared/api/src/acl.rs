//! Tokens, policies and roles: `/v1/acl/…`.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::encoding::{Time, hash, is_default, null_as_default};

/// A policy or role that a token or role refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    #[serde(rename = "ID", default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    #[serde(rename = "Name", default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

/// Grants what an instance of a service needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceIdentity {
    #[serde(rename = "ServiceName")]
    pub service: String,
    /// Empty: valid in all.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub datacenters: Vec<String>,
}

/// Grants what the agent of a node needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeIdentity {
    #[serde(rename = "NodeName")]
    pub node: String,
    pub datacenter: String,
}

/// `Debug` shows only the accessor.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Token {
    /// The secret again, in the answer to a bootstrap.
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    /// None in lists.
    #[serde(rename = "SecretID", skip_serializing_if = "Option::is_none")]
    pub secret_id: Option<String>,
    pub description: String,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub policies: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub roles: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub service_identities: Vec<ServiceIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub node_identities: Vec<NodeIdentity>,
    /// `client` or `management` for the tokens of the API before Consul 1.4.
    #[serde(rename = "Type", skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// Only those tokens have rules of their own.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub rules: String,
    pub local: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub auth_method: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiration_time: Option<Time>,
    /// In nanoseconds. Only in requests.
    #[serde(rename = "ExpirationTTL", skip_serializing_if = "is_default")]
    pub expiration_ttl: i64,
    pub create_time: Time,
    #[serde(with = "hash")]
    pub hash: String,
    pub create_index: u64,
    pub modify_index: u64,
}

impl fmt::Debug for Token {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Token").field("accessor_id", &self.accessor_id).finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Policy {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub description: String,
    pub rules: String,
    /// 0 is the present syntax of rules, 1 that of before Consul 1.4.
    #[serde(skip_serializing_if = "is_default")]
    pub syntax: i64,
    /// Empty: valid in all.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub datacenters: Vec<String>,
    #[serde(with = "hash")]
    pub hash: String,
    pub create_index: u64,
    pub modify_index: u64,
}

/// A policy in a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyStub {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub description: String,
    /// None: valid in all.
    pub datacenters: Option<Vec<String>>,
    #[serde(with = "hash")]
    pub hash: String,
    pub create_index: u64,
    pub modify_index: u64,
}

impl From<Policy> for PolicyStub {
    fn from(policy: Policy) -> Self {
        let Policy { id, name, description, datacenters, hash, create_index, modify_index, .. } = policy;
        let datacenters = Some(datacenters).filter(|datacenters| !datacenters.is_empty());
        Self { id, name, description, datacenters, hash, create_index, modify_index }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Role {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub description: String,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub policies: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub service_identities: Vec<ServiceIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub node_identities: Vec<NodeIdentity>,
    #[serde(with = "hash")]
    pub hash: String,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The state of the replication from another datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Replication {
    pub enabled: bool,
    pub running: bool,
    pub source_datacenter: String,
    pub replication_type: String,
    pub replicated_index: u64,
    pub replicated_role_index: u64,
    pub replicated_token_index: u64,
    pub last_success: String,
    pub last_error: String,
}
