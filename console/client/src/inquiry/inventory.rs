//! Lists all objects of a type as documents without their secrets, and says whether the token sees them all.

use console_plan::document::{self, Fields, ObjectType, instance_id, secrets, text_of};
use console_ui::subjects::catalog::config_entries::CONFIG_ENTRIES;
use serde::Deserialize;
use serde_json::Value;
use shared_acl::Resource;
use shared_api::acl::Token;
use shared_api::login::BindingRule;
use shared_client::{Client, Error};
use shared_cluster::deletion::short_id;
use shared_cluster::dependents::{rule_label, token_label};
use shared_cluster::locks;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;

use super::reader::{Reader, are_acls_off, read_all};
use crate::objects;

/// Consul: only these texts tell that a datacenter or a version has no such objects.
const UNSUPPORTED: [&str; 3] = ["Local tokens are disabled", "Connect must be enabled", "invalid config entry kind"];

#[derive(Debug, Default)]
pub(crate) struct Inventory {
    pub(crate) objects: Vec<Listed>,
    /// [`Visibility::Unreadable`] if ACLs deny the whole list.
    pub(crate) visibility: Visibility,
}

#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) id: String,
    pub(crate) label: String,
    pub(crate) fields: Fields,
}

/// A node with its instances.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeDump {
    node: String,
    services: Option<Vec<Fields>>,
}

impl Listed {
    fn new(object: ObjectType, mut fields: Fields) -> Self {
        secrets::hide(&mut fields);
        let text = |name| text_of(&fields, name);
        let id = match object {
            ObjectType::Token => text("AccessorID").to_owned(),
            ObjectType::Instance => instance_id(text("Node"), text("ID")),
            _ => object.id_in(&fields).unwrap_or_else(|| text("ID").to_owned()),
        };
        let label = match object {
            ObjectType::Token => Token::deserialize(&fields).ok().map(|token| token_label(&token)),
            ObjectType::BindingRule => BindingRule::deserialize(&fields).ok().map(|rule| rule_label(&rule)),
            ObjectType::Session => Some(locks::holder(short_id(&id), text("Name"), text("Node"))),
            ObjectType::Instance => Some(instance_label(text("Service"), text("Node"), text("ID"))),
            ObjectType::Query if text("Name").is_empty() => Some(short_id(&id).to_owned()),
            ObjectType::Policy | ObjectType::Role | ObjectType::Query => Some(text("Name").to_owned()),
            ObjectType::AuthMethod | ObjectType::ConfigEntry | ObjectType::Intention | ObjectType::Node => None,
        };
        Self { label: label.unwrap_or_else(|| id.clone()), id, fields }
    }

    pub(crate) fn index(&self) -> u64 {
        document::index(&self.fields)
    }
}

/// The objects of a type. Policies lack their rules.
pub(crate) async fn read(client: &Client, object: ObjectType) -> Result<Inventory, Error> {
    let reader = Reader::new(client);
    let documents = match documents(&reader, object).await {
        Err(error) if is_denial(&error) => {
            return Ok(Inventory { objects: Vec::new(), visibility: Visibility::Unreadable(error.to_string()) });
        }
        documents => documents?,
    };
    let visibility = match resources(object) {
        [] => Visibility::Complete,
        resources => reader.visibility(resources).await,
    };
    Ok(Inventory { objects: documents.into_iter().map(|fields| Listed::new(object, fields)).collect(), visibility })
}

/// Like [`read`], with the rules of each policy. Consul: those take a request for each.
pub(super) async fn read_whole(client: &Client, object: ObjectType) -> Result<Inventory, Error> {
    let mut inventory = read(client, object).await?;
    if object == ObjectType::Policy {
        let policies = read_all(inventory.objects.iter().map(|it| objects::read(client, object, &it.id)).collect());
        let policies = policies.await?;
        inventory.objects = policies.into_iter().flatten().map(|fields| Listed::new(object, fields)).collect();
    }
    Ok(inventory)
}

/// Whether a valid token lacks a permission. Consul: an unknown token gets the same status.
pub(super) fn is_denial(error: &Error) -> bool {
    matches!(error, Error::Status { code: 403, body } if body.contains("Permission denied"))
}

async fn documents(reader: &Reader<'_>, object: ObjectType) -> Result<Vec<Fields>, Error> {
    if object == ObjectType::Instance {
        let nodes: Option<Vec<NodeDump>> = reader.get(object.list_path()).await?;
        return Ok(nodes.into_iter().flatten().flat_map(instances).collect());
    }
    let more = CONFIG_ENTRIES.request.filter(|_| object == ObjectType::ConfigEntry).map_or(&[][..], |it| it.more_paths);
    // The entries that hold intentions are left out, since each intention is an object of its own.
    let more = more.iter().copied().filter(|path| !path.ends_with("/service-intentions"));
    let paths = std::iter::once(object.list_path()).chain(more);
    let lists = read_all(paths.map(|path| list(reader, path)).collect()).await?;
    Ok(lists.into_iter().flatten().collect())
}

async fn list(reader: &Reader<'_>, path: &str) -> Result<Vec<Fields>, Error> {
    match reader.get::<Option<Vec<Fields>>>(path).await {
        Err(error) if are_acls_off(&error) => Ok(Vec::new()),
        Err(Error::Status { body, .. }) if UNSUPPORTED.iter().any(|text| body.contains(text)) => Ok(Vec::new()),
        list => Ok(list?.unwrap_or_default()),
    }
}

/// Begins with the service, since schedulers choose long IDs.
fn instance_label(service: &str, node: &str, id: &str) -> String {
    let label = t!("{service} on {node}", service, node);
    if id == service { label } else { format!("{label} ({id})") }
}

fn instances(NodeDump { node, services }: NodeDump) -> impl Iterator<Item = Fields> {
    services.into_iter().flatten().map(move |mut fields| {
        fields.insert("Node".to_owned(), Value::from(node.as_str()));
        fields
    })
}

/// The resources whose rules can hide objects of a type. A token reads the lists of ACLs completely or not at all.
fn resources(object: ObjectType) -> &'static [Resource] {
    match object {
        ObjectType::Instance => &[Resource::Node, Resource::Service],
        ObjectType::Node => &[Resource::Node],
        ObjectType::Session => &[Resource::Session],
        ObjectType::Query => &[Resource::Query],
        ObjectType::ConfigEntry | ObjectType::Intention => &[Resource::Service],
        ObjectType::Policy
        | ObjectType::Role
        | ObjectType::BindingRule
        | ObjectType::AuthMethod
        | ObjectType::Token => &[],
    }
}
