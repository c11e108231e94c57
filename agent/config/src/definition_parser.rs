//! Turns the service and check definitions that `definition_schema` has read into the agent's types. Pure.
//!
//! `builder` and `load` call [`parse`]. Errors have Consul's texts.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_store::command::{CheckStatus, Secret, ServiceFields};
use serde_json::{Value, json};

use super::definition_schema::{CHECK, CHECKS, SERVICE, SERVICES};
use super::key::{Key, Support, is_off};
use super::table::NO_MESH;
use super::validate::metadata_error;
use super::values::Values;
use super::{Checks, Notice};
use crate::check_definition::{Check, assign_to_service};
use crate::service_definition::{ServiceDefinition, validate_weights, with_ip_family_tags};

/// Consul's text.
const NO_LOCAL_SCRIPTS: &str = "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or \
                                'enable_local_script_checks' to true";

/// Parses all services and node checks. Errors are added to `values`.
pub(super) fn parse(values: &mut Values<'_>, settings: &Checks) -> (Vec<ServiceDefinition>, Vec<Check>) {
    let scripts = settings.enable_script || settings.enable_local_script;
    let services = parse_list(values, SERVICES, |value| service(value, scripts));
    let checks = parse_list(values, CHECKS, |value| node_check(value, scripts));
    let notices: Vec<_> = list(values, SERVICES).iter().filter_map(mesh_notice).collect();
    values.notices.extend(notices);
    (services, checks)
}

/// Warns that a service is registered without its service mesh settings.
fn mesh_notice(service: &Value) -> Option<Notice> {
    let is_set =
        |key: &&str| !matches!(&service[*key], Value::Null) && service[*key] != json!({}) && service[*key] != "";
    let keys: Vec<_> = ["kind", "proxy", "connect"].into_iter().filter(is_set).collect();
    let (name, have) = (text(service, "name"), if keys.len() == 1 { "has" } else { "have" });
    let text = format!("service {name}: {} {have} no effect: {NO_MESH}", keys.join(", "));
    (!keys.is_empty()).then_some(Notice { is_warning: true, text })
}

/// Refuses a definition that uses a feature which is not implemented.
fn refuse_unsupported(value: &Value, table: &[Key], definition: &str) -> Result<(), String> {
    let is_refused = |key: &&Key| matches!(key.support, Support::Refused(_)) && !is_off(&value[key.path]);
    match table.iter().find(is_refused) {
        Some(key) => Err(format!("{definition}: {} is not supported yet", key.path)),
        None => Ok(()),
    }
}

fn list<'a>(values: &Values<'a>, key: &str) -> &'a [Value] {
    values.settings.get(key).and_then(|setting| setting.value.as_array()).map_or(&[], Vec::as_slice)
}

fn parse_list<T>(values: &mut Values<'_>, key: &str, parse: impl Fn(&Value) -> Result<T, String>) -> Vec<T> {
    let mut parsed = Vec::new();
    for value in list(values, key) {
        match parse(value) {
            Ok(definition) => parsed.push(definition),
            Err(text) => values.refuse_listed(key, text),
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

fn duration(value: &Value, key: &str) -> Result<Duration, String> {
    match value[key].as_str() {
        None => Ok(Duration::ZERO),
        Some(text) => shared_go::duration::parse_signed(text)
            .map_err(|error| format!("check[].{key}: invalid duration: {text:?}: {error}")),
    }
}

fn service(value: &Value, scripts: bool) -> Result<ServiceDefinition, String> {
    let name = text(value, "name");
    if name.is_empty() {
        return Err(format!("Failed to register service {name:?}: Service name missing"));
    }
    refuse_unsupported(value, SERVICE, &format!("service {name}"))?;
    let port = port(&value["port"]).ok_or_else(|| format!("service {name}: invalid port: {}", value["port"]))?;
    let meta: BTreeMap<_, _> = (value["meta"].as_object().into_iter().flatten())
        .map(|(key, value)| (key.clone(), value.as_str().unwrap_or_default().to_owned()))
        .collect();
    if let Some(error) = metadata_error(&meta) {
        return Err(format!("invalid meta for service {name}: {error}"));
    }
    let weight = |key: &str| value["weights"][key].as_i64().unwrap_or(1);
    let weights = validate_weights(weight("passing"), weight("warning"))
        .map_err(|error| format!("Invalid weight definition for service {name}: {error}"))?;
    let address = text(value, "address");
    let mut tagged = BTreeMap::new();
    for (tag, entry) in value["tagged_addresses"].as_object().into_iter().flatten() {
        let port =
            self::port(&entry["port"]).ok_or_else(|| format!("service {name}: invalid port in tagged_addresses"))?;
        tagged.insert(tag.clone(), (text(entry, "address"), port));
    }
    let fields = ServiceFields {
        id: Some(text(value, "id")).filter(|id| !id.is_empty()).unwrap_or_else(|| name.clone()),
        tags: texts(&value["tags"]),
        tagged_addresses: with_ip_family_tags(tagged, &address, port),
        address,
        port,
        meta,
        weights,
        enable_tag_override: value["enable_tag_override"].as_bool().unwrap_or(false),
        has_empty_tags: value["tags"].as_array().is_some_and(Vec::is_empty),
        has_empty_meta: value["meta"].as_object().is_some_and(serde_json::Map::is_empty),
        name,
        ..ServiceFields::default()
    };
    let checks = service_checks(value, &fields, scripts)?;
    let token = Secret::from(text(value, "token"));
    Ok(ServiceDefinition { fields, checks, token: Secret::default() }.with_token(&token))
}

/// The checks of `checks`, then that of `check`. Consul numbers them in this order.
fn service_checks(value: &Value, fields: &ServiceFields, scripts: bool) -> Result<Vec<Check>, String> {
    let listed = value["checks"].as_array().into_iter().flatten();
    let mut checks = Vec::new();
    for definition in listed.chain(Some(&value["check"]).filter(|check| !check.is_null())) {
        let check = check(definition)?;
        if let Some(error) = check.fault() {
            return Err(format!("Failed to validate checks for service {:?}: {error}", fields.name));
        }
        if check.is_script() && !scripts {
            return Err(format!("Failed to register service {:?}: {NO_LOCAL_SCRIPTS}", fields.name));
        }
        checks.push(check);
    }
    Ok(assign_to_service(fields, checks))
}

fn node_check(value: &Value, scripts: bool) -> Result<Check, String> {
    let mut check = check(value)?;
    let error = |reason: &str| format!("Failed to register check '{}': {reason}", check.name);
    if check.id.is_empty() && check.name.is_empty() {
        return Err(error("CheckID missing"));
    }
    if let Some(reason) = check.fault() {
        return Err(error(&format!("Check is not valid: {reason}")));
    }
    if check.is_script() && !scripts {
        return Err(error(NO_LOCAL_SCRIPTS));
    }
    if check.id.is_empty() {
        check.id.clone_from(&check.name);
    }
    Ok(check)
}

fn check(value: &Value) -> Result<Check, String> {
    let name = text(value, "name");
    refuse_unsupported(value, CHECK, &format!("check '{name}'"))?;
    let status = match text(value, "status").as_str() {
        "passing" => Some(CheckStatus::Passing),
        "warning" => Some(CheckStatus::Warning),
        "critical" => Some(CheckStatus::Critical),
        "" => None,
        other => return Err(format!("check '{name}': status cannot be {other:?}")),
    };
    let number = |key: &str| value[key].as_i64().unwrap_or(0);
    let is = |key: &str| value[key].as_bool().unwrap_or(false);
    let header = value["header"].as_object().into_iter().flatten();
    Ok(Check {
        id: text(value, "id"),
        notes: text(value, "notes"),
        service_id: text(value, "service_id"),
        status,
        args: texts(&value["args"]),
        shell: text(value, "shell"),
        docker_container_id: text(value, "docker_container_id"),
        http: text(value, "http"),
        method: text(value, "method"),
        header: header.map(|(name, values)| (name.clone(), texts(values))).collect(),
        body: text(value, "body"),
        tls_skip_verify: is("tls_skip_verify"),
        tcp: text(value, "tcp"),
        udp: text(value, "udp"),
        grpc: text(value, "grpc"),
        grpc_use_tls: is("grpc_use_tls"),
        alias_node: text(value, "alias_node"),
        alias_service: text(value, "alias_service"),
        interval: duration(value, "interval")?,
        timeout: duration(value, "timeout")?,
        ttl: duration(value, "ttl")?,
        deregister_critical_service_after: duration(value, "deregister_critical_service_after")?,
        output_max_size: number("output_max_size"),
        success_before_passing: number("success_before_passing"),
        failures_before_critical: number("failures_before_critical"),
        token: Secret::from(text(value, "token")),
        name,
    })
}

fn port(value: &Value) -> Option<u16> {
    value.as_i64().map_or(Some(0), |port| u16::try_from(port).ok())
}
