//! Registrations and deregistrations of the catalog, validated in the same order as by Consul's servers. The store
//! rejects what depends on its state, such as a check of an unknown service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_config::metadata_error;
use agent_config::service_ai::options_of_request;
use agent_config::service_definition::{validate_ports, validate_weights};
use agent_store::command::{
    CheckFields, CheckStatus, CheckTiming, Deregistration, EmptyMaps, NodeFields, Registration, ServiceFields,
    WidePorts,
};
use shared_api::normal_form::CHECK_DEFINITION;
use shared_api::service_options::{Locality, is_kept};
use shared_go::unmarshal::{Decoding, Fields, GoType, INDEX, Struct, TEXT, TEXT_LIST, TEXT_MAP, field};

use super::service_schema::{CATALOG_SERVICE, ENTERPRISE, LOCALITY, MESH, PEERING};
use super::{DefinitionError, check, mesh};

pub static REGISTRATION: Struct = Struct {
    name: "RegisterRequest",
    go_type: "structs.RegisterRequest",
    decoding: Decoding::Inline,
    fields: &[
        field("Datacenter", TEXT),
        field("ID", GoType::Text("types.NodeID")),
        field("Node", TEXT),
        field("Address", TEXT),
        field("TaggedAddresses", TEXT_MAP),
        field("NodeMeta", TEXT_MAP),
        field("Service", GoType::Struct(&CATALOG_SERVICE)),
        field("Check", GoType::Struct(&CHECK)),
        field("Checks", GoType::List("structs.HealthChecks", &GoType::Struct(&CHECK))),
        field("SkipNodeUpdate", GoType::Bool),
        field("Locality", GoType::Struct(&LOCALITY)),
        field("Partition", ENTERPRISE),
        field("PeerName", PEERING),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
        field("Token", TEXT),
    ],
};

pub(super) static CHECK: Struct = Struct {
    name: "HealthCheck",
    go_type: "structs.HealthCheck",
    decoding: Decoding::Inline,
    fields: &[
        field("Node", TEXT),
        field("CheckID", GoType::Text("types.CheckID")),
        field("Name", TEXT),
        field("Status", TEXT),
        field("Notes", TEXT),
        field("Output", TEXT),
        field("ServiceID", TEXT),
        field("ServiceName", TEXT),
        field("ServiceTags", TEXT_LIST),
        field("Type", TEXT),
        field("Interval", TEXT),
        field("Timeout", TEXT),
        field("Definition", GoType::Struct(&CHECK_DEFINITION)),
        field("ExposedPort", MESH),
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
        field("PeerName", PEERING),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

pub static DEREGISTRATION: Struct = Struct {
    name: "",
    go_type: "struct { Address string; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("Address", TEXT),
        field("Datacenter", TEXT),
        field("Node", TEXT),
        field("ServiceID", TEXT),
        field("CheckID", GoType::Text("types.CheckID")),
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
        field("PeerName", PEERING),
        field("Token", TEXT),
    ],
};

fn reject<T>(reason: impl Into<String>) -> Result<T, DefinitionError> {
    Err(DefinitionError::Invalid(reason.into()))
}

fn reject_in_state<T>(reason: impl Into<String>) -> Result<T, DefinitionError> {
    Err(DefinitionError::InvalidInState(reason.into()))
}

pub fn registration(fields: &Fields, datacenter: &str) -> Result<Registration, DefinitionError> {
    let skip_node_update = fields.bool("SkipNodeUpdate");
    let node = NodeFields {
        name: fields.text("Node"),
        id: fields.text("ID"),
        address: fields.text("Address"),
        datacenter: datacenter.to_owned(),
        tagged_addresses: fields.text_map("TaggedAddresses"),
        meta: fields.text_map("NodeMeta"),
        locality: locality(fields),
        empty_maps: empty_maps(fields, "NodeMeta"),
    };
    if node.name.is_empty() {
        return reject("Must provide node");
    }
    if let Some(reason) = node_id_error(&node.id) {
        return reject(format!("Bad node ID: {reason}"));
    }
    if node.address.is_empty() && !skip_node_update {
        return reject("Must provide address if SkipNodeUpdate is not set");
    }
    let service = fields.object("Service").as_ref().map(service).transpose()?;
    if let Some(reason) = service.as_ref().and_then(|service| service_meta_error(&node.name, service)) {
        return reject_in_state(format!("failed inserting service: {reason}"));
    }
    let checks = fields.objects("Checks").into_iter().chain(fields.object("Check"));
    let checks = checks.map(|fields| check(&fields, &node.name)).collect::<Result<_, _>>()?;
    Ok(Registration { node, skip_node_update, service, checks })
}

/// `meta` is the name of the field with the node's metadata.
pub(super) fn empty_maps(node: &Fields, meta: &str) -> EmptyMaps {
    EmptyMaps::of(node.optional_text_map("TaggedAddresses").as_ref(), node.optional_text_map(meta).as_ref())
}

pub(super) fn locality(node: &Fields) -> Option<Box<Locality>> {
    node.object("Locality").map(|it| Box::new(Locality { region: it.text("Region"), zone: it.text("Zone") }))
}

/// Validates a node ID. An empty one is valid.
pub(super) fn node_id_error(id: &str) -> Option<String> {
    if id.is_empty() {
        return None;
    }
    if id.len() != 36 {
        return Some("uuid string is wrong length".to_owned());
    }
    if [8, 13, 18, 23].iter().any(|at| id.as_bytes()[*at] != b'-') {
        return Some("uuid is improperly formatted".to_owned());
    }
    let bad = id.bytes().find(|byte| *byte != b'-' && !byte.is_ascii_hexdigit())?;
    Some(format!("encoding/hex: invalid byte: U+{bad:04X} {:?}", char::from(bad)))
}

/// Returns the name of a service and its ID, which is the name by default.
pub(super) fn service_name_and_id(fields: &Fields) -> Result<(String, String), DefinitionError> {
    match (fields.str("Service"), fields.str("ID")) {
        ("", "") => reject("Must provide service name (Service.Service)"),
        ("", _) => reject("Must provide service name (Service.Service) when service ID is provided"),
        (name, "") => Ok((name.to_owned(), name.to_owned())),
        (name, id) => Ok((name.to_owned(), id.to_owned())),
    }
}

pub(super) fn service(fields: &Fields) -> Result<ServiceFields, DefinitionError> {
    let (name, id) = service_name_and_id(fields)?;
    // Check the range of the named ports. Over HTTP the decoder has done so already, but Consul clients pass invalid
    // ports on by RPC.
    let mut named_ports = fields.objects("Ports").into_iter().map(|at| at.number::<i64>("Port"));
    if let Some(port) = named_ports.find(|port| u16::try_from(*port).is_err()) {
        return reject(format!("Invalid Port: {port} is not in the range 0 to 65535"));
    }
    let address = fields.text("Address");
    if address.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        return reject("Invalid service address");
    }
    if mesh::has_sidecar(fields) {
        return Err(DefinitionError::Unsupported("sidecar services (Connect.SidecarService)"));
    }
    // Like Consul's catalog, replace invalid weights by the defaults instead of refusing the registration.
    let weights =
        fields.object("Weights").and_then(|of| validate_weights(of.number("Passing"), of.number("Warning")).ok());
    let mut wide_ports = WidePorts::default();
    let address_of = |(tag, at): (String, Fields)| (tag, (at.text("Address"), wide_ports.narrow(at.number("Port"))));
    let tags = fields.optional_text_list("Tags");
    let meta = fields.optional_text_map("Meta");
    // Keep the fields that the schema does not know. Only Consul clients send them, by RPC; over HTTP the decoder
    // refuses them.
    let unknown = fields.as_map().iter().filter(|(name, _)| CATALOG_SERVICE.fields.iter().all(|it| it.name != *name));
    let unknown =
        unknown.filter(|(name, value)| is_kept(name, value)).map(|(name, value)| (name.clone(), value.clone()));
    let mut options = options_of_request(fields);
    options.unknown.extend(unknown);
    let mut service = ServiceFields {
        has_empty_tags: tags.as_ref().is_some_and(Vec::is_empty),
        has_empty_meta: meta.as_ref().is_some_and(BTreeMap::is_empty),
        tags: tags.unwrap_or_default(),
        tagged_addresses: fields.object_map("TaggedAddresses").into_iter().map(address_of).collect(),
        meta: meta.unwrap_or_default(),
        port: wide_ports.narrow(fields.number("Port")),
        wide_ports,
        weights: weights.unwrap_or((1, 1)),
        options,
        id,
        name,
        address,
        ..ServiceFields::default()
    };
    service.drop_repeated_port();
    validate_ports(&service).map_err(|error| DefinitionError::Invalid(error.to_string()))?;
    mesh::apply(fields, "", &mut service);
    match mesh::fault(&service) {
        Some(fault) => reject(fault),
        None => Ok(service),
    }
}

/// Validates the metadata of a service. Invalid metadata must not be stored, because a Consul server panics when it
/// restores a snapshot that contains any.
pub(super) fn service_meta_error(node: &str, service: &ServiceFields) -> Option<String> {
    let reason = metadata_error(&service.meta)?;
    Some(format!("Invalid Service Meta for node {node} and serviceID {}: {reason}", service.id))
}

pub(super) fn check(fields: &Fields, node: &str) -> Result<CheckFields, DefinitionError> {
    let name = fields.text("Name");
    let id = Some(fields.text("CheckID")).filter(|id| !id.is_empty()).unwrap_or_else(|| name.clone());
    let check_node = fields.text("Node");
    if !check_node.is_empty() && !check_node.eq_ignore_ascii_case(node) {
        return reject_in_state(format!("check node {check_node:?} does not match node {node:?}"));
    }
    if id.is_empty() {
        return reject_in_state(format!(
            "failed inserting check: failed inserting check: object missing primary index on node {node:?}"
        ));
    }
    let (status, other_status) = CheckStatus::of_catalog(fields.str("Status"));
    let parsed = check::normalize(fields.object("Definition").as_ref());
    let kind = fields.text("Type").replace('\0', "");
    Ok(CheckFields {
        notes: fields.text("Notes"),
        output: fields.text("Output"),
        service_id: fields.text("ServiceID"),
        follows_session: kind == CheckFields::SESSION_KIND,
        kind: if kind.is_empty() { parsed.kind.to_owned() } else { kind },
        definition: parsed.json,
        timing: CheckTiming::new(fields.text("Interval"), fields.text("Timeout")),
        id,
        name,
        status,
        other_status,
    })
}

pub fn deregistration(fields: &Fields) -> Result<Deregistration, DefinitionError> {
    let node = fields.text("Node");
    let service_id = fields.text("ServiceID");
    let check_id = fields.text("CheckID");
    match (&*node, &*service_id, &*check_id) {
        ("", ..) => reject("Must provide node"),
        (_, "", "") => Ok(Deregistration::Node { node }),
        // Consul: a service ID takes precedence over a check ID.
        (_, "", _) => Ok(Deregistration::Check { node, check_id }),
        _ => Ok(Deregistration::Service { node, service_id }),
    }
}
