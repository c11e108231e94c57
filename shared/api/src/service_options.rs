//! The fields of a service that the agent passes on unchanged: from a request, a configuration file or an archive to
//! the state, and from there to every response. Each is one row here; `.github/extending.md` has the other steps.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};
use shared_go::json::is_blank;

use crate::encoding::{is_default, null_as_default};

/// The name of Consul 2.1's block `ai`. It is stored among the unknown fields, where earlier releases keep it too.
pub const AI_FIELD: &str = "AI";

/// Defines the service options. Each row has a field, its name in Consul's service records, and its name in
/// `/v1/catalog/service/…`. Each name has the attributes of its serialized form.
macro_rules! service_options {
    ($($(#[$attribute:meta])* $field:ident: $type:ty = $name:literal,
        $(#[$joined_attribute:meta])* $joined_name:literal;)*) => {
        /// Serialized as the state and configuration files have it: by the names of the fields, without defaults.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct ServiceOptions {
            $(#[serde(skip_serializing_if = "is_default")] pub $field: $type,)*
            /// The fields that this version does not know, as received from the clients and archives of a later Consul.
            #[serde(skip_serializing_if = "is_default")]
            pub unknown: BTreeMap<String, Value>,
        }

        /// For `#[serde(flatten, with)]` in a service of Consul, as JSON or MessagePack.
        #[derive(Serialize, Deserialize)]
        #[serde(remote = "ServiceOptions")]
        pub struct InService {
            $($(#[$attribute])* #[serde(rename = $name, default)] $field: $type,)*
            #[serde(flatten, deserialize_with = "kept_fields")]
            unknown: BTreeMap<String, Value>,
        }

        /// Like [`InService`], for a service that is joined with its node.
        #[derive(Serialize, Deserialize)]
        #[serde(remote = "ServiceOptions")]
        pub struct InServiceNode {
            $($(#[$joined_attribute])* #[serde(rename = $joined_name, default)] $field: $type,)*
            #[serde(rename = "ServiceAI", default, skip_serializing_if = "lacks_ai", with = "only_ai")]
            unknown: BTreeMap<String, Value>,
        }

        impl ServiceOptions {
            /// Takes the options from a service in Consul's JSON. A null, or a value of another type, counts as absent.
            pub fn from_consul(service: &Map<String, Value>) -> Self {
                Self {
                    $($field: service.get($name).and_then(|value| <$type>::deserialize(without_nulls(value)).ok()).unwrap_or_default(),)*
                    unknown: BTreeMap::new(),
                }
            }
        }
    };
}

/// Whether an unknown field of a service is stored. Empty fields and Consul's internal ones are not, although Consul
/// sends them too.
pub fn is_kept(name: &str, value: &Value) -> bool {
    !is_blank(value) && !matches!(name, "LocallyRegisteredAsSidecar" | "Namespace" | "Partition")
}

fn kept_fields<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, Value>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Field {
        Json(Value),
        Binary(IgnoredAny),
    }
    let fields = BTreeMap::<String, Field>::deserialize(input)?.into_iter();
    let kept = |(name, field): (String, Field)| match field {
        Field::Json(value) if is_kept(&name, &value) => Some((name, value)),
        Field::Json(_) | Field::Binary(_) => None,
    };
    Ok(fields.filter_map(kept).collect())
}

/// Writes an empty list as Go writes a nil slice.
fn empty_as_null<S: Serializer>(ports: &[NamedPort], out: S) -> Result<S::Ok, S::Error> {
    (!ports.is_empty()).then_some(ports).serialize(out)
}

fn lacks_ai(unknown: &BTreeMap<String, Value>) -> bool {
    !unknown.contains_key(AI_FIELD)
}

/// The one unknown field whose name in a joined row is known.
mod only_ai {
    use super::{AI_FIELD, BTreeMap, Deserialize, Deserializer, Serialize, Serializer, Value};

    pub(super) fn serialize<S: Serializer>(unknown: &BTreeMap<String, Value>, out: S) -> Result<S::Ok, S::Error> {
        unknown.get(AI_FIELD).serialize(out)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<String, Value>, D::Error> {
        Ok(Option::<Value>::deserialize(input)?.map(|ai| (AI_FIELD.to_owned(), ai)).into_iter().collect())
    }
}

/// Replaces each null in a list by an empty object, since Go decodes a null in a list of structs as an empty struct.
fn without_nulls(value: &Value) -> Value {
    let element = |it: &Value| if it.is_null() { Map::new().into() } else { it.clone() };
    value.as_array().map_or_else(|| value.clone(), |list| list.iter().map(element).collect())
}

service_options! {
    /// Anti-entropy keeps the tags that others changed in the catalog.
    enable_tag_override: bool = "EnableTagOverride", "ServiceEnableTagOverride";
    /// Several named ports, which a service can have instead of its single `Port`.
    #[serde(skip_serializing_if = "is_default", deserialize_with = "null_as_default")]
    ports: Vec<NamedPort> = "Ports",
        #[serde(serialize_with = "empty_as_null", deserialize_with = "null_as_default")] "ServicePorts";
    #[serde(skip_serializing_if = "is_default")]
    socket_path: String = "SocketPath", "ServiceSocketPath";
    #[serde(skip_serializing_if = "is_default")]
    locality: Option<Box<Locality>> = "Locality", "ServiceLocality";
}

/// One named port of a service. The serde aliases are the keys of configuration files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NamedPort {
    #[serde(alias = "name", deserialize_with = "null_as_default")]
    pub name: String,
    #[serde(alias = "port", deserialize_with = "null_as_default")]
    pub port: u16,
    #[serde(alias = "default", deserialize_with = "null_as_default")]
    pub default: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Locality {
    #[serde(alias = "region", deserialize_with = "null_as_default")]
    pub region: String,
    #[serde(alias = "zone", deserialize_with = "null_as_default")]
    pub zone: String,
}

impl ServiceOptions {
    pub fn default_port(&self) -> Option<u16> {
        self.ports.iter().find(|it| it.default).map(|it| it.port)
    }

    /// The fields as a service of Consul has them.
    pub fn to_consul(&self) -> Map<String, Value> {
        match InService::serialize(self, serde_json::value::Serializer) {
            Ok(Value::Object(fields)) => fields,
            other => unreachable!("a struct of plain values is an object, not {other:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_form_has_its_names() {
        let given = json!({"ID": "web", "EnableTagOverride": true});
        let options = ServiceOptions::from_consul(given.as_object().expect("an object"));
        assert_eq!(json!(options), json!({"enable_tag_override": true}));
        assert_eq!(options.to_consul()["EnableTagOverride"], true);
        let joined = InServiceNode::serialize(&options, serde_json::value::Serializer).expect("an object");
        assert_eq!(joined["ServiceEnableTagOverride"], true);
    }

    #[test]
    fn a_joined_row_has_the_ai_block_only_if_its_service_has_one() {
        let read = |row: Value| InServiceNode::deserialize(row).expect("a row");
        let write = |options| InServiceNode::serialize(&options, serde_json::value::Serializer).expect("an object");
        let ai = json!({"Role": "mcp-server"});
        let options = read(json!({"ServiceAI": ai}));
        assert_eq!(options.to_consul()[AI_FIELD], ai);
        assert_eq!(write(options)["ServiceAI"], ai);
        assert_eq!(write(read(json!({"ServiceAI": null}))).get("ServiceAI"), None);
    }

    #[test]
    fn defaults_are_shown_to_consuls_clients_and_not_stored() {
        let options = ServiceOptions::from_consul(json!({"EnableTagOverride": null}).as_object().expect("an object"));
        assert_eq!((json!(options), &options.to_consul()["EnableTagOverride"]), (json!({}), &json!(false)));
    }
}
