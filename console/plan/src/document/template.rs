//! The document from which a new object starts.

use serde_json::json;

use super::{Fields, ObjectType, fields};

/// The initial document for a new object of this type. `node` is the node of a new session or instance.
pub fn of(object: ObjectType, node: &str) -> Fields {
    fields(match object {
        ObjectType::Policy => json!({"Name": "", "Description": "", "Rules": ""}),
        ObjectType::Role => json!({"Name": "", "Description": "", "Policies": [{"Name": ""}], "ServiceIdentities": []}),
        ObjectType::BindingRule => {
            json!({"AuthMethod": "", "Description": "", "Selector": "", "BindType": "role", "BindName": ""})
        }
        ObjectType::AuthMethod => json!({
            "Name": "",
            "Type": "jwt",
            "Description": "",
            "MaxTokenTTL": "1h",
            "Config": {"JWKSURL": "", "BoundIssuer": "", "BoundAudiences": [], "ClaimMappings": {"sub": "subject"}},
        }),
        ObjectType::Query => json!({
            "Name": "",
            "Service": {"Service": "", "Tags": [], "OnlyPassing": false, "Failover": {"Datacenters": []}},
            "DNS": {"TTL": ""},
        }),
        ObjectType::Token => json!({"Description": "", "Policies": [], "Roles": [], "Local": false}),
        ObjectType::ConfigEntry => json!({"Kind": "service-defaults", "Name": "", "Protocol": "http"}),
        ObjectType::Intention => json!({"SourceName": "", "DestinationName": "", "Action": "allow", "Description": ""}),
        ObjectType::Session => json!({"Name": "", "Node": node, "TTL": "", "Behavior": "release", "LockDelay": "15s"}),
        ObjectType::Node => json!({"Node": "", "Address": "", "Meta": {"external-node": "true"}}),
        ObjectType::Instance => {
            json!({"Node": node, "Name": "", "ID": "", "Address": "", "Port": 0, "Tags": [], "Meta": {}, "Checks": []})
        }
    })
}
