//! The protobuf messages of Consul's subscriptions, with their field numbers. An instance is converted from its JSON
//! form.
//!
//! The messages carry only two of a proxy's settings: destination and local address. Consul's `int32` is `int64`
//! here, which has the same encoding and holds every stored number.

use std::collections::BTreeMap;

use prost::{Message, Oneof};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use shared_api::catalog::{self, NodeService};
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::service_options::ServiceOptions;

/// A Consul client's request to subscribe to a service. Older clients name the service in `key`, newer ones in
/// `subject`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SubscribeRequest {
    #[prost(int32, tag = "1")]
    pub(super) topic: i32,
    #[prost(string, tag = "2")]
    pub(super) key: String,
    #[prost(string, tag = "3")]
    pub(super) token: String,
    #[prost(uint64, tag = "4")]
    pub(super) index: u64,
    #[prost(string, tag = "5")]
    pub(super) datacenter: String,
    #[prost(string, tag = "6")]
    pub(super) namespace: String,
    #[prost(string, tag = "7")]
    pub(super) partition: String,
    #[prost(string, tag = "8")]
    pub(super) peer_name: String,
    #[prost(message, optional, tag = "10")]
    pub(super) subject: Option<Subject>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Subject {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(string, tag = "2")]
    pub(super) namespace: String,
    #[prost(string, tag = "3")]
    pub(super) partition: String,
    #[prost(string, tag = "4")]
    pub(super) peer_name: String,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Event {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(oneof = "Payload", tags = "2, 3, 4, 10")]
    pub(super) payload: Option<Payload>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(super) enum Payload {
    #[prost(bool, tag = "2")]
    EndOfSnapshot(bool),
    /// Tells the client to discard its state, because a new snapshot follows.
    #[prost(bool, tag = "3")]
    NewSnapshotToFollow(bool),
    #[prost(message, tag = "4")]
    Batch(Batch),
    #[prost(message, tag = "10")]
    ServiceHealth(Box<Update>),
}

/// Events that a client applies together.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Batch {
    #[prost(message, repeated, tag = "1")]
    pub(super) events: Vec<Event>,
}

/// A change of one service instance. `op` is 0 for a registration and 1 for a deregistration.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Update {
    #[prost(int32, tag = "1")]
    pub(super) op: i32,
    #[prost(message, optional, tag = "2")]
    pub(super) instance: Option<Instance>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Instance {
    #[prost(message, optional, tag = "1")]
    pub(super) node: Option<Node>,
    #[prost(message, optional, tag = "2")]
    pub(super) service: Option<Service>,
    #[prost(message, repeated, tag = "3")]
    pub(super) checks: Vec<Check>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Node {
    #[prost(string, tag = "1")]
    #[serde(rename = "ID")]
    pub(super) id: String,
    #[prost(string, tag = "2")]
    pub(super) node: String,
    #[prost(string, tag = "3")]
    pub(super) address: String,
    #[prost(string, tag = "4")]
    pub(super) datacenter: String,
    #[prost(btree_map = "string, string", tag = "5")]
    pub(super) tagged_addresses: BTreeMap<String, String>,
    #[prost(btree_map = "string, string", tag = "6")]
    pub(super) meta: BTreeMap<String, String>,
    #[prost(message, optional, tag = "7")]
    #[serde(flatten)]
    pub(super) indexes: Option<Indexes>,
    #[prost(message, optional, tag = "10")]
    pub(super) locality: Option<Locality>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Indexes {
    #[prost(uint64, tag = "1")]
    pub(super) create_index: u64,
    #[prost(uint64, tag = "2")]
    pub(super) modify_index: u64,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Service {
    #[prost(string, tag = "1")]
    pub(super) kind: String,
    #[prost(string, tag = "2")]
    #[serde(rename = "ID")]
    pub(super) id: String,
    #[prost(string, tag = "3")]
    pub(super) service: String,
    #[prost(string, repeated, tag = "4")]
    pub(super) tags: Vec<String>,
    #[prost(string, tag = "5")]
    pub(super) address: String,
    #[prost(btree_map = "string, string", tag = "6")]
    pub(super) meta: BTreeMap<String, String>,
    #[prost(int64, tag = "7")]
    pub(super) port: i64,
    #[prost(message, optional, tag = "8")]
    pub(super) weights: Option<Weights>,
    #[prost(bool, tag = "9")]
    pub(super) enable_tag_override: bool,
    #[prost(message, optional, tag = "11")]
    pub(super) proxy: Option<Proxy>,
    #[prost(message, optional, tag = "12")]
    pub(super) connect: Option<Connect>,
    #[prost(message, optional, tag = "14")]
    #[serde(flatten)]
    pub(super) indexes: Option<Indexes>,
    #[prost(btree_map = "string, message", tag = "15")]
    pub(super) tagged_addresses: BTreeMap<String, Address>,
    #[prost(string, tag = "17")]
    pub(super) socket_path: String,
    #[prost(message, optional, tag = "19")]
    pub(super) locality: Option<Locality>,
    #[prost(message, repeated, tag = "20")]
    pub(super) ports: Vec<Port>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Weights {
    #[prost(int64, tag = "1")]
    pub(super) passing: i64,
    #[prost(int64, tag = "2")]
    pub(super) warning: i64,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Address {
    #[prost(string, tag = "1")]
    pub(super) address: String,
    #[prost(int64, tag = "2")]
    pub(super) port: i64,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Locality {
    #[prost(string, tag = "1")]
    pub(super) region: String,
    #[prost(string, tag = "2")]
    pub(super) zone: String,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Port {
    #[prost(int64, tag = "1")]
    pub(super) port: i64,
    #[prost(string, tag = "2")]
    pub(super) name: String,
    #[prost(bool, tag = "3")]
    #[serde(rename = "Default")]
    pub(super) is_default: bool,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Proxy {
    #[prost(string, tag = "1")]
    pub(super) destination_service_name: String,
    #[prost(string, tag = "2")]
    #[serde(rename = "DestinationServiceID")]
    pub(super) destination_service_id: String,
    #[prost(string, tag = "3")]
    pub(super) local_service_address: String,
    #[prost(int64, tag = "4")]
    pub(super) local_service_port: i64,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Connect {
    #[prost(bool, tag = "1")]
    pub(super) native: bool,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Check {
    #[prost(string, tag = "1")]
    pub(super) node: String,
    #[prost(string, tag = "2")]
    #[serde(rename = "CheckID")]
    pub(super) check_id: String,
    #[prost(string, tag = "3")]
    pub(super) name: String,
    #[prost(string, tag = "4")]
    pub(super) status: String,
    #[prost(string, tag = "5")]
    pub(super) notes: String,
    #[prost(string, tag = "6")]
    pub(super) output: String,
    #[prost(string, tag = "7")]
    #[serde(rename = "ServiceID")]
    pub(super) service_id: String,
    #[prost(string, tag = "8")]
    pub(super) service_name: String,
    #[prost(string, repeated, tag = "9")]
    pub(super) service_tags: Vec<String>,
    #[prost(message, optional, tag = "10")]
    pub(super) definition: Option<Definition>,
    #[prost(message, optional, tag = "11")]
    #[serde(flatten)]
    pub(super) indexes: Option<Indexes>,
    #[prost(string, tag = "12")]
    #[serde(rename = "Type")]
    pub(super) kind: String,
    #[prost(string, tag = "15")]
    pub(super) interval: String,
    #[prost(string, tag = "16")]
    pub(super) timeout: String,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Definition {
    #[prost(string, tag = "1")]
    #[serde(rename = "HTTP")]
    pub(super) http: String,
    #[prost(bool, tag = "2")]
    #[serde(rename = "TLSSkipVerify")]
    pub(super) tls_skip_verify: bool,
    #[prost(btree_map = "string, message", tag = "3")]
    pub(super) header: BTreeMap<String, Header>,
    #[prost(string, tag = "4")]
    pub(super) method: String,
    #[prost(string, tag = "5")]
    #[serde(rename = "TCP")]
    pub(super) tcp: String,
    #[prost(message, optional, tag = "6")]
    #[serde(deserialize_with = "duration")]
    pub(super) interval: Option<Duration>,
    #[prost(message, optional, tag = "7")]
    #[serde(deserialize_with = "duration")]
    pub(super) timeout: Option<Duration>,
    #[prost(message, optional, tag = "8")]
    #[serde(deserialize_with = "duration")]
    pub(super) deregister_critical_service_after: Option<Duration>,
    #[prost(uint64, tag = "9")]
    pub(super) output_max_size: u64,
    #[prost(string, repeated, tag = "10")]
    pub(super) script_args: Vec<String>,
    #[prost(string, tag = "11")]
    #[serde(rename = "DockerContainerID")]
    pub(super) docker_container_id: String,
    #[prost(string, tag = "12")]
    pub(super) shell: String,
    #[prost(string, tag = "13")]
    #[serde(rename = "GRPC")]
    pub(super) grpc: String,
    #[prost(bool, tag = "14")]
    #[serde(rename = "GRPCUseTLS")]
    pub(super) grpc_use_tls: bool,
    #[prost(string, tag = "15")]
    pub(super) alias_node: String,
    #[prost(string, tag = "16")]
    pub(super) alias_service: String,
    #[prost(message, optional, tag = "17")]
    #[serde(rename = "TTL", deserialize_with = "duration")]
    pub(super) ttl: Option<Duration>,
    #[prost(string, tag = "18")]
    pub(super) body: String,
    #[prost(string, tag = "19")]
    #[serde(rename = "TLSServerName")]
    pub(super) tls_server_name: String,
    #[prost(string, tag = "20")]
    #[serde(rename = "H2PING")]
    pub(super) h2ping: String,
    #[prost(bool, tag = "21")]
    #[serde(rename = "H2PingUseTLS")]
    pub(super) h2ping_use_tls: bool,
    #[prost(bool, tag = "22")]
    pub(super) disable_redirects: bool,
    #[prost(string, tag = "23")]
    #[serde(rename = "UDP")]
    pub(super) udp: String,
    #[prost(string, tag = "24")]
    #[serde(rename = "OSService")]
    pub(super) os_service: String,
    #[prost(bool, tag = "25")]
    #[serde(rename = "TCPUseTLS")]
    pub(super) tcp_use_tls: bool,
    #[prost(string, tag = "26")]
    pub(super) session_name: String,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(transparent)]
pub(super) struct Header {
    #[prost(string, repeated, tag = "1")]
    pub(super) values: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Duration {
    #[prost(int64, tag = "1")]
    pub(super) seconds: i64,
    #[prost(int32, tag = "2")]
    pub(super) nanos: i32,
}

/// Deserializes a duration from a number of nanoseconds, or from a text such as `10s`.
fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let parsed = || Some(shared_go::duration::to_nanos(shared_go::duration::parse(value.as_str()?).ok()?));
    let split = |nanos: i64| Duration {
        seconds: nanos / 1_000_000_000,
        nanos: i32::try_from(nanos % 1_000_000_000).unwrap_or(0),
    };
    Ok(value.as_i64().or_else(parsed).map(split))
}

impl Instance {
    pub(super) fn of(entry: &ServiceEntry) -> Result<Self, serde_json::Error> {
        let mut json = serde_json::json!(entry);
        remove_nulls(&mut json);
        Self::deserialize(&json)
    }
}

/// Compiles only if each field of a record is in its protobuf message, or is listed after the semicolon as handled
/// elsewhere. The conversion through JSON would otherwise drop a forgotten field silently.
macro_rules! carries {
    ($message:ident, $record:path: $($field:ident)*; $($elsewhere:ident)*) => {
        const _: fn($record, $message) = |record, message| {
            let $record { $($field: _,)* $($elsewhere: _,)* } = record;
            $(let _ = &message.$field;)*
        };
    };
}

carries!(Node, catalog::Node: id node address datacenter tagged_addresses meta locality; create_index modify_index);
carries!(Service, NodeService: kind id service tags address tagged_addresses meta port weights proxy connect;
    options peer_name create_index modify_index);
// `unknown` holds fields that Quorate does not know. Their protobuf numbers are unknown too, so they cannot be sent.
carries!(Service, ServiceOptions: enable_tag_override ports socket_path locality; unknown);
carries!(Check, HealthCheck: node check_id name status notes output service_id service_name service_tags kind interval
    timeout definition; exposed_port create_index modify_index);

/// Removes null fields at any depth, because protocol buffers have no null.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, value| !value.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(list) => list.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
