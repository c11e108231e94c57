//! Converts records of the store and members to the types of Consul's JSON API.

use std::collections::BTreeMap;

use agent_archive::normal_form;
use agent_store::command::ServiceFields;
use agent_store::query as stored;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use shared_api::agent::AgentMember;
use shared_api::catalog::{MeshSettings, Node, NodeService, ServiceAddress, ServiceNode, Weights};
use shared_api::health::{HealthCheck, ServiceEntry};
use shared_api::kv::KvPair;
use shared_events::consul_server::ADDED_TAGS;
use shared_events::{MemberState, MemberStatus};

/// Go encodes a nil map as null.
fn null_if_empty(map: &BTreeMap<String, String>) -> Option<BTreeMap<String, String>> {
    (!map.is_empty()).then(|| map.clone())
}

fn addresses(stored: &BTreeMap<String, (String, u16)>) -> BTreeMap<String, ServiceAddress> {
    let address = |(address, port): &(String, u16)| ServiceAddress { address: address.clone(), port: *port };
    stored.iter().map(|(tag, at)| (tag.clone(), address(at))).collect()
}

/// The settings in `json`, which is empty for the default.
fn mesh_settings<D: Default>(json: &str) -> MeshSettings<D> {
    match json {
        "" => MeshSettings::default(),
        json => match serde_json::from_str(json) {
            Ok(mut settings) => {
                normal_form::hide_empty(&mut settings);
                MeshSettings::Given(settings)
            }
            Err(_) => MeshSettings::default(),
        },
    }
}

/// Consul tells metadata that were registered as `{}` from absent ones.
fn service_meta(fields: &ServiceFields) -> Option<BTreeMap<String, String>> {
    (fields.has_empty_meta || !fields.meta.is_empty()).then(|| fields.meta.clone())
}

pub(super) fn service(stored: &stored::Service) -> NodeService {
    let fields = &stored.fields;
    let (passing, warning) = fields.weights;
    NodeService {
        kind: fields.kind.clone(),
        id: fields.id.clone(),
        service: fields.name.clone(),
        tags: fields.tags.clone(),
        address: fields.address.clone(),
        tagged_addresses: addresses(&fields.tagged_addresses),
        meta: service_meta(fields),
        port: fields.port,
        weights: Weights { passing, warning },
        options: fields.options.clone(),
        proxy: mesh_settings(&fields.proxy),
        connect: mesh_settings(&fields.connect),
        create_index: stored.create_index,
        modify_index: stored.modify_index,
    }
}

pub(super) fn service_node(node: &stored::Node, service: &stored::Service) -> ServiceNode {
    let (of_node, of_service) = (&node.fields, &service.fields);
    let (passing, warning) = of_service.weights;
    ServiceNode {
        id: of_node.id.clone(),
        node: of_node.name.clone(),
        address: of_node.address.clone(),
        datacenter: of_node.datacenter.clone(),
        tagged_addresses: null_if_empty(&of_node.tagged_addresses),
        node_meta: null_if_empty(&of_node.meta),
        service_kind: of_service.kind.clone(),
        service_id: of_service.id.clone(),
        service_name: of_service.name.clone(),
        service_tags: of_service.tags.clone(),
        service_address: of_service.address.clone(),
        service_tagged_addresses: addresses(&of_service.tagged_addresses),
        service_weights: Weights { passing, warning },
        service_meta: of_service.meta.clone(),
        service_port: of_service.port,
        options: of_service.options.clone(),
        service_proxy: mesh_settings(&of_service.proxy),
        service_connect: mesh_settings(&of_service.connect),
        create_index: service.create_index,
        modify_index: service.modify_index,
    }
}

pub(super) fn check(stored: &stored::Check) -> HealthCheck {
    let fields = &stored.fields;
    HealthCheck {
        node: stored.node.clone(),
        check_id: fields.id.clone(),
        name: fields.name.clone(),
        status: fields.status.as_str().to_owned(),
        notes: fields.notes.clone(),
        output: fields.output.clone(),
        service_id: fields.service_id.clone(),
        service_name: stored.service_name.clone(),
        service_tags: stored.service_tags.clone(),
        kind: fields.kind.clone(),
        definition: match &*fields.definition {
            "" => serde_json::Value::Object(serde_json::Map::new()),
            json => serde_json::from_str(json).unwrap_or_default(),
        },
        create_index: stored.create_index,
        modify_index: stored.modify_index,
    }
}

pub(super) fn entry(stored: &stored::InstanceHealth) -> ServiceEntry {
    ServiceEntry {
        node: Node::from(&*stored.node),
        service: service(&stored.service),
        checks: stored.checks.iter().map(|stored| check(stored)).collect(),
    }
}

pub(super) fn kv_pair(stored: &stored::KvEntry) -> KvPair {
    KvPair {
        lock_index: stored.lock_index,
        key: stored.key.clone(),
        flags: stored.flags,
        value: (!stored.value.is_empty()).then(|| STANDARD.encode(&stored.value)),
        session: stored.session.map(|session| session.to_string()),
        create_index: stored.create_index,
        modify_index: stored.modify_index,
    }
}

/// A service with null for absent tags. Consul: transactions and prepared queries show it so, the catalog shows `[]`.
pub(super) fn service_as_stored(stored: &stored::Service) -> Value {
    let mut row = json!(service(stored));
    if stored.fields.tags.is_empty() && !stored.fields.has_empty_tags {
        row["Tags"] = Value::Null;
    }
    row
}

/// The same for a check and the tags of its service.
pub(super) fn check_as_stored(stored: &stored::Check) -> Value {
    let mut row = json!(check(stored));
    if stored.service_tags.is_empty() {
        row["ServiceTags"] = Value::Null;
    }
    row
}

pub(super) fn entry_as_stored(stored: &stored::InstanceHealth) -> Value {
    let checks: Vec<_> = stored.checks.iter().map(|stored| check_as_stored(stored)).collect();
    let checks = Some(checks).filter(|checks| !checks.is_empty());
    json!({"Node": Node::from(&*stored.node), "Service": service_as_stored(&stored.service), "Checks": checks})
}

/// Consul has no status for suspected members and reports them as alive.
pub(super) fn member(state: &MemberState) -> AgentMember {
    let [protocol_min, protocol_max, protocol_cur, delegate_min, delegate_max, delegate_cur] = state.versions;
    AgentMember {
        name: state.name.clone(),
        addr: state.address.clone(),
        port: state.port,
        // Clients compare Consul's tags. Ours are only for the pool and the event stream.
        tags: state
            .tags
            .iter()
            .filter(|(name, _)| !ADDED_TAGS.contains(&name.as_str()))
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
        status: match state.status {
            MemberStatus::Alive | MemberStatus::Suspect => 1,
            MemberStatus::Leaving => 2,
            MemberStatus::Left => 3,
            MemberStatus::Failed => 4,
        },
        protocol_min,
        protocol_max,
        protocol_cur,
        delegate_min,
        delegate_max,
        delegate_cur,
    }
}
