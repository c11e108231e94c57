//! `/v1/operator/autopilot/…`: autopilot's configuration, and the health of the servers.

use std::fmt;
use std::time::Duration;

use agent_backend::ReadOptions;
use agent_backend::calls::catalog::CatalogNode;
use agent_backend::calls::operator::AutopilotGet;
use agent_store::command::{AutopilotCommand, AutopilotFields};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use serde_json::{Map, Value, json};
use shared_api::operator::{AutopilotConfiguration, OperatorHealth, ServerHealth};
use shared_api::server_health::raft_status;
use shared_go::unmarshal::{Decoding, Fields, GoType, INDEX, Struct, TEXT, field};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ConsistencyMode};
use crate::handler::response;

static CONFIGURATION: Struct = Struct {
    name: "AutopilotConfiguration",
    go_type: "api.AutopilotConfiguration",
    decoding: Decoding::Inline,
    fields: &[
        field("CleanupDeadServers", GoType::Bool),
        field("LastContactThreshold", GoType::StrictDuration),
        field("MaxTrailingLogs", INDEX),
        field("MinQuorum", GoType::Integer("uint", 0, u64::MAX as i128)),
        field("ServerStabilizationTime", GoType::StrictDuration),
        field("RedundancyZoneTag", TEXT),
        field("DisableUpgradeMigration", GoType::Bool),
        field("UpgradeVersionTag", TEXT),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

pub(crate) async fn configuration(request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.method {
        Method::PUT => set(request).await,
        _ => get(&request).await,
    }
}

async fn get(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let entry = request.read(AutopilotGet, params).await?.answer.ok_or(Error::AutopilotNotInitialized)?;
    response::json(request, &AutopilotConfiguration::from(&*entry))
}

async fn set(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let invalid = |what: &str, reason: &dyn fmt::Display| Error::BadRequest(format!("Error parsing {what}: {reason}"));
    let body = request.take_fields(&CONFIGURATION).await;
    let fields = body.and_then(|body| to_fields(&body)).map_err(|error| match error {
        Error::DecodeBody(reason) => invalid("autopilot config", &reason),
        other => other,
    })?;
    let cas = request.number("cas").map_err(|reason| invalid("cas value", &reason))?;
    let command = match cas {
        Some(index) => AutopilotCommand::Cas { fields, index },
        None => AutopilotCommand::Set { fields },
    };
    response::json(&request, &request.backend.apply(command).await?.unwrap_or(true))
}

async fn read_health(request: &ApiRequest) -> Result<OperatorHealth, Error> {
    request.check_consistency()?;
    let is_stale = request.consistency()? == ConsistencyMode::Stale;
    Ok(request.backend.read_health(is_stale, &request.context.lan).await?)
}

/// Reports the health of the servers. As in Consul, the status is 429 if a server is unhealthy, and the body has the
/// same form.
pub(crate) async fn health(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let health = read_health(&request).await?;
    if health.healthy {
        return response::json(&request, &health);
    }
    Ok(response::text(StatusCode::TOO_MANY_REQUESTS, request.layout().encode(&health)?))
}

/// Reports autopilot's state in the format that Consul 1.9 introduced. Unlike `health`, it has status 200 even if a
/// server is unhealthy.
pub(crate) async fn state(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let OperatorHealth { healthy, failure_tolerance, servers } = read_health(&request).await?;
    let mut by_id = Map::new();
    for it in &servers {
        let meta = node_meta(&request, it).await;
        let status = raft_status(it.leader, it.voter);
        let fields = json!({
            "ID": it.id, "Name": it.name, "Address": it.address, "NodeStatus": it.serf_status, "Version": it.version,
            "LastContact": it.last_contact, "LastTerm": it.last_term, "LastIndex": it.last_index, "Healthy": it.healthy,
            "StableSince": it.stable_since, "Status": status, "NodeType": "voter",
            "ReadReplica": false, "Meta": meta,
        });
        by_id.insert(it.id.clone(), fields);
    }
    let state = json!({
        "Healthy": healthy,
        "FailureTolerance": failure_tolerance,
        "OptimisticFailureTolerance": 0,
        "Servers": by_id,
        "Leader": servers.iter().find(|it| it.leader).map_or("", |it| &it.id),
        "Voters": servers.iter().filter(|it| it.voter).map(|it| &it.id).collect::<Vec<_>>(),
    });
    response::json(&request, &state)
}

/// Returns the metadata of a server's node, or null if the catalog lacks the node or the token may not read it.
async fn node_meta(request: &ApiRequest, server: &ServerHealth) -> Value {
    let reply =
        request.backend.without_retries().call(CatalogNode { node: server.name.clone() }, ReadOptions::STALE).await;
    reply.ok().and_then(|reply| reply.answer).map_or(Value::Null, |found| json!(found.node.fields.meta))
}

/// Converts the body to a complete configuration: missing fields get Consul's defaults, not the stored values.
fn to_fields(body: &Fields) -> Result<AutopilotFields, Error> {
    let is_negative = |name: &&&str| body.get(name).and_then(Value::as_i64).is_some_and(|nanos| nanos < 0);
    if let Some(name) = ["LastContactThreshold", "ServerStabilizationTime"].iter().find(is_negative) {
        return Err(Error::DecodeBody(format!("{name} is below zero or beyond 292 years")));
    }
    let duration_or = |name, default| body.get(name).map_or(default, |_| body.duration(name));
    Ok(AutopilotFields {
        cleanup_dead_servers: body.get("CleanupDeadServers").and_then(Value::as_bool).unwrap_or(true),
        last_contact_threshold: duration_or("LastContactThreshold", Duration::from_millis(200)),
        max_trailing_logs: body.get("MaxTrailingLogs").and_then(Value::as_u64).unwrap_or(250),
        min_quorum: body.number("MinQuorum"),
        server_stabilization_time: duration_or("ServerStabilizationTime", Duration::from_secs(10)),
        redundancy_zone_tag: body.text("RedundancyZoneTag"),
        disable_upgrade_migration: body.bool("DisableUpgradeMigration"),
        upgrade_version_tag: body.text("UpgradeVersionTag"),
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    fn parse(body: &[u8]) -> Result<AutopilotFields, String> {
        let fields = shared_go::unmarshal::parse(body, &CONFIGURATION).map_err(|error| error.to_string())?;
        to_fields(&fields).map_err(|error| error.to_string().replace("Request decode failed: ", ""))
    }

    #[track_caller]
    fn check_error(body: &str, reason: &str) {
        assert_eq!(parse(body.as_bytes()), Err(reason.to_owned()), "{body}");
    }

    #[test]
    fn configuration_is_parsed_as_by_go() {
        let full = r#"{"cleanupdeadservers": true, "LastContactThreshold": "1m10.5s", "MaxTrailingLogs": 7,
            "MinQuorum": 3, "ServerStabilizationTime": 1500, "RedundancyZoneTag": null, "UpgradeVersionTag": "v",
            "ModifyIndex": 9} and more"#;
        let expected = AutopilotFields {
            cleanup_dead_servers: true,
            last_contact_threshold: Duration::from_millis(70_500),
            max_trailing_logs: 7,
            min_quorum: 3,
            server_stabilization_time: Duration::from_nanos(1500),
            upgrade_version_tag: "v".to_owned(),
            ..AutopilotFields::default()
        };
        assert_eq!(parse(full.as_bytes()), Ok(expected));
        let defaults = AutopilotFields {
            cleanup_dead_servers: true,
            last_contact_threshold: Duration::from_millis(200),
            max_trailing_logs: 250,
            server_stabilization_time: Duration::from_secs(10),
            ..AutopilotFields::default()
        };
        for nothing in ["{}", "null"] {
            assert_eq!(parse(nothing.as_bytes()), Ok(defaults.clone()));
        }
        let zeros = r#"{"CleanupDeadServers": false, "LastContactThreshold": "0s", "MaxTrailingLogs": 0,
            "ServerStabilizationTime": 0}"#;
        assert_eq!(parse(zeros.as_bytes()), Ok(AutopilotFields::default()));
    }

    #[test]
    fn errors_have_gos_text() {
        let field = |given: &str, name: &str, kind: &str| {
            format!("json: cannot unmarshal {given} into Go struct field AutopilotConfiguration.{name} of type {kind}")
        };
        check_error("", "EOF");
        check_error("{\"MinQuorum\": 1", "unexpected EOF");
        check_error("x", "invalid character 'x' looking for beginning of value");
        check_error("[]", "json: cannot unmarshal array into Go value of type api.AutopilotConfiguration");
        check_error(r#"{"Nonsense": 1}"#, "json: unknown field \"Nonsense\"");
        check_error(r#"{"CleanupDeadServers": "x"}"#, &field("string", "CleanupDeadServers", "bool"));
        check_error(r#"{"MaxTrailingLogs": -1}"#, &field("number -1", "MaxTrailingLogs", "uint64"));
        check_error(r#"{"MinQuorum": 1.5}"#, &field("number 1.5", "MinQuorum", "uint"));
        check_error(r#"{"RedundancyZoneTag": 1}"#, &field("number", "RedundancyZoneTag", "string"));
        check_error(r#"{"LastContactThreshold": "x"}"#, "time: invalid duration \"x\"");
        check_error(r#"{"LastContactThreshold": true}"#, "strconv.ParseFloat: parsing \"true\": invalid syntax");
        check_error(r#"{"Bogus": 1, "LastContactThreshold": "x"}"#, "time: invalid duration \"x\"");
        let negative = "ServerStabilizationTime is below zero or beyond 292 years";
        check_error(r#"{"ServerStabilizationTime": -5}"#, negative);
        check_error(r#"{"ServerStabilizationTime": 1e30}"#, negative);
    }
}
