//! `/v1/agent/health/service/…`: health of the agent's services as an HTTP status code, for load balancers.

use agent_config::check_definition::{NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use agent_store::command::{CheckFields, CheckStatus, ServiceFields};
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};
use axum::response::Response;
use serde_json::{Value, json};
use shared_acl::{Access, Resource};

use super::services::agent_service;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

const REASON: HeaderName = HeaderName::from_static("x-consul-reason");

/// Health of a service, in ascending order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Passing,
    Warning,
    Critical,
    Maintenance,
    /// Consul: a check with another status than the usual three leaves the service without one.
    Unknown,
}

impl Health {
    fn of<'a>(checks: impl Iterator<Item = &'a CheckFields>) -> Self {
        let one = |check: &CheckFields| match check.status {
            _ if check.id == NODE_MAINTENANCE || check.id.starts_with(SERVICE_MAINTENANCE) => Self::Maintenance,
            _ if check.other_status.is_some() => Self::Unknown,
            CheckStatus::Passing => Self::Passing,
            CheckStatus::Warning => Self::Warning,
            CheckStatus::Critical => Self::Critical,
        };
        checks.map(one).max().unwrap_or(Self::Passing)
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::Maintenance => "maintenance",
            Self::Unknown => "",
        }
    }

    fn code(self) -> StatusCode {
        match self {
            Self::Passing => StatusCode::OK,
            Self::Warning => StatusCode::TOO_MANY_REQUESTS,
            Self::Critical | Self::Maintenance | Self::Unknown => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// The health of a service, and the response row with its checks.
fn service_health(request: &ApiRequest, service: ServiceFields) -> Result<(Health, Value), Error> {
    let applies = |check: &&CheckFields| check.service_id.is_empty() || check.service_id == service.id;
    let local = &request.context.local;
    let checks = local.with_state(|state| Vec::from_iter(state.checks().values().filter(applies).cloned()));
    let health = Health::of(checks.iter());
    let rows: Vec<_> = checks.iter().map(|check| check_row(request, check, &service)).collect();
    let service = serde_json::to_value(agent_service(service, &request.context.node.datacenter))?;
    Ok((health, json!({"AggregatedStatus": health.as_str(), "Service": service, "Checks": rows})))
}

/// Converts a check to its JSON row. Consul: this endpoint omits the check's type and returns an empty definition.
fn check_row(request: &ApiRequest, check: &CheckFields, service: &ServiceFields) -> Value {
    let of_service = !check.service_id.is_empty();
    let tags = of_service.then_some(&service.tags).filter(|tags| !tags.is_empty());
    json!({
        "Node": request.context.node.name,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.status_text(),
        "Notes": check.notes,
        "Output": check.output,
        "ServiceID": check.service_id,
        "ServiceName": if of_service { service.name.as_str() } else { "" },
        "ServiceTags": tags,
        "Type": "",
        "ExposedPort": 0,
        "Definition": {
            "Interval": "0s",
            "Timeout": "0s",
            "DeregisterCriticalServiceAfter": "0s",
            "HTTP": "",
            "Header": null,
            "Method": "",
            "Body": "",
            "TLSServerName": "",
            "TLSSkipVerify": false,
            "TCP": "",
            "TCPUseTLS": false,
            "UDP": "",
            "GRPC": "",
            "OSService": "",
            "GRPCUseTLS": false,
        },
        "CreateIndex": 0,
        "ModifyIndex": 0,
    })
}

fn wants_text(request: &ApiRequest) -> bool {
    let accept = request.headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    accept.starts_with("text/plain") || request.params.non_empty("format").is_some_and(|format| format == "text")
}

fn text_response(code: StatusCode, text: &str) -> Response {
    let mut response = Response::new(Body::from(text.to_owned()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    with_status(response, code, text)
}

/// Sets the status code, and repeats the reason as a header.
fn with_status(mut response: Response, code: StatusCode, reason: &str) -> Response {
    *response.status_mut() = code;
    // A service name may have characters that are invalid in headers.
    if let Ok(reason) = HeaderValue::from_str(reason) {
        response.headers_mut().insert(REASON, reason);
    }
    response
}

pub(crate) async fn by_id(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let id = request.tail.clone();
    if id.is_empty() {
        return Err(Error::MissingId("Missing serviceID").into());
    }
    request.authorizer().await?;
    let Some(service) = request.context.local.service(&id) else {
        let reason = format!("ServiceId {id} not found");
        if wants_text(&request) {
            return Ok(text_response(StatusCode::NOT_FOUND, &reason));
        }
        let unknown = json!({"AggregatedStatus": "critical", "Service": null, "Checks": null});
        return Ok(with_status(response::json(&request, &unknown)?, StatusCode::NOT_FOUND, &reason));
    };
    request.require(Resource::Service, &service.name, Access::Read).await?;
    let (health, row) = service_health(&request, service)?;
    if wants_text(&request) {
        return Ok(text_response(health.code(), health.as_str()));
    }
    Ok(with_status(response::json(&request, &row)?, health.code(), health.as_str()))
}

pub(crate) async fn by_name(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let name = request.tail.clone();
    if name.is_empty() {
        return Err(Error::MissingId("Missing service Name").into());
    }
    request.require(Resource::Service, &name, Access::Read).await?;
    let is_named = |service: &&ServiceFields| service.name == name;
    let local = &request.context.local;
    let named = local.with_state(|state| Vec::from_iter(state.services().values().filter(is_named).cloned()));
    let all = named.into_iter().map(|service| service_health(&request, service)).collect::<Result<Vec<_>, _>>()?;
    let worst = all.iter().map(|(health, _)| *health).max();
    let code = worst.map_or(StatusCode::NOT_FOUND, Health::code);
    let reason = worst.map_or_else(|| format!("ServiceName {name} Not Found"), |health| health.as_str().to_owned());
    if wants_text(&request) {
        return Ok(text_response(code, &reason));
    }
    let rows: Vec<_> = all.into_iter().map(|(_, row)| row).collect();
    Ok(with_status(response::json(&request, &rows)?, code, &reason))
}
