//! A filter decides on a record as it does on Consul's JSON of that record, for each selector of each schema.

use std::sync::Arc;

use agent_filter::{CHECK, Filter, INSTANCE, NODE, NODE_INFO, Row, SERVICE, SERVICE_NODE, Schema};
use serde_json::{Value, json};
use shared_api::catalog as api;
use shared_api::health::{HealthCheck, ServiceEntry};

use crate::query::{InstanceHealth, Joined, NodeHealth};

/// Each text differs from all others, so that a filter which reads the wrong field decides wrongly.
fn full_entry() -> Value {
    let check = |id: &str, service: &str| {
        json!({
            "Node": "check-node", "CheckID": id, "Name": "name", "Status": "odd", "Notes": "notes", "Output": "output",
            "ServiceID": service, "ServiceName": "of-check", "ServiceTags": ["check-tag"], "Type": "http",
            "Interval": "10s", "Timeout": "2s",
        })
    };
    json!({
        "Node": {
            "ID": "node-id", "Node": "node", "Address": "10.0.0.1", "Datacenter": "east",
            "TaggedAddresses": {"key": "10.0.0.2"}, "Meta": {"key": "of-node"},
        },
        "Service": {
            "Kind": "connect-proxy", "ID": "id", "Service": "web", "Tags": ["a", "b"], "Address": "10.0.0.3",
            "TaggedAddresses": {"key": {"Address": "10.0.0.4", "Port": 81}}, "Meta": {"key": "of-service"},
            "Port": 80, "Weights": {"Passing": 3, "Warning": 2}, "EnableTagOverride": true, "SocketPath": "/socket",
            "Ports": [{"Name": "admin", "Port": 82}], "Locality": {"Region": "eu", "Zone": "eu-b"},
            "Proxy": {"DestinationServiceName": "db", "Upstreams": [{"DestinationName": "cache", "LocalBindPort": 83}]},
            "Connect": {"Native": true},
        },
        "Checks": [check("first", ""), check("second", "id")],
    })
}

/// Collects every text, number and key of a value.
fn operands(value: &Value, all: &mut Vec<String>) {
    match value {
        Value::Object(map) => {
            all.extend(map.keys().filter(|key| *key == "key").cloned());
            map.values().for_each(|value| operands(value, all));
        }
        Value::Array(list) => list.iter().for_each(|value| operands(value, all)),
        Value::String(text) => all.push(text.clone()),
        other => all.push(other.to_string()),
    }
}

fn selectors(schema: &Schema, path: &str, all: &mut Vec<String>) {
    all.push(path.trim_start_matches('.').to_owned());
    match schema {
        Schema::Fields(fields) => fields.iter().for_each(|(name, of)| selectors(of, &format!("{path}.{name}"), all)),
        Schema::Map(of) => ["key", "absent"].iter().for_each(|key| selectors(of, &format!("{path}.{key}"), all)),
        Schema::List(of) => selectors(of, path, all),
        Schema::Text | Schema::Number | Schema::Bool | Schema::TextList => {}
    }
}

/// Returns the number of expressions that select the record.
#[track_caller]
fn check(schema: &'static Schema, record: &dyn Row, json: &Value) -> usize {
    let mut paths = Vec::new();
    selectors(schema, "", &mut paths);
    let mut values = vec![String::new()];
    operands(json, &mut values);
    values.sort();
    values.dedup();
    let mut selecting = 0;
    for path in &paths {
        let comparisons = values.iter().flat_map(|it| [format!("{path} == {it:?}"), format!("{it:?} in {path}")]);
        for text in comparisons.chain([format!("{path} is empty"), format!("{path} != x")]) {
            let Ok(filter) = Filter::compile(&text, schema) else { continue };
            assert_eq!(filter.matches(record), filter.matches(json), "{text}");
            selecting += usize::from(filter.matches(record));
        }
    }
    selecting
}

#[test]
fn records_and_their_json_are_selected_alike() {
    for entry in [full_entry(), json!({"Checks": [{}]})] {
        let entry: ServiceEntry = serde_json::from_value(entry).expect("an entry");
        let instance = InstanceHealth::try_from(entry).expect("an instance");
        let InstanceHealth { node, service, checks } = &instance;
        let dump = NodeHealth { node: Arc::clone(node), services: vec![Arc::clone(service)], checks: checks.clone() };
        let joined = api::ServiceNode::join((&**node).into(), (&**service).into());
        let selecting = [
            check(&NODE, node, &json!(api::Node::from(&**node))),
            check(&SERVICE, service, &json!(api::NodeService::from(&**service))),
            check(&CHECK, &checks[0], &json!(HealthCheck::from(&*checks[0]))),
            check(&SERVICE_NODE, &Joined(node, service), &json!(joined)),
            check(&INSTANCE, &instance, &json!(ServiceEntry::from(&instance))),
            check(&NODE_INFO, &dump, &json!(api::NodeInfo::from(&dump))),
        ];
        assert!(selecting.iter().all(|count| *count > 10), "{selecting:?}");
    }
}
