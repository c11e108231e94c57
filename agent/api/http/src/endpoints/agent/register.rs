//! `/v1/agent/service/…`, `/v1/agent/check/…` and `/v1/agent/maintenance`: registers and deregisters services and
//! checks of this agent, updates TTL checks and switches maintenance mode. `definition` parses the bodies.

use agent_config::check_definition::Check;
use agent_definitions::service_schema::{AGENT_CHECK, AGENT_SERVICE};
use agent_local::Change;
use agent_store::command::{CheckStatus, Registration, ServiceFields};
use axum::response::Response;
use shared_acl::{Access, Resource};
use shared_go::unmarshal::{Decoding, Struct, TEXT, field};

use super::definition;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

static CHECK_UPDATE: Struct = Struct {
    name: "checkUpdate",
    go_type: "agent.checkUpdate",
    decoding: Decoding::Inline,
    fields: &[field("Status", TEXT), field("Output", TEXT)],
};

pub(crate) async fn register_service(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = request.take_fields(&AGENT_SERVICE).await?;
    definition::service_name(&fields)?;
    // Consul: an unknown token is refused before the rest is validated.
    request.authorizer().await?;
    let service = definition::service(&fields)?;
    note_registration(&request, Some(&service.fields), &service.checks);
    request.check_new_service(&service).await?;
    let service = Box::new(service.with_token(&request.own_token()));
    let replace_existing_checks =
        request.params.get("replace-existing-checks").is_some_and(|value| matches!(value, "" | "true"));
    request.context.local.change(Change::RegisterService { service, replace_existing_checks }).await?;
    synced(&request).await
}

pub(crate) async fn deregister_service(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let id = request.tail.clone();
    request.check_service(&id).await?;
    if id.is_empty() {
        return Err(Error::MissingId("ServiceID missing").into());
    }
    let change = Change::DeregisterService { id: id.clone(), token: request.own_token() };
    if !request.context.local.change(change).await? {
        return Err(Error::UnknownServiceId(id).into());
    }
    synced(&request).await
}

fn parse_enable(request: &ApiRequest) -> Result<bool, Error> {
    let Some(text) = request.params.get("enable") else {
        return Err(Error::InvalidDefinition("Missing value for enable".to_owned()));
    };
    shared_go::strconv::to_bool(text)
        .ok_or_else(|| Error::InvalidDefinition(format!("Invalid value for enable: {text:?}")))
}

pub(crate) async fn service_maintenance(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let id = request.tail.clone();
    if id.is_empty() {
        return Err(Error::InvalidDefinition("Missing service ID".to_owned()).into());
    }
    let reason = maintenance_reason(&request)?;
    request.check_service(&id).await?;
    set_maintenance(&request, Some(id), reason).await
}

pub(crate) async fn node_maintenance(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let reason = maintenance_reason(&request)?;
    request.require(Resource::Node, &request.context.node.name, Access::Write).await?;
    set_maintenance(&request, None, reason).await
}

/// Returns `?reason` if the request enables maintenance mode, and `None` if it disables the mode.
fn maintenance_reason(request: &ApiRequest) -> Result<Option<String>, Error> {
    Ok(parse_enable(request)?.then(|| request.params.get("reason").unwrap_or_default().to_owned()))
}

async fn set_maintenance(
    request: &ApiRequest,
    service: Option<String>,
    reason: Option<String>,
) -> Result<Response, ErrorResponse> {
    let token = request.own_token();
    request.context.local.set_maintenance(service.as_deref(), reason.as_deref(), &token).await?;
    synced(request).await
}

pub(crate) async fn register_check(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = request.take_fields(&AGENT_CHECK).await?;
    definition::check_name(&fields)?;
    // Consul refuses an unknown token before it validates the rest of the check.
    request.authorizer().await?;
    let mut check = definition::standalone_check(&fields)?;
    note_registration(&request, None, std::slice::from_ref(&check));
    request.check_new_check(&check.id, &check.service_id).await?;
    check.token = request.own_token();
    request.context.local.change(Change::RegisterCheck(Box::new(check))).await?;
    synced(&request).await
}

pub(crate) async fn deregister_check(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let id = request.tail.clone();
    request.check_check(&id).await?;
    if id.is_empty() {
        return Err(Error::MissingId("CheckID missing").into());
    }
    let change = Change::DeregisterCheck { id: id.clone(), token: request.own_token() };
    if !request.context.local.change(change).await? {
        return Err(Error::UnknownCheckId(id).into());
    }
    synced(&request).await
}

pub(crate) async fn pass(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let note = request.params.get("note").unwrap_or_default().to_owned();
    update_ttl(&request, CheckStatus::Passing, note).await
}

pub(crate) async fn warn(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let note = request.params.get("note").unwrap_or_default().to_owned();
    update_ttl(&request, CheckStatus::Warning, note).await
}

pub(crate) async fn fail(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let note = request.params.get("note").unwrap_or_default().to_owned();
    update_ttl(&request, CheckStatus::Critical, note).await
}

pub(crate) async fn update(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = request.take_fields(&CHECK_UPDATE).await?;
    let text = fields.text("Status");
    let status = definition::parse_status(&text).flatten();
    let status = status.ok_or_else(|| Error::InvalidDefinition(format!("Invalid check status: '{text}'")))?;
    update_ttl(&request, status, fields.text("Output")).await
}

async fn update_ttl(request: &ApiRequest, status: CheckStatus, output: String) -> Result<Response, ErrorResponse> {
    let id = request.tail.clone();
    request.check_check(&id).await?;
    let renewed = request.context.local.run_blocking(move |local| local.renew(&id, status, output)).await;
    renewed.ok_or(Error::ShuttingDown)?.map_err(|error| match request.check_with_id(&request.tail) {
        None if !request.tail.is_empty() => Error::UnknownTtlCheck { id: request.tail.clone() },
        _ => error.into(),
    })?;
    synced(request).await
}

/// Tells the audit log which service and checks a request registers. It would not learn them otherwise: they are named
/// in the body, and anti-entropy makes the write.
fn note_registration(request: &ApiRequest, service: Option<&ServiceFields>, checks: &[Check]) {
    agent_backend::note_change(|| {
        let checks = checks.iter().map(Check::fields).collect();
        Registration { node: request.context.local.node(), skip_node_update: true, service: service.cloned(), checks }
            .into()
    });
}

/// Answers once the catalog has the change, so that the client's next read finds it.
async fn synced(request: &ApiRequest) -> Result<Response, ErrorResponse> {
    request.stop.run_until_cancelled(request.context.local.sync_changes()).await;
    Ok(response::empty())
}
