//! The fields of a token that the operator writes.

use console_plan::document::Fields;
use serde::{Deserialize, Serialize};
use shared_api::acl::{Link, NodeIdentity, ServiceIdentity, TemplatedPolicy};

/// The fields of a token that the form sets, as the body of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TokenDraft {
    /// The name of the original token. Tokens of earlier versions of Consul have no names.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) name: String,
    pub(crate) description: String,
    #[serde(flatten)]
    pub(crate) grants: Grants,
    pub(crate) local: bool,
    #[serde(rename = "ExpirationTTL", skip_serializing_if = "String::is_empty")]
    pub(crate) lifetime: String,
}

impl TokenDraft {
    pub fn fields(&self) -> Fields {
        serde_json::to_value(self).and_then(serde_json::from_value).unwrap_or_default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Grants {
    pub(crate) policies: Option<Vec<Link>>,
    pub(crate) roles: Option<Vec<Link>>,
    pub(crate) service_identities: Option<Vec<ServiceIdentity>>,
    pub(crate) node_identities: Option<Vec<NodeIdentity>>,
    /// The templated policies. The field is optional, because Consul refuses it before 1.17.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) templated_policies: Option<Vec<TemplatedPolicy>>,
}
