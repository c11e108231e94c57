//! Tokens, policies and roles of access control.

use std::fmt;
use std::sync::Arc;

use agent_codec::is_default;
use serde::{Deserialize, Serialize};
use shared_acl::Template;
use shared_api::acl::{NodeIdentity, ServiceIdentity, TemplatedPolicy};
use uuid::Uuid;

/// The secret of a token: a UUID, or any text if it comes from the configuration. `Debug` does not show it.
#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Secret(String);

impl Secret {
    /// Consul: shown for secrets that the reader may not see.
    pub const HIDDEN: &str = "<hidden>";

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclPolicyFields {
    pub id: Uuid,
    pub name: String,
    pub description: String,
    /// The policy's rules as they were given, in HCL or JSON.
    pub rules: String,
    /// The datacenters in which the policy is valid. Empty means all.
    pub datacenters: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclPolicy {
    pub fields: AclPolicyFields,
    pub create_index: u64,
    pub modify_index: u64,
}

/// The permissions that tokens and roles grant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclGrants {
    pub policies: Vec<Uuid>,
    pub service_identities: Vec<ServiceIdentity>,
    pub node_identities: Vec<NodeIdentity>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub templated_policies: Vec<TemplatedPolicy>,
}

/// Renders the rules of a templated policy for a datacenter. Returns `None` if the policy is limited to other
/// datacenters, or if its template is unknown.
pub fn templated_rules(policy: &TemplatedPolicy, datacenter: &str) -> Option<String> {
    let is_here = policy.datacenters.is_empty() || policy.datacenters.iter().any(|one| one == datacenter);
    if !is_here {
        return None;
    }
    Template::named(&policy.template_name)?.render(policy.name())
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRoleFields {
    pub id: Uuid,
    pub name: String,
    pub description: String,
    pub grants: AclGrants,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRole {
    pub fields: AclRoleFields,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclTokenFields {
    pub accessor: Uuid,
    /// The accessor ID as the request spelled it, if that had upper-case letters. See [`upper_case_spelling`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub spelling: String,
    pub secret: Secret,
    pub description: String,
    pub grants: AclGrants,
    pub roles: Vec<Uuid>,
    pub is_local: bool,
    /// When the token was created, in microseconds.
    pub create_time: i64,
    /// When the token expires, in microseconds.
    pub expires_at: Option<i64>,
    /// The auth method of the login that created the token; empty for other tokens.
    #[serde(default, skip_serializing_if = "is_default")]
    pub auth_method: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
}

impl AclTokenFields {
    /// Returns the accessor ID in the letter case in which it was given. Consul shows it that way too, although lookups
    /// ignore case.
    pub fn accessor_id(&self) -> String {
        spell(self.accessor, &self.spelling)
    }
}

/// Returns the text of a UUID if it has upper-case letters, and otherwise an empty string. Tokens with a lower-case
/// accessor then need no extra field.
pub fn upper_case_spelling(text: &str) -> String {
    let is_hyphenated = text.len() == uuid::fmt::Hyphenated::LENGTH;
    if is_hyphenated && text.bytes().any(|byte| byte.is_ascii_uppercase()) { text.to_owned() } else { String::new() }
}

/// The text of a UUID: `spelling` if that is this UUID in any letter case, and otherwise its lower-case form.
pub(crate) fn spell(id: Uuid, spelling: &str) -> String {
    let text = id.to_string();
    if text.eq_ignore_ascii_case(spelling) { spelling.to_owned() } else { text }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclToken {
    pub fields: AclTokenFields,
    pub create_index: u64,
    pub modify_index: u64,
}

/// A policy or role that a token or role refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclLink {
    pub id: Uuid,
    pub name: String,
}

/// A token with the present names of its policies and roles. Deleted ones are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclTokenRow {
    pub token: Arc<AclToken>,
    pub policies: Vec<AclLink>,
    pub roles: Vec<AclLink>,
}

/// A role with the present names of its policies. Deleted ones are left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclRoleRow {
    pub role: Arc<AclRole>,
    pub policies: Vec<AclLink>,
}

/// A token with everything that decides what it may do. Agents compile it and remember the result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclIdentity {
    pub accessor: Uuid,
    /// When the token expires, in microseconds. An agent that caches the identity compares this with its own clock.
    pub expires_at: Option<i64>,
    /// The rules of the token's policies, including templated ones and those of its roles, but not those for other
    /// datacenters.
    pub rules: Vec<String>,
    pub service_identities: Vec<String>,
    pub node_identities: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub description: String,
    /// When the token was created, in microseconds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub create_time: i64,
}
