//! Auth methods, their binding rules, and a login: `/v1/acl/…`.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::acl::TemplateVariables;
use crate::encoding::{is_default, nanoseconds, null_as_default};
use crate::options::Options;

/// Says how the bearer tokens of a login are verified.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AuthMethod {
    pub name: String,
    #[serde(rename = "Type")]
    pub kind: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub display_name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The lifetime of the method's tokens in nanoseconds. With 0 they do not expire.
    #[serde(rename = "MaxTokenTTL", with = "nanoseconds", skip_serializing_if = "is_default")]
    pub max_token_ttl: i64,
    /// `local`, which is the default, or `global`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub token_locality: String,
    /// The template for the names of its tokens. Empty: they have none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub token_name_format: String,
    /// The settings of the method. Lists of auth methods omit them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<Options>,
    pub create_index: u64,
    pub modify_index: u64,
}

/// Grants something to the tokens of those logins that its selector matches.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BindingRule {
    #[serde(rename = "ID")]
    pub id: String,
    pub description: String,
    pub auth_method: String,
    /// The expression that a login must match. An empty one matches every login.
    pub selector: String,
    pub bind_type: String,
    pub bind_name: String,
    /// The variables of a templated policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bind_vars: Option<TemplateVariables>,
    pub create_index: u64,
    pub modify_index: u64,
}

impl BindingRule {
    /// The target of the rule, as a label such as `role:ops` or `templated-policy:builtin/service:${value.app}`.
    pub fn target(&self) -> String {
        let variable = self.bind_vars.iter().map(|it| it.name.as_str()).filter(|name| !name.is_empty());
        [self.bind_type.as_str(), &self.bind_name].into_iter().chain(variable).collect::<Vec<_>>().join(":")
    }
}

/// The body of a login. `Debug` shows only the auth method, to keep the bearer token out of logs.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Login {
    pub auth_method: String,
    pub bearer_token: String,
    /// Metadata of the caller, which becomes a part of the token's description.
    #[serde(deserialize_with = "null_as_default")]
    pub meta: BTreeMap<String, String>,
}

impl fmt::Debug for Login {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Login").field("auth_method", &self.auth_method).finish_non_exhaustive()
    }
}
