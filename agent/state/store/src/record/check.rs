//! The record of a health check, and its conversion to and from Consul's form.

use std::sync::Arc;

use agent_codec::is_default;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use shared_api::health::HealthCheck;
use shared_api::settings::CheckDefinition;

use super::Service;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CheckStatus {
    Passing,
    Warning,
    #[default]
    Critical,
}

impl CheckStatus {
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Passing, Self::Warning, Self::Critical].into_iter().find(|status| status.as_str() == text)
    }

    /// Like [`Self::parse`], without regard to case.
    pub fn parse_any_case(text: &str) -> Option<Self> {
        Self::parse(&crate::name::fold(text))
    }

    /// Reads a status of the catalog, which can be any text. Returns `status` and `other_status` of [`CheckFields`].
    pub fn of_catalog(text: &str) -> (Self, Option<Box<str>>) {
        match Self::parse(text) {
            Some(status) => (status, None),
            None if text.is_empty() => (Self::Critical, None),
            None => (Self::Warning, Some(text.into())),
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckFields {
    pub id: String,
    pub name: String,
    pub status: CheckStatus,
    pub notes: String,
    pub output: String,
    /// The ID of the check's service. Empty for a check of the node.
    pub service_id: String,
    /// The check's type, such as `http` or `ttl`. It never contains NUL.
    pub kind: String,
    /// The JSON of Consul's `Definition`, for clients that run the check. Empty when none was given.
    #[serde(default, skip_serializing_if = "is_default")]
    pub definition: String,
    /// The check's interval and timeout. They are only displayed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub timing: Option<Box<CheckTiming>>,
    /// Whether this check's status is set by sessions. The flag is not derived from `kind`, because before format 5
    /// checks of the kind `session` had no effect.
    #[serde(default, skip_serializing_if = "is_default")]
    pub follows_session: bool,
    /// The status as it was registered, if it is none of the three, such as `unknown`. `status` then is `Warning`,
    /// which neither passes nor takes an instance out of DNS, as in Consul.
    #[serde(default, skip_serializing_if = "is_default")]
    pub other_status: Option<Box<str>>,
}

impl CheckFields {
    /// The `kind` of a check that follows the sessions with the `SessionName` of its definition.
    pub const SESSION_KIND: &str = "session";

    /// The status as the API shows it.
    pub fn status_text(&self) -> &str {
        self.other_status.as_deref().unwrap_or(self.status.as_str())
    }

    /// The state under which the check is listed. Consul: only that list reads `CRITICAL` as `critical`.
    pub(crate) fn listed_state(&self) -> Option<CheckStatus> {
        self.other_status.as_deref().map_or(Some(self.status), CheckStatus::parse_any_case)
    }

    pub(crate) fn session_name(&self) -> String {
        let definition: Value = serde_json::from_str(&self.definition).unwrap_or_default();
        definition["SessionName"].as_str().unwrap_or_default().to_owned()
    }
}

/// How the agent runs a check, in Go's notation. Empty: not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckTiming {
    pub interval: String,
    pub timeout: String,
}

impl CheckTiming {
    pub fn new(interval: String, timeout: String) -> Option<Box<Self>> {
        (!interval.is_empty() || !timeout.is_empty()).then(|| Box::new(Self { interval, timeout }))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub node: String,
    pub fields: CheckFields,
    /// The name of the check's service. Empty for a check of the node.
    pub service_name: String,
    pub service_tags: Vec<String>,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Check {
    /// Converts the check to Consul's form. `services` are needed because the check does not record whether the tags of
    /// its service were absent or an empty list.
    pub fn to_consul_with(&self, services: &[Arc<Service>]) -> HealthCheck {
        let mut check = HealthCheck::from(self);
        if services.iter().any(|service| service.fields.id == check.service_id && service.fields.has_empty_tags) {
            check.service_tags.get_or_insert_default();
        }
        check
    }
}

impl From<&Check> for HealthCheck {
    fn from(check: &Check) -> Self {
        let fields = &check.fields;
        let CheckTiming { interval, timeout } = fields.timing.as_deref().cloned().unwrap_or_default();
        Self {
            node: check.node.clone(),
            check_id: fields.id.clone(),
            name: fields.name.clone(),
            status: fields.status_text().to_owned(),
            notes: fields.notes.clone(),
            output: fields.output.clone(),
            service_id: fields.service_id.clone(),
            service_name: check.service_name.clone(),
            service_tags: (!check.service_tags.is_empty()).then(|| check.service_tags.clone()),
            kind: fields.kind.clone(),
            interval,
            timeout,
            exposed_port: 0,
            definition: CheckDefinition(fields.definition.clone()),
            create_index: check.create_index,
            modify_index: check.modify_index,
        }
    }
}

impl From<HealthCheck> for Check {
    fn from(check: HealthCheck) -> Self {
        let (status, other_status) = CheckStatus::of_catalog(&check.status);
        let fields = CheckFields {
            id: check.check_id,
            name: check.name,
            status,
            other_status,
            notes: check.notes,
            output: check.output,
            service_id: check.service_id,
            kind: check.kind.replace('\0', ""),
            definition: check.definition.0,
            timing: CheckTiming::new(check.interval, check.timeout),
            follows_session: check.kind == CheckFields::SESSION_KIND,
        };
        Self {
            node: check.node,
            fields,
            service_name: check.service_name,
            service_tags: check.service_tags.unwrap_or_default(),
            create_index: check.create_index,
            modify_index: check.modify_index,
        }
    }
}
