//! PURE: the values that handlers get. Consul: they are not the responses of the HTTP API, but what its Go client makes
//! of them. Keys have another order, and those that a response leaves out have an empty value.

use serde_json::{Map, Value, json};
use shared_api::service_options;
use shared_go::json::is_empty;

/// The form of a value.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// Any value; null if it is absent.
    Any,
    /// Any value; left out if it is absent or empty.
    Optional,
    /// A text with this default.
    Text(&'static str),
    Number,
    Flag,
    /// Expands to the optional fields of a service. The name given with this shape is ignored.
    ServiceOptions,
    Object(&'static [(&'static str, Shape)]),
    List(&'static Shape),
    /// As `List`; left out if it is empty.
    OptionalList(&'static Shape),
    /// The only element of a list; null if there is none.
    First(&'static Shape),
}

use Shape::{Any, First, Flag, List, Number, Object, Optional, OptionalList, ServiceOptions, Text};

const EMPTY: Shape = Text("");

const ENTRY: Shape = Object(&[
    ("Key", EMPTY),
    ("CreateIndex", Number),
    ("ModifyIndex", Number),
    ("LockIndex", Number),
    ("Flags", Number),
    ("Value", Any),
    ("Session", EMPTY),
]);

const NODE: Shape = Object(&[
    ("ID", EMPTY),
    ("Node", EMPTY),
    ("Address", EMPTY),
    ("Datacenter", EMPTY),
    ("TaggedAddresses", Any),
    ("Meta", Any),
    ("CreateIndex", Number),
    ("ModifyIndex", Number),
]);

const MESH_GATEWAY: Shape = Object(&[("Mode", Optional)]);

const UPSTREAM: Shape = Object(&[
    ("DestinationType", Optional),
    ("DestinationNamespace", Optional),
    ("DestinationName", EMPTY),
    ("Datacenter", Optional),
    ("LocalBindAddress", Optional),
    ("LocalBindPort", Optional),
    ("Config", Optional),
    ("MeshGateway", MESH_GATEWAY),
]);

const PROXY: Shape = Object(&[
    ("DestinationServiceName", Optional),
    ("DestinationServiceID", Optional),
    ("LocalServiceAddress", Optional),
    ("LocalServicePort", Optional),
    ("Config", Optional),
    ("Upstreams", OptionalList(&UPSTREAM)),
    ("MeshGateway", MESH_GATEWAY),
    ("Expose", Object(&[("Checks", Optional), ("Paths", Optional)])),
]);

const SERVICE: Shape = Object(&[
    ("Kind", Optional),
    ("ID", EMPTY),
    ("Service", EMPTY),
    ("Tags", Any),
    ("Meta", Any),
    ("Port", Number),
    ("Address", EMPTY),
    ("TaggedAddresses", Optional),
    ("Weights", Object(&[("Passing", Number), ("Warning", Number)])),
    ("", ServiceOptions),
    ("AI", Optional),
    ("CreateIndex", Optional),
    ("ModifyIndex", Optional),
    ("Proxy", PROXY),
    ("Connect", Object(&[("Native", Optional), ("SidecarService", Optional)])),
]);

const DEFINITION: Shape = Object(&[
    ("Interval", Text("0s")),
    ("Timeout", Text("0s")),
    ("DeregisterCriticalServiceAfter", Text("0s")),
    ("HTTP", EMPTY),
    ("Header", Any),
    ("Method", EMPTY),
    ("Body", EMPTY),
    ("TLSSkipVerify", Flag),
    ("TCP", EMPTY),
]);

const CHECK: Shape = Object(&[
    ("Node", EMPTY),
    ("CheckID", EMPTY),
    ("Name", EMPTY),
    ("Status", EMPTY),
    ("Notes", EMPTY),
    ("Output", EMPTY),
    ("ServiceID", EMPTY),
    ("ServiceName", EMPTY),
    ("ServiceTags", Any),
    ("Type", EMPTY),
    ("Definition", DEFINITION),
    ("CreateIndex", Number),
    ("ModifyIndex", Number),
]);

const EVENT: Shape = Object(&[
    ("ID", EMPTY),
    ("Name", EMPTY),
    ("Payload", Any),
    ("NodeFilter", EMPTY),
    ("ServiceFilter", EMPTY),
    ("TagFilter", EMPTY),
    ("Version", Number),
    ("LTime", Number),
]);

const INSTANCE: Shape = Object(&[("Node", NODE), ("Service", SERVICE), ("Checks", CHECKS)]);

pub(super) const KEY: Shape = First(&ENTRY);
pub(super) const KEYS: Shape = List(&ENTRY);
pub(super) const SERVICES: Shape = Any;
pub(super) const NODES: Shape = List(&NODE);
pub(super) const INSTANCES: Shape = List(&INSTANCE);
pub(super) const CHECKS: Shape = List(&CHECK);
pub(super) const EVENTS: Shape = List(&EVENT);

impl Shape {
    /// Converts a value to this shape. As in Go, null counts as absent. A value of an unexpected type is kept as it is.
    pub(super) fn apply(&self, value: Value) -> Value {
        match (self, value) {
            (Text(default), Value::Null) => json!(default),
            (Number, Value::Null) => json!(0),
            (Flag, Value::Null) => json!(false),
            (Object(fields), Value::Null) => object(fields, Map::new()),
            (Object(fields), Value::Object(from)) => object(fields, from),
            (List(element) | OptionalList(element), Value::Array(list)) => {
                list.into_iter().map(|value| element.apply(value)).collect()
            }
            (First(element), Value::Array(list)) => {
                list.into_iter().next().map_or(Value::Null, |value| element.apply(value))
            }
            (_, value) => value,
        }
    }

    fn leaves_out(&self, value: &Value) -> bool {
        matches!(self, Optional | OptionalList(_)) && is_empty(value)
    }
}

fn object(fields: &[(&str, Shape)], mut from: Map<String, Value>) -> Value {
    let mut object = Map::new();
    for (name, shape) in fields {
        let value = from.remove(*name).unwrap_or_default();
        if *shape == ServiceOptions {
            object.extend(service_options::ServiceOptions::from_consul(&from).to_consul());
        } else if !shape.leaves_out(&value) {
            object.insert((*name).to_owned(), shape.apply(value));
        }
    }
    Value::Object(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(shape: &Shape, response: &str, expected: &str) {
        let response = serde_json::from_str(response).expect("JSON");
        assert_eq!(shape.apply(response).to_string(), expected);
    }

    /// The expected values are those that `consul watch` printed for the same responses.
    #[test]
    fn values_are_those_of_consuls_client() {
        check(
            &KEY,
            r#"[{"LockIndex":0,"Key":"a","Flags":3,"Value":"eA==","CreateIndex":13,"ModifyIndex":14}]"#,
            r#"{"Key":"a","CreateIndex":13,"ModifyIndex":14,"LockIndex":0,"Flags":3,"Value":"eA==","Session":""}"#,
        );
        check(&SERVICES, r#"{"web":["b","a"],"consul":[]}"#, r#"{"web":["b","a"],"consul":[]}"#);
        check(
            &CHECKS,
            r#"[{"Node":"ext","CheckID":"up","Name":"up","Status":"passing","Notes":"","Output":"","ServiceID":"db",
                "ServiceName":"db","ServiceTags":["b"],"Type":"http",
                "Definition":{"Interval":"10s","HTTP":"http://x","Header":{"a":["b"]}},"CreateIndex":15,"ModifyIndex":15}]"#,
            r#"[{"Node":"ext","CheckID":"up","Name":"up","Status":"passing","Notes":"","Output":"","ServiceID":"db","ServiceName":"db","ServiceTags":["b"],"Type":"http","Definition":{"Interval":"10s","Timeout":"0s","DeregisterCriticalServiceAfter":"0s","HTTP":"http://x","Header":{"a":["b"]},"Method":"","Body":"","TLSSkipVerify":false,"TCP":""},"CreateIndex":15,"ModifyIndex":15}]"#,
        );
        check(
            &SERVICE,
            r#"{"Kind":"connect-proxy","ID":"px","Service":"px","Tags":[],"Address":"","Meta":null,"Port":9,
                "Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,
                "Proxy":{"DestinationServiceName":"db","Config":{"a":2},"Upstreams":[{"DestinationType":"service",
                    "DestinationName":"q","Datacenter":"","LocalBindPort":7,"Config":null,"MeshGateway":{}}],
                    "MeshGateway":{},"Expose":{}},
                "Connect":{},"CreateIndex":17,"ModifyIndex":17}"#,
            r#"{"Kind":"connect-proxy","ID":"px","Service":"px","Tags":[],"Meta":null,"Port":9,"Address":"","Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"CreateIndex":17,"ModifyIndex":17,"Proxy":{"DestinationServiceName":"db","Config":{"a":2},"Upstreams":[{"DestinationType":"service","DestinationName":"q","LocalBindPort":7,"MeshGateway":{}}],"MeshGateway":{},"Expose":{}},"Connect":{}}"#,
        );
    }

    #[test]
    fn an_unexpected_response_is_kept() {
        check(
            &KEYS,
            r#"["text",null]"#,
            r#"["text",{"Key":"","CreateIndex":0,"ModifyIndex":0,"LockIndex":0,"Flags":0,"Value":null,"Session":""}]"#,
        );
        check(&KEY, "[]", "null");
        check(&NODES, "3", "3");
    }
}
