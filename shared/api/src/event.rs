//! JSON bodies of `/v1/event/…`.

use serde::{Deserialize, Serialize};

/// An element of `/v1/event/list`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UserEvent {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// Base64; null when the event has no payload.
    pub payload: Option<String>,
    pub node_filter: String,
    pub service_filter: String,
    pub tag_filter: String,
    pub version: i64,
    #[serde(rename = "LTime")]
    pub ltime: u64,
}
