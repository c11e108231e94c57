//! Tokens, policies and roles: `/v1/acl/…`.

use std::fmt;

use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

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
    /// The datacenters in which the identity is valid. Empty means all.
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

/// Grants the rules of a built-in template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TemplatedPolicy {
    /// The ID of the template, which follows from its name.
    #[serde(rename = "TemplateID", skip_serializing_if = "String::is_empty")]
    pub template_id: String,
    pub template_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template_variables: Option<TemplateVariables>,
    /// The datacenters in which the templated policy is valid. Empty means all.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub datacenters: Vec<String>,
}

impl TemplatedPolicy {
    /// The value of `name`, the only variable that templates have. Empty if it is not set.
    pub fn name(&self) -> &str {
        self.template_variables.as_ref().map_or("", |variables| &variables.name)
    }

    /// The template and its variable as one label, such as `builtin/service:web` or `builtin/dns`.
    pub fn label(&self) -> String {
        [&self.template_name, self.name()].join(":").trim_end_matches(':').to_owned()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct TemplateVariables {
    #[serde(rename = "Name", alias = "name", default)]
    pub name: String,
}

impl Serialize for TemplateVariables {
    /// Consul: the key is `name` in JSON, and `Name` in MessagePack.
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let key = if out.is_human_readable() { "name" } else { "Name" };
        let mut out = out.serialize_struct("TemplateVariables", 1)?;
        out.serialize_field(key, &self.name)?;
        out.end()
    }
}

/// A template of policies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyTemplate {
    pub template_name: String,
    /// The JSON schema of its variables. Empty if it has none.
    pub schema: String,
    pub template: String,
    pub description: String,
}

/// The fields that `?expanded` adds to a token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Expansion {
    /// The token's policies, including those of its roles, identities and templated policies.
    #[serde(deserialize_with = "null_as_default")]
    pub expanded_policies: Vec<Policy>,
    #[serde(deserialize_with = "null_as_default")]
    pub expanded_roles: Vec<Role>,
    #[serde(rename = "AgentACLDefaultPolicy")]
    pub default_policy: String,
    #[serde(rename = "AgentACLDownPolicy")]
    pub down_policy: String,
    pub resolved_by_agent: String,
}

/// An ACL token. `Debug` shows only the accessor, to keep the secret out of logs.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Token {
    /// A copy of the secret, which only the response to an ACL bootstrap has.
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    /// The token's secret. Consul before 1.10 omits it from lists of tokens.
    #[serde(rename = "SecretID", skip_serializing_if = "Option::is_none")]
    pub secret_id: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    pub description: String,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub policies: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub roles: Vec<Link>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub service_identities: Vec<ServiceIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub node_identities: Vec<NodeIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub templated_policies: Vec<TemplatedPolicy>,
    /// `client` or `management` for the tokens of the API before Consul 1.4.
    #[serde(rename = "Type", skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// The rules of a legacy token, made by the API before Consul 1.4. Other tokens have no rules of their own.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub rules: String,
    pub local: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub auth_method: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiration_time: Option<Time>,
    /// The token's lifetime in nanoseconds. Only requests have it.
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
    /// The syntax of the policy's rules: 0 for the present one, 1 for that of Consul before 1.4.
    #[serde(skip_serializing_if = "is_default")]
    pub syntax: i64,
    /// The datacenters in which the policy is valid. Empty means all.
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
    /// The datacenters in which the policy is valid. `None` means all.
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
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub templated_policies: Vec<TemplatedPolicy>,
    #[serde(with = "hash")]
    pub hash: String,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The state of the replication from another datacenter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Replication {
    pub enabled: bool,
    pub running: bool,
    pub source_datacenter: String,
    pub replication_type: String,
    pub replicated_index: u64,
    pub replicated_role_index: u64,
    pub replicated_token_index: u64,
    pub last_success: Time,
    pub last_error: Time,
    /// The error of the last failed replication. Quorate clears it after a success, whereas Consul keeps it.
    pub last_error_message: String,
}

impl Replication {
    /// Whether a secondary datacenter has no copy of the ACLs yet, or its last attempt to replicate them has failed.
    pub fn is_stalled(&self) -> bool {
        let lacks_tokens = self.replication_type == "tokens" && self.replicated_token_index == 0;
        self.replicated_index == 0 || lacks_tokens || self.last_error.micros() > self.last_success.micros()
    }

    /// The number of Raft indexes by which the replicated ACLs are behind. The arguments are the current indexes of the
    /// primary datacenter's lists of policies, roles and tokens.
    pub fn lag(&self, policies: u64, roles: u64, tokens: u64) -> u64 {
        let tokens = if self.replication_type == "tokens" { tokens } else { 0 };
        let tables = [
            (policies, self.replicated_index),
            (roles, self.replicated_role_index),
            (tokens, self.replicated_token_index),
        ];
        // An empty table reports the index 1 over HTTP, while its replicated index may be 0. That difference is no lag.
        tables.into_iter().map(|(theirs, ours)| theirs.saturating_sub(ours.max(1))).max().unwrap_or(0)
    }
}
