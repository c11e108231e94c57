//! `/v1/catalog/register` and `/v1/catalog/deregister`: direct writes to the catalog, for nodes without an agent.
//!
//! `go_json::decode` parses the body; this file validates it in the same order as Consul's servers and creates the
//! command. The store rejects what depends on its state, such as a check of an unknown service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_acl::{Access, Authorizer, Resource};
use agent_config::metadata_error;
use agent_config::service_definition::validate_weights;
use agent_store::command::{
    CheckFields, CheckStatus, Command, Deregistration, NodeFields, Registration, ServiceFields,
};
use axum::response::Response;
use shared_api::service_options::ServiceOptions;

use super::error::{Error, ErrorResponse};
use super::go_json::decode::{self, Decoding, Fields, GoType, INDEX, Struct, TEXT, TEXT_LIST, TEXT_MAP, field};
use super::request::ApiRequest;
use super::service_schema::CATALOG_SERVICE;
use super::{check_definition, mesh_definition, response};

/// Far above the size of a node with a service and its checks.
const BODY_BYTES_MAX: usize = 512 << 10;

static REGISTRATION: Struct = Struct {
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
        field("Definition", GoType::Struct(&check_definition::DEFINITION)),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

static DEREGISTRATION: Struct = Struct {
    name: "",
    go_type: "struct { Address string; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("Address", TEXT),
        field("Datacenter", TEXT),
        field("Node", TEXT),
        field("ServiceID", TEXT),
        field("CheckID", GoType::Text("types.CheckID")),
        field("Token", TEXT),
    ],
};

pub(super) async fn register(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, &REGISTRATION).await?;
    let command = match registration(&fields, &request.context.datacenter) {
        Ok(registration) => registration.into(),
        Err(error @ (Error::NotImplemented(_) | Error::DecodeBody(_))) => return Err(error.into()),
        Err(error) => {
            // Consul: only the state finds a service or check without a key, after the rights were checked.
            let may = |token: &Authorizer| match error {
                Error::RejectedByServer(_) => token.allows(Resource::Node, fields.str("Node"), Access::Write),
                _ => true,
            };
            let text = error.to_string();
            return Err(request.invalid_contents(Error::RejectedByServer(text), may).await.into());
        }
    };
    write(&request, command).await
}

pub(super) async fn deregister(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, &DEREGISTRATION).await?;
    let what = deregistration(&fields).map_err(|error| request.as_leader_error(error))?;
    write(&request, Command::Deregister(what)).await
}

/// Reads the body, which names the datacenter. Consul: the error for the unknown field `Namespace` has an explanation.
async fn read_body(request: &mut ApiRequest, target: &'static Struct) -> Result<Fields, Error> {
    let fields = decode::read_body(request, BODY_BYTES_MAX, target).await.map_err(|error| match error {
        Error::DecodeBody(reason) if reason.ends_with("unknown field \"Namespace\"") => {
            Error::DecodeBody(format!("{reason} - Namespaces are a Consul Enterprise feature"))
        }
        other => other,
    })?;
    if !fields.str("Datacenter").is_empty() {
        request.backend = request.backend.clone().in_datacenter(fields.str("Datacenter"));
    }
    Ok(fields)
}

/// Sends the command to the leader.
async fn write(request: &ApiRequest, command: Command) -> Result<Response, ErrorResponse> {
    request.backend.write(command).await?;
    response::json(request, &true)
}

fn reject<T>(reason: impl Into<String>) -> Result<T, Error> {
    Err(agent_backend::Error::Refused(reason.into()).into())
}

/// An error that Consul's state finds, and not the validation before it.
fn reject_in_state<T>(reason: impl Into<String>) -> Result<T, Error> {
    Err(Error::RejectedByServer(reason.into()))
}

pub(super) fn registration(fields: &Fields, datacenter: &str) -> Result<Registration, Error> {
    let skip_node_update = fields.bool("SkipNodeUpdate");
    let node = NodeFields {
        name: fields.text("Node"),
        id: fields.text("ID"),
        address: fields.text("Address"),
        datacenter: datacenter.to_owned(),
        tagged_addresses: fields.text_map("TaggedAddresses"),
        meta: fields.text_map("NodeMeta"),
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

pub(super) fn service(fields: &Fields) -> Result<ServiceFields, Error> {
    let name = fields.text("Service");
    let id = Some(fields.text("ID")).filter(|id| !id.is_empty()).unwrap_or_else(|| name.clone());
    if name.is_empty() {
        return match &*id {
            "" => reject_in_state("failed inserting service: failed inserting service: object missing primary index"),
            _ => reject("Must provide service name with ID"),
        };
    }
    // Over HTTP the decoder has refused these already. HashiCorp's clients pass them on.
    let tagged = fields.object_map("TaggedAddresses").into_iter().map(|(_, at)| at.number::<i64>("Port"));
    if let Some(port) = tagged.chain([fields.number::<i64>("Port")]).find(|port| u16::try_from(*port).is_err()) {
        return reject(format!("Invalid Port: {port} is not in the range 0 to 65535"));
    }
    let address = fields.text("Address");
    if address.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        return reject("Invalid service address");
    }
    if mesh_definition::has_sidecar(fields) {
        return Err(Error::NotImplemented("sidecar services (Connect.SidecarService)"));
    }
    // Consul: invalid weights are replaced by the defaults here.
    let weights =
        fields.object("Weights").and_then(|of| validate_weights(of.number("Passing"), of.number("Warning")).ok());
    let address_of = |(tag, at): (String, Fields)| (tag, (at.text("Address"), at.number("Port")));
    let tags = fields.optional_text_list("Tags");
    let meta = fields.optional_text_map("Meta");
    let mut service = ServiceFields {
        has_empty_tags: tags.as_ref().is_some_and(Vec::is_empty),
        has_empty_meta: meta.as_ref().is_some_and(BTreeMap::is_empty),
        tags: tags.unwrap_or_default(),
        tagged_addresses: fields.object_map("TaggedAddresses").into_iter().map(address_of).collect(),
        meta: meta.unwrap_or_default(),
        port: fields.number("Port"),
        weights: weights.unwrap_or((1, 1)),
        options: ServiceOptions::from_consul(fields.as_map()),
        id,
        name,
        address,
        ..ServiceFields::default()
    };
    mesh_definition::apply(fields, "", &mut service);
    match mesh_definition::fault(&service) {
        Some(fault) => reject(fault),
        None => Ok(service),
    }
}

/// Validates the metadata of a service. Consul: a server panics when it restores a snapshot with invalid metadata.
pub(super) fn service_meta_error(node: &str, service: &ServiceFields) -> Option<String> {
    let reason = metadata_error(&service.meta)?;
    Some(format!("Invalid Service Meta for node {node} and serviceID {}: {reason}", service.id))
}

pub(super) fn check(fields: &Fields, node: &str) -> Result<CheckFields, Error> {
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
    let status = match &*fields.text("Status") {
        "passing" => CheckStatus::Passing,
        "warning" => CheckStatus::Warning,
        "critical" | "" => CheckStatus::Critical,
        other => {
            let reason = format!("invalid status {other:?} of check {id:?}: use passing, warning or critical");
            return Err(Error::DecodeBody(reason));
        }
    };
    let parsed = check_definition::normalize(fields.object("Definition").as_ref());
    let kind = fields.text("Type").replace('\0', "");
    Ok(CheckFields {
        notes: fields.text("Notes"),
        output: fields.text("Output"),
        service_id: fields.text("ServiceID"),
        kind: if kind.is_empty() { parsed.kind.to_owned() } else { kind },
        definition: parsed.json,
        id,
        name,
        status,
    })
}

pub(super) fn deregistration(fields: &Fields) -> Result<Deregistration, Error> {
    let (node, service_id, check_id) = (fields.text("Node"), fields.text("ServiceID"), fields.text("CheckID"));
    match (&*node, &*service_id, &*check_id) {
        ("", ..) => reject("Must provide node"),
        (_, "", "") => Ok(Deregistration::Node { node }),
        // Consul: a service ID takes precedence over a check ID.
        (_, "", _) => Ok(Deregistration::Check { node, check_id }),
        _ => Ok(Deregistration::Service { node, service_id }),
    }
}
