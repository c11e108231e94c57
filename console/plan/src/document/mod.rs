//! The objects that the HTTP API can write, other than keys, as documents: their paths, identities and fields.
//!
//! A document keeps the fields that this release does not know, so an edit loses none of a later agent.

pub mod secrets;
pub mod template;
pub mod text;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use shared_i18n::t;

pub type Fields = Map<String, Value>;

/// The fields that the servers assign to objects of any type.
const ASSIGNED: [&str; 5] = ["CreateIndex", "ModifyIndex", "RaftIndex", "Hash", "ID"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ObjectType {
    Policy,
    Role,
    BindingRule,
    AuthMethod,
    Query,
    /// An ACL token, whose ID is its accessor ID.
    Token,
    /// A config entry, whose ID is `KIND/NAME`.
    ConfigEntry,
    /// An intention, whose ID is `SOURCE => DESTINATION`: since Consul 1.9, an intention has no other ID.
    Intention,
    /// A session, which can be created and deleted but not changed.
    Session,
    /// A node of the catalog, whose ID is its name.
    Node,
    /// A service instance. Its document is a registration at an agent, with one more field for the node. See
    /// [`instance_id`].
    Instance,
}

impl ObjectType {
    pub const ALL: [Self; 11] = [
        Self::Instance,
        Self::Node,
        Self::Session,
        Self::Query,
        Self::Token,
        Self::Role,
        Self::Policy,
        Self::BindingRule,
        Self::AuthMethod,
        Self::Intention,
        Self::ConfigEntry,
    ];

    pub fn word(self) -> &'static str {
        match self {
            Self::Policy => t!("policy"),
            Self::Role => t!("role"),
            Self::BindingRule => t!("binding rule"),
            Self::AuthMethod => t!("auth method"),
            Self::Query => t!("prepared query"),
            Self::Token => t!("token"),
            Self::ConfigEntry => t!("config entry"),
            Self::Intention => t!("intention"),
            Self::Session => t!("session"),
            Self::Node => t!("node"),
            Self::Instance => t!("instance"),
        }
    }

    pub fn plural(self) -> &'static str {
        match self {
            Self::Policy => t!("policies"),
            Self::Role => t!("roles"),
            Self::BindingRule => t!("binding rules"),
            Self::AuthMethod => t!("auth methods"),
            Self::Query => t!("prepared queries"),
            Self::Token => t!("tokens"),
            Self::ConfigEntry => t!("config entries"),
            Self::Intention => t!("intentions"),
            Self::Session => t!("sessions"),
            Self::Node => t!("nodes"),
            Self::Instance => t!("instances"),
        }
    }

    /// The path that creates an object. With a slash and an ID, it is the path of that object; sessions and the catalog
    /// have a path for each verb instead.
    pub const fn path(self) -> &'static str {
        match self {
            Self::Policy => "/v1/acl/policy",
            Self::Role => "/v1/acl/role",
            Self::BindingRule => "/v1/acl/binding-rule",
            Self::AuthMethod => "/v1/acl/auth-method",
            Self::Query => "/v1/query",
            Self::Token => "/v1/acl/token",
            Self::ConfigEntry => "/v1/config",
            Self::Intention => "/v1/connect/intentions",
            Self::Session => "/v1/session/create",
            Self::Node | Self::Instance => "/v1/catalog/register",
        }
    }

    /// The path that lists the objects of this type. Config entries have a list for each of their kinds, of which this
    /// is the first.
    pub const fn list_path(self) -> &'static str {
        match self {
            Self::Policy => "/v1/acl/policies",
            Self::Role => "/v1/acl/roles",
            Self::BindingRule => "/v1/acl/binding-rules",
            Self::AuthMethod => "/v1/acl/auth-methods",
            Self::Token => "/v1/acl/tokens",
            Self::Query | Self::Intention => self.path(),
            Self::ConfigEntry => "/v1/config/service-defaults",
            Self::Session => "/v1/session/list",
            Self::Node => "/v1/catalog/nodes",
            Self::Instance => "/v1/internal/ui/nodes",
        }
    }

    /// The fields that a writer chooses, secrets included.
    pub fn editable(self, stored: &Fields) -> Fields {
        let derived: &[&str] = match self {
            Self::Token => &["AccessorID", "SecretID", "CreateTime"],
            Self::Intention => &["Precedence", "CreatedAt", "UpdatedAt"],
            Self::ConfigEntry => &["Status"],
            Self::Node => &["Datacenter"],
            // An agent reports the default one of `Ports` as `Port`, and refuses a registration with both.
            Self::Instance if stored.get("Ports").is_some_and(|ports| ports[0].is_object()) => &["PeerName", "Port"],
            Self::Instance => &["PeerName"],
            _ => &[],
        };
        let is_chosen_id = |name: &str| self == Self::Instance && name == "ID";
        let mut fields = stored.clone();
        fields.retain(|name, _| is_chosen_id(name) || !ASSIGNED.iter().chain(derived).any(|it| it == name));
        if matches!(self, Self::Role | Self::Token) {
            link_by_name(&mut fields);
        }
        fields
    }

    /// The ID of the object that a document describes. `None` if the servers choose it.
    pub fn id_in(self, fields: &Fields) -> Option<String> {
        let field = |name| text_of(fields, name);
        let or = |name, default| if field(name).is_empty() { field(default) } else { field(name) };
        Some(match self {
            Self::AuthMethod => field("Name").to_owned(),
            Self::Node => field("Node").to_owned(),
            // The only entry of the kind `mesh` has no name of its own.
            Self::ConfigEntry => format!("{}/{}", field("Kind"), or("Name", "Kind")),
            Self::Intention => {
                format!("{} => {}", intention_side(fields, "Source"), intention_side(fields, "Destination"))
            }
            Self::Instance => instance_id(field("Node"), or("ID", "Name")),
            _ => return None,
        })
    }

    /// The fields without which a document has no ID.
    fn required(self) -> &'static [&'static str] {
        match self {
            Self::AuthMethod => &["Name"],
            Self::Node => &["Node"],
            Self::ConfigEntry => &["Kind"],
            Self::Intention => &["SourceName", "DestinationName"],
            Self::Instance => &["Node", "Name"],
            _ => &[],
        }
    }
}

/// The `ModifyIndex` of a stored object.
pub fn index(stored: &Fields) -> u64 {
    let index = stored.get("ModifyIndex").or_else(|| stored.get("RaftIndex")?.get("ModifyIndex"));
    index.and_then(Value::as_u64).unwrap_or(0)
}

/// The text of a field, which is empty unless the field is a string.
pub fn text_of<'a>(fields: &'a Fields, name: &str) -> &'a str {
    fields.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The `Source` or the `Destination` of an intention, with all that tells it from others of the same name.
pub fn intention_side(intention: &Fields, side: &str) -> String {
    let field = |name: &str| text_of(intention, &format!("{side}{name}"));
    let qualifiers = [("peer:", "Peer"), ("group:", "SamenessGroup"), ("partition:", "Partition"), ("", "NS")];
    let given = qualifiers.into_iter().filter(|(_, name)| !is_default(name, field(name)));
    given.flat_map(|(label, name)| [label, field(name), "/"]).chain([field("Name")]).collect()
}

/// Whether a field has the value that a missing one has. Only namespaces and partitions are called `default`.
pub fn is_default(field: &str, value: &str) -> bool {
    let is_tenancy = ["NS", "Namespace", "Partition"].iter().any(|ending| field.ends_with(ending));
    value.is_empty() || (is_tenancy && value == "default")
}

/// The ID of an instance, `NODE/ID`. Both parts may contain slashes, so those of the node are escaped.
pub fn instance_id(node: &str, id: &str) -> String {
    format!("{}/{id}", node.replace('%', "%25").replace('/', "%2F"))
}

/// The inverse of [`instance_id`].
pub fn node_and_id(instance: &str) -> (String, &str) {
    let (node, id) = instance.split_once('/').unwrap_or((instance, ""));
    (node.replace("%2F", "/").replace("%25", "%"), id)
}

/// Drops the IDs of links. The servers prefer the ID, and would ignore an edit of the name beside it.
fn link_by_name(fields: &mut Fields) {
    let lists = fields.iter_mut().filter(|(name, _)| matches!(name.as_str(), "Policies" | "Roles"));
    let links = lists.filter_map(|(_, list)| list.as_array_mut()).flatten().filter_map(Value::as_object_mut);
    for link in links.filter(|link| !text_of(link, "Name").is_empty()) {
        link.shift_remove("ID");
    }
}

/// The fields of a JSON object that is written as a literal in the code.
fn fields(object: Value) -> Fields {
    if let Value::Object(fields) = object { fields } else { Fields::new() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn editable_role_has_no_assigned_fields_and_links_by_name() {
        let stored =
            json!({"ID": "1", "Name": "r", "Policies": [{"ID": "2", "Name": "p"}, {"ID": "3"}], "ModifyIndex": 7});
        let expected = json!({"Name": "r", "Policies": [{"Name": "p"}, {"ID": "3"}]});
        assert_eq!(ObjectType::Role.editable(&fields(stored)), fields(expected));
    }

    #[test]
    fn an_instance_with_ports_is_edited_without_its_derived_port() {
        let has_port =
            |ports| ObjectType::Instance.editable(&fields(json!({"Port": 80, "Ports": ports}))).contains_key("Port");
        assert_eq!([json!([{"Port": 80}]), json!([]), Value::Null].map(has_port), [false, true, true]);
    }

    #[test]
    fn id_of_an_instance_keeps_slashes_apart() {
        for (node, id) in [("db-1", "web"), ("a/b", "c"), ("a", "b/c"), ("a%2Fb", "%25")] {
            assert_eq!(node_and_id(&instance_id(node, id)), (node.to_owned(), id));
        }
    }
}
