//! Nodes and service instances, whose documents differ between reads, the catalog and an agent.

use console_plan::document::{Fields, ObjectType, node_and_id, text_of};
use serde_json::{Value, json};
use shared_client::{Client, Error, Request};

use super::{TIME_LIMIT, delete, into_fields, prepare, read_path, read_unchanged, send};
use crate::base::write_error::WriteError;

const INSTANCE: ObjectType = ObjectType::Instance;
/// The tagged addresses that an agent derives from address and port, unless a registration has them.
const DERIVED_ADDRESSES: [&str; 4] = ["lan_ipv4", "wan_ipv4", "lan_ipv6", "wan_ipv6"];

pub(super) async fn read_node(client: &Client, node: &str) -> Result<Option<Fields>, Error> {
    Ok(into_fields(node_with_services(client, node).await?["Node"].take()))
}

pub(super) async fn read_instance(client: &Client, instance: &str) -> Result<Option<Fields>, Error> {
    let (node, id) = node_and_id(instance);
    let found = node_with_services(client, &node).await?;
    let Some(service) = found["Services"][id].as_object() else { return Ok(None) };
    let mut document = Fields::from_iter([("Node".to_owned(), node.into()), ("Name".to_owned(), Value::Null)]);
    let is_unused = |name: &str, value: &Value| matches!(name, "Proxy" | "Connect") && is_blank(value);
    document.extend(service.clone().into_iter().filter(|(name, value)| !is_unused(name, value)));
    rename(&mut document, "Service", "Name");
    Ok(Some(document))
}

pub(super) fn register_node<'a>(client: &'a Client, mut document: Fields, stored: Option<&Fields>) -> Request<'a> {
    rename(&mut document, "Meta", "NodeMeta");
    if let Some(id) = stored.and_then(|stored| stored.get("ID")) {
        document.entry("ID").or_insert_with(|| id.clone());
    }
    client.put(ObjectType::Node.path()).json_body(&document)
}

pub(super) async fn register_instance(client: &Client, mut document: Fields) -> Result<Request<'_>, WriteError> {
    let (node, id) = place(&document);
    if read_node(client, &node).await?.is_none() {
        return Err(WriteError::NoNode(node));
    }
    document.shift_remove("Node");
    rename(&mut document, "Name", "Service");
    let mut checks = document.shift_remove("Checks").unwrap_or_default();
    for check in checks.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut) {
        // Give the check the instance's ID. Without a `ServiceID`, it would be a check of the whole node.
        check.entry("ServiceID").or_insert_with(|| id.as_str().into());
    }
    let body = json!({"Node": node, "SkipNodeUpdate": true, "Service": document, "Checks": checks});
    Ok(client.put(INSTANCE.path()).json_body(&body))
}

/// Registers an instance at `own`, the agent of its node. If the instance replaces an existing one, `replaced` has that
/// instance's ID and its expected index in the catalog.
pub(crate) async fn register_at_agent(
    client: &Client,
    own: &Client,
    replaced: Option<(&str, u64)>,
    document: &Fields,
) -> Result<Fields, WriteError> {
    let (mut document, stored) = prepare(client, INSTANCE, replaced, document).await?;
    if let Some(stored) = stored {
        drop_derived_addresses(&mut document, &stored);
    } else {
        // Ask the agent whether the instance exists, because the catalog lacks an instance that its agent could not
        // sync.
        let (_, id) = place(&document);
        let services: Value = own.get("/v1/agent/services").within(TIME_LIMIT).json().await?;
        if services.get(&id).is_some() {
            return Err(WriteError::Exists(INSTANCE, id));
        }
    }
    document.shift_remove("Node");
    send(INSTANCE, own.put("/v1/agent/service/register").json_body(&document)).await
}

/// The place where an instance was deregistered.
pub(crate) enum Registry {
    Agent,
    Catalog,
}

/// Deregisters an instance if it still has this index. An agent that has the instance would register it again, so the
/// catalog is changed directly only if `own`, the agent of its node, does not have it.
pub(crate) async fn deregister_instance(
    client: &Client,
    own: Option<&Client>,
    instance: &str,
    index: Option<u64>,
) -> Result<Registry, WriteError> {
    let (_, id) = node_and_id(instance);
    if let Some(own) = own {
        let services: Value = own.get("/v1/agent/services").within(TIME_LIMIT).json().await?;
        if services.get(id).is_some() {
            if let Some(index) = index {
                // An instance that only the catalog has lost is not gone, since its agent still has it.
                read_unchanged(client, INSTANCE, instance, index).await.map_err(|error| match error {
                    WriteError::Gone(object) => WriteError::Changed(object),
                    error => error,
                })?;
            }
            own.put(&format!("/v1/agent/service/deregister/{id}")).send().await?;
            return Ok(Registry::Agent);
        }
    }
    delete(client, INSTANCE, instance, index).await.map(|()| Registry::Catalog)
}

/// The request that removes an instance from the catalog, or the whole node if `id` is empty.
pub(super) fn deregister<'a>(client: &'a Client, node: &str, id: &str) -> Request<'a> {
    client.put("/v1/catalog/deregister").json_body(&json!({"Node": node, "ServiceID": id}))
}

async fn node_with_services(client: &Client, node: &str) -> Result<Value, Error> {
    Ok(Value::Object(read_path(client, &format!("/v1/catalog/node/{node}")).await?.unwrap_or_default()))
}

/// The node and the ID of an instance.
fn place(document: &Fields) -> (String, String) {
    let instance = INSTANCE.id_in(document).unwrap_or_default();
    let (node, id) = node_and_id(&instance);
    (node, id.to_owned())
}

/// Removes the tagged addresses that the agent had derived from the stored address and port, so that it derives them
/// anew. They would otherwise keep the old values.
fn drop_derived_addresses(document: &mut Fields, stored: &Fields) {
    let derived = json!({"Address": text_of(stored, "Address"), "Port": stored.get("Port")});
    if let Some(Value::Object(addresses)) = document.get_mut("TaggedAddresses") {
        addresses.retain(|name, address| !DERIVED_ADDRESSES.contains(&name.as_str()) || *address != derived);
    }
}

fn rename(document: &mut Fields, from: &str, to: &str) {
    if let Some(value) = document.shift_remove(from) {
        document.insert(to.to_owned(), value);
    }
}

/// Whether a value consists of empty objects and empty texts.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.values().all(is_blank),
        other => other.is_null() || *other == "",
    }
}
