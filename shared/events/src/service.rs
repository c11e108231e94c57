//! Changes of an agent's services and checks in the event stream. Re-exported by [`crate`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckStatus {
    Passing,
    Warning,
    Critical,
}

/// The origin of a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Registrar {
    /// A configuration file.
    File,
    /// An HTTP request.
    Api,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceState {
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service: String,
    /// The service's address. Empty means the address of its node.
    pub address: String,
    pub port: u16,
    pub tags: Vec<String>,
    pub meta: BTreeMap<String, String>,
    pub registrar: Registrar,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckState {
    #[serde(rename = "CheckID")]
    pub check_id: String,
    pub name: String,
    pub status: CheckStatus,
    pub output: String,
    pub notes: String,
    /// The type of the check, such as `http`, `ttl` or `maintenance`.
    pub check_type: String,
    /// The ID of the check's service. For a check of the node, this and `service` are empty.
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service: String,
    pub registrar: Registrar,
    /// How long the check may be critical before its service is deregistered.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub deregister_after_ms: Option<u64>,
    /// The interval and the time-out of a check that the agent runs, or the TTL of one that is reported.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub interval_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub timeout_ms: Option<u64>,
    #[serde(rename = "TTLMs", skip_serializing_if = "Option::is_none", default)]
    pub ttl_ms: Option<u64>,
    /// The address that is probed, or the URL without user, password and query.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub target: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case")]
pub enum ServiceEvent {
    /// In the stream's snapshot: a service of this agent.
    Present(ServiceState),
    /// A service was registered or changed.
    Registered(ServiceState),
    Deregistered(ServiceState),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum CheckEvent {
    /// In the stream's snapshot: a check of this agent.
    Present(CheckState),
    /// A check was registered or changed.
    Registered(CheckState),
    Deregistered(CheckState),
    StatusChanged {
        #[serde(flatten)]
        state: CheckState,
        from: CheckStatus,
    },
}

impl ServiceEvent {
    pub fn state(&self) -> &ServiceState {
        let (Self::Present(state) | Self::Registered(state) | Self::Deregistered(state)) = self;
        state
    }
}

impl CheckEvent {
    pub fn state(&self) -> &CheckState {
        let (Self::Present(state)
        | Self::Registered(state)
        | Self::Deregistered(state)
        | Self::StatusChanged { state, .. }) = self;
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Body;

    #[test]
    fn a_status_change_is_one_flat_object() {
        let state = CheckState {
            check_id: "service:web".into(),
            name: "up".into(),
            status: CheckStatus::Critical,
            output: "refused".into(),
            notes: String::new(),
            check_type: "tcp".into(),
            service_id: "web".into(),
            service: "web".into(),
            registrar: Registrar::Api,
            deregister_after_ms: None,
            interval_ms: Some(10_000),
            timeout_ms: None,
            ttl_ms: None,
            target: None,
        };
        let body = Body::Check(CheckEvent::StatusChanged { state, from: CheckStatus::Passing });
        let text = serde_json::to_string(&body).expect("JSON");
        assert_eq!(
            text,
            r#"{"Kind":"check","Type":"status-changed","CheckID":"service:web","Name":"up","Status":"critical","Output":"refused","Notes":"","CheckType":"tcp","ServiceID":"web","Service":"web","Registrar":"api","IntervalMs":10000,"From":"passing"}"#
        );
        assert_eq!(serde_json::from_str::<Body>(&text).expect("a body"), body);
    }
}
