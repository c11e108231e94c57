//! Turns the service and check definitions that `definition_schema` has read into the agent's types. Pure.
//!
//! `builder` and `load` call [`parse`]. Errors have Consul's texts.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_store::command::{CheckStatus, Secret, ServiceFields, WidePorts};
use serde_json::{Value, json};
use shared_go::duration::to_nanos;
use shared_go::unmarshal::{JsonError, is_zero};

use super::definition_schema::{CHECK, CHECKS, SERVICES};
use super::errors::Form;
use super::key::{Key, Kind, Support};
use super::table::NO_MESH;
use super::validate::{MetadataError, metadata_error};
use super::values::Values;
use super::{Checks, Notice, definition_repair, service_ai};
use crate::check_definition::{Check, CheckError, FIELDS, assign_to_service};
use crate::service_definition::{
    PortsError, ServiceDefinition, WeightError, validate_ports, validate_weights, with_ip_family_tags,
};

/// Consul's error text for a script check in a file while scripts are disabled.
const NO_LOCAL_SCRIPTS: &str = "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or \
                                'enable_local_script_checks' to true";

#[derive(Debug, thiserror::Error)]
enum DefinitionError {
    #[error("Failed to register service \"\": Service name missing")]
    NoServiceName,
    #[error("service {service}: {cause}")]
    Ports { service: String, cause: PortsError },
    #[error("invalid meta for service {service}: {cause}")]
    Metadata { service: String, cause: MetadataError },
    #[error("Invalid weight definition for service {service}: {cause}")]
    Weights { service: String, cause: WeightError },
    #[error("service {service}: {cause}")]
    Options { service: String, cause: serde_json::Error },
    #[error("service {service}: ai: {cause}")]
    Ai { service: String, cause: JsonError },
    #[error("Failed to validate checks for service {service:?}: {cause}")]
    ServiceCheck { service: String, cause: CheckError },
    #[error("Failed to register service {service:?}: {NO_LOCAL_SCRIPTS}")]
    ServiceScript { service: String },
    #[error("Failed to register check '': CheckID missing")]
    NoCheckId,
    #[error("check '{check}': {key} is not supported")]
    UnsupportedCheckKey { check: String, key: &'static str },
    #[error("check[].{key}: invalid duration: {text:?}: {cause}")]
    Duration { key: &'static str, text: String, cause: shared_go::duration::ParseError },
    #[error("Failed to register check '{check}': Check is not valid: {cause}")]
    NodeCheck { check: String, cause: CheckError },
    #[error("Failed to register check '{check}': {NO_LOCAL_SCRIPTS}")]
    NodeScript { check: String },
}

/// Parses all services and node checks. Errors are added to `values`.
pub(super) fn parse(values: &mut Values<'_>, settings: &Checks) -> (Vec<ServiceDefinition>, Vec<Check>) {
    let scripts = settings.enable_script || settings.enable_local_script;
    let services = parse_list(values, SERVICES, definition_repair::service, |value| service(value, scripts));
    let checks =
        parse_list(values, CHECKS, |value| definition_repair::check(value), |value| node_check(value, scripts));
    let notices: Vec<_> = list(values, SERVICES).iter().filter_map(mesh_notice).collect();
    values.notices.extend(notices);
    (services, checks)
}

/// Warns that a service is registered without its service mesh settings.
fn mesh_notice(service: &Value) -> Option<Notice> {
    let is_set =
        |key: &&str| !matches!(&service[*key], Value::Null) && service[*key] != json!({}) && service[*key] != "";
    let keys: Vec<_> = ["kind", "proxy", "connect"].into_iter().filter(is_set).collect();
    let name = text(service, "name");
    let have = if keys.len() == 1 { "has" } else { "have" };
    let text = format!("service {name}: {} {have} no effect: {NO_MESH}", keys.join(", "));
    (!keys.is_empty()).then_some(Notice { is_warning: true, text })
}

/// The first key of a definition that asks for a feature which is not implemented.
fn unsupported_key(value: &Value, table: &[Key]) -> Option<&'static str> {
    let is_refused = |key: &&Key| matches!(key.support, Support::Refused(_)) && !is_zero(&value[key.path]);
    table.iter().find(is_refused).map(|key| key.path)
}

fn list<'a>(values: &Values<'a>, key: &str) -> &'a [Value] {
    values.settings.get(key).and_then(|setting| setting.value.as_array()).map_or(&[], Vec::as_slice)
}

fn parse_list<T>(
    values: &mut Values<'_>,
    key: &str,
    repair: fn(&mut Value) -> Vec<String>,
    parse: impl Fn(&Value) -> Result<T, DefinitionError>,
) -> Vec<T> {
    let mut parsed = Vec::new();
    for (index, mut value) in list(values, key).iter().cloned().enumerate() {
        for warning in repair(&mut value) {
            values.warn_entry(key, index, &warning);
        }
        match parse(&value) {
            Ok(definition) => parsed.push(definition),
            Err(error) => values.refuse_entry(key, index, error.to_string(), Form::Listed),
        }
    }
    parsed
}

fn text(value: &Value, key: &str) -> String {
    value[key].as_str().unwrap_or_default().to_owned()
}

fn texts(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn duration(value: &Value, key: &'static str) -> Result<Duration, DefinitionError> {
    match value[key].as_str() {
        None => Ok(Duration::ZERO),
        Some(text) => shared_go::duration::parse_signed(text).map_err(|cause| DefinitionError::Duration {
            key,
            text: text.to_owned(),
            cause,
        }),
    }
}

fn service(value: &Value, scripts: bool) -> Result<ServiceDefinition, DefinitionError> {
    let name = text(value, "name");
    if name.is_empty() {
        return Err(DefinitionError::NoServiceName);
    }
    let mut wide_ports = WidePorts::default();
    let mut port_of = |value: &Value| wide_ports.narrow(value["port"].as_i64().unwrap_or_default());
    let port = port_of(value);
    let meta: BTreeMap<_, _> = (value["meta"].as_object().into_iter().flatten())
        .map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned()))
        .collect();
    if let Some(cause) = metadata_error(&meta) {
        return Err(DefinitionError::Metadata { service: name, cause });
    }
    let weight = |key: &str| value["weights"][key].as_i64().unwrap_or(1);
    let weights = validate_weights(weight("passing"), weight("warning"))
        .map_err(|cause| DefinitionError::Weights { service: name.clone(), cause })?;
    let address = text(value, "address");
    let mut tagged = BTreeMap::new();
    for (tag, entry) in value["tagged_addresses"].as_object().into_iter().flatten() {
        tagged.insert(tag.clone(), (text(entry, "address"), port_of(entry)));
    }
    let mut fields = ServiceFields {
        id: Some(text(value, "id")).filter(|id| !id.is_empty()).unwrap_or_else(|| name.clone()),
        tags: texts(&value["tags"]),
        tagged_addresses: with_ip_family_tags(tagged, &address, port),
        address,
        port,
        wide_ports,
        meta,
        weights,
        options: serde_json::from_value(value.clone())
            .map_err(|cause| DefinitionError::Options { service: name.clone(), cause })?,
        has_empty_tags: value["tags"].as_array().is_some_and(Vec::is_empty),
        has_empty_meta: value["meta"].as_object().is_some_and(serde_json::Map::is_empty),
        name,
        ..ServiceFields::default()
    };
    service_ai::read_block(&value["ai"], &mut fields.options)
        .map_err(|cause| DefinitionError::Ai { service: fields.name.clone(), cause })?;
    validate_ports(&fields).map_err(|cause| DefinitionError::Ports { service: fields.name.clone(), cause })?;
    let checks = service_checks(value, &fields, scripts)?;
    let token = Secret::from(text(value, "token"));
    Ok(ServiceDefinition { fields, checks, token: Secret::default() }.with_token(&token))
}

/// The checks of `checks`, then that of `check`. Consul numbers them in this order.
fn service_checks(value: &Value, fields: &ServiceFields, scripts: bool) -> Result<Vec<Check>, DefinitionError> {
    let listed = value["checks"].as_array().into_iter().flatten();
    let mut checks = Vec::new();
    for definition in listed.chain(Some(&value["check"]).filter(|check| !check.is_null())) {
        let check = check(definition)?;
        if let Some(cause) = check.fault() {
            return Err(DefinitionError::ServiceCheck { service: fields.name.clone(), cause });
        }
        if check.is_script() && !scripts {
            return Err(DefinitionError::ServiceScript { service: fields.name.clone() });
        }
        checks.push(check);
    }
    Ok(assign_to_service(fields, checks))
}

fn node_check(value: &Value, scripts: bool) -> Result<Check, DefinitionError> {
    let mut check = check(value)?;

    if check.id.is_empty() && check.name.is_empty() {
        return Err(DefinitionError::NoCheckId);
    }
    if let Some(cause) = check.fault() {
        return Err(DefinitionError::NodeCheck { check: check.name, cause });
    }
    if check.is_script() && !scripts {
        return Err(DefinitionError::NodeScript { check: check.name });
    }
    if check.id.is_empty() {
        check.id.clone_from(&check.name);
    }
    Ok(check)
}

fn check(value: &Value) -> Result<Check, DefinitionError> {
    let name = text(value, "name");
    if let Some(key) = unsupported_key(value, &CHECK) {
        return Err(DefinitionError::UnsupportedCheckKey { check: name, key });
    }
    let mut request = json!({});
    for field in FIELDS {
        let key = field.key.path;
        request[field.name] = match field.key.kind {
            Kind::Duration => to_nanos(duration(value, key)?).into(),
            _ => value[key].clone(),
        };
    }
    Ok(Check {
        id: text(value, "id"),
        name,
        notes: text(value, "notes"),
        service_id: text(value, "service_id"),
        status: CheckStatus::parse(&text(value, "status")),
        other_status: CheckStatus::of_catalog(&text(value, "status")).1,
        h2ping_is_plain: value["h2ping_use_tls"] == false,
        token: Secret::from(text(value, "token")),
        ..Check::from_request(&request.into())
    })
}
