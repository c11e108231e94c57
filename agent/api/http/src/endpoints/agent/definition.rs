//! Parses service and check definitions from request bodies. Validates in Consul's order, so that of
//! several errors the same one is reported. Called by `register`.

use std::collections::BTreeMap;

use agent_config::check_definition::{Check, assign_to_service};
use agent_config::metadata_error;
use agent_config::service_ai::options_of_request;
use agent_config::service_definition::{ServiceDefinition, validate_ports, validate_weights, with_ip_family_tags};
use agent_definitions::mesh;
use agent_store::command::{CheckStatus, ServiceFields, WidePorts};
use shared_go::unmarshal::Fields;

use crate::handler::error::Error;

fn invalid(text: impl Into<String>) -> Error {
    Error::InvalidDefinition(text.into())
}

/// The name of a service, and the validation that Consul does before it looks at the token.
pub(super) fn service_name(fields: &Fields) -> Result<String, Error> {
    let name = fields.text("Name");
    if name.is_empty() {
        return Err(invalid("Missing service name"));
    }
    if matches!(fields.str("Address"), "0.0.0.0" | "::" | "[::]") {
        return Err(invalid("Invalid service address"));
    }
    Ok(name)
}

pub(super) fn service(fields: &Fields) -> Result<ServiceDefinition, Error> {
    let name = service_name(fields)?;
    let address = fields.text("Address");
    if mesh::has_sidecar(fields) {
        return Err(Error::Sidecar { service: name });
    }
    let weights = match fields.object("Weights") {
        None => (1, 1),
        Some(weights) => validate_weights(weights.number("Passing"), weights.number("Warning"))
            .map_err(|error| invalid(format!("Invalid Weights: {error}")))?,
    };
    let tags = fields.optional_text_list("Tags");
    let meta = fields.optional_text_map("Meta");
    if let Some(error) = meta.as_ref().and_then(metadata_error) {
        return Err(invalid(format!("Invalid Service Meta: {error}")));
    }
    let mut wide_ports = WidePorts::default();
    let port = wide_ports.narrow(fields.number("Port"));
    let mut tagged = BTreeMap::new();
    for (tag, one) in fields.object_map("TaggedAddresses") {
        tagged.insert(tag, (one.text("Address"), wide_ports.narrow(one.number("Port"))));
    }
    let mut service = ServiceFields {
        has_empty_tags: tags.as_ref().is_some_and(Vec::is_empty),
        has_empty_meta: meta.as_ref().is_some_and(BTreeMap::is_empty),
        id: Some(fields.text("ID")).filter(|id| !id.is_empty()).unwrap_or_else(|| name.clone()),
        name,
        tags: tags.unwrap_or_default(),
        tagged_addresses: with_ip_family_tags(tagged, &address, port),
        address,
        meta: meta.unwrap_or_default(),
        port,
        wide_ports,
        weights,
        options: options_of_request(fields),
        ..ServiceFields::default()
    };
    service.drop_repeated_port();
    validate_ports(&service).map_err(|error| invalid(error.to_string()))?;
    mesh::apply(fields, "service", &mut service);
    if let Some(fault) = mesh::fault(&service) {
        return Err(invalid(format!("Validation failed: {fault}")));
    }
    let checks = service_checks(fields)?;
    service.check_copies(checks.len()).map_err(|error| invalid(error.to_string()))?;
    let checks = assign_to_service(&service, checks);
    Ok(ServiceDefinition { fields: service, checks, ..ServiceDefinition::default() })
}

/// The checks of a service: `Check`, unless it is empty, then `Checks`.
fn service_checks(fields: &Fields) -> Result<Vec<Check>, Error> {
    let single = fields.object("Check").map(|fields| (to_check(&fields), fields)).filter(|(check, fields)| {
        // A `Check` block with only a status or a negative number does not count as empty, so that validation sees it.
        !check.is_empty() || !fields.text("Status").is_empty() || fields.has_negative()
    });
    let others = fields.objects("Checks").into_iter().map(|fields| (to_check(&fields), fields));
    let all: Vec<_> = single.into_iter().chain(others).collect();
    for (check, _) in &all {
        if let Some(error) = check.fault() {
            return Err(invalid(format!("Invalid check: {error}")));
        }
    }
    for (_, fields) in &all {
        if parse_status(&fields.text("Status")).is_none() {
            return Err(invalid("Status for checks must 'passing', 'warning', 'critical'"));
        }
    }
    Ok(all.into_iter().map(|(check, _)| Check { service_id: String::new(), ..check }).collect())
}

/// The name of a standalone check, and the validation that Consul does before it looks at the token.
pub(super) fn check_name(fields: &Fields) -> Result<String, Error> {
    let name = fields.text("Name");
    if name.is_empty() {
        return Err(invalid("Missing check name"));
    }
    if parse_status(fields.str("Status")).is_none() {
        return Err(invalid("Bad check status"));
    }
    Ok(name)
}

pub(super) fn standalone_check(fields: &Fields) -> Result<Check, Error> {
    let mut check = Check { name: check_name(fields)?, ..to_check(fields) };
    if let Some(error) = check.fault() {
        return Err(invalid(format!("Invalid check: {error}")));
    }
    if check.id.is_empty() {
        check.id.clone_from(&check.name);
    }
    Ok(check)
}

/// Parses a check status. Returns `Some(None)` for an empty text, and `None` for an invalid status.
pub(super) fn parse_status(text: &str) -> Option<Option<CheckStatus>> {
    if text.is_empty() { Some(None) } else { CheckStatus::parse(text).map(Some) }
}

fn to_check(fields: &Fields) -> Check {
    let id = fields.text("ID");
    Check {
        id: if id.is_empty() { fields.text("CheckID") } else { id },
        name: fields.text("Name"),
        notes: fields.text("Notes"),
        service_id: fields.text("ServiceID"),
        status: parse_status(&fields.text("Status")).flatten(),
        h2ping_is_plain: !fields.str("H2PING").is_empty() && fields.get("H2PingUseTLS").is_some_and(|it| *it == false),
        ..Check::from_request(fields)
    }
}
