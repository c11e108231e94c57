//! User events and queries of the gossip pool in the event stream. Re-exported by [`crate`].

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum UserEvent {
    /// A user event, fired with `consul event` or by another program of the pool.
    Fired {
        /// The event's name, without the prefix that Consul puts before the names of its own events.
        name: String,
        /// None when another program than Consul fired the event.
        #[serde(rename = "EventID", skip_serializing_if = "Option::is_none", default)]
        event_id: Option<String>,
        /// The event's payload in base64.
        payload: String,
        #[serde(rename = "LTime")]
        ltime: u64,
        /// The event's filters match this agent, or it has none.
        #[serde(rename = "Meant")]
        matches_filters: bool,
        #[serde(skip_serializing_if = "Option::is_none", default)]
        node_filter: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none", default)]
        service_filter: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none", default)]
        tag_filter: Option<String>,
    },
    /// A serf query that is addressed to this agent and not answered by it.
    Asked {
        name: String,
        /// The query's payload in base64.
        payload: String,
        #[serde(rename = "LTime")]
        ltime: u64,
        /// The member that sent the query.
        from: String,
    },
}
