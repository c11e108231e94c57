//! `/v1/health/…`: checks of nodes and services, and service instances with their health.

use std::sync::Arc;

use agent_backend::Call;
use agent_backend::calls::catalog::has_tags;
use agent_backend::calls::health::{ChecksInState, ConnectHealth, NodeChecks, ServiceChecks, ServiceHealth};
use agent_cache::Encoded;
use agent_filter::{CHECK, INSTANCE};
use agent_store::command::CheckStatus;
use agent_store::query::{Check, InstanceHealth};
use axum::response::Response;

use super::read::{CatalogRead, RowRenderer};
use crate::endpoints::convert;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ReadParams};

async fn checks_of(
    request: &ApiRequest,
    call: impl Call<Reply = Vec<Arc<Check>>>,
    params: ReadParams,
) -> Result<Response, ErrorResponse> {
    request.read_rows(params, CatalogRead { view: "checks", call, schema: Some(&CHECK), render: &render_checks }).await
}

fn render_checks(mut checks: Vec<Arc<Check>>, renderer: &RowRenderer) -> Result<Encoded, Error> {
    renderer.sort(&mut checks, |check| &check.node);
    renderer.shared_rows(checks, |check| convert::check(check))
}

pub(crate) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    checks_of(&request, NodeChecks { node: request.require_tail("node name")? }, params).await
}

pub(crate) async fn checks(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let call = ServiceChecks { service: request.require_tail("service name")?, node_meta: request.node_meta() };
    checks_of(&request, call, params).await
}

pub(crate) async fn state(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let name = request.require_tail("check state")?;
    let state = CheckStatus::parse_any_case(&name);
    let call = ChecksInState { state, node_meta: request.node_meta(), filter: request.filter_hint() };
    if call.state.is_some() || name == "any" {
        return checks_of(&request, call, params).await;
    }
    // Any text can be a status, so its checks are picked from all.
    let render = |mut checks: Vec<Arc<Check>>, renderer: &RowRenderer| {
        checks.retain(|check| agent_store::is_same_name(check.fields.status_text(), &name));
        render_checks(checks, renderer)
    };
    let view = format!("checks {name:?}");
    request.read_rows(params, CatalogRead { view: &view, call, schema: Some(&CHECK), render: &render }).await
}

pub(crate) async fn service(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let tags = request.tags();
    let passing_only = passing_only(&request);
    let call = ServiceHealth {
        node_meta: request.node_meta(),
        tag: tags.first().cloned(),
        ..ServiceHealth::of(request.require_tail("service name")?)
    };
    let is_passing_only = matches!(passing_only, Ok(true));
    let render = |answer, renderer: &RowRenderer| render_instances(answer, &tags, is_passing_only, renderer);
    let read = CatalogRead { view: "health", call, schema: Some(&INSTANCE), render: &render };
    let response = request.read_cacheable_rows(params, read).await?;
    // An invalid `?passing` is reported only after the read, as in Consul 1.8.7. Consul 1.21 reports it before the
    // read.
    passing_only?;
    Ok(response)
}

fn render_instances(
    mut instances: Vec<InstanceHealth>,
    tags: &[String],
    passing_only: bool,
    renderer: &RowRenderer,
) -> Result<Encoded, Error> {
    renderer.sort(&mut instances, |instance| &instance.node.fields.name);
    instances
        .retain(|instance| has_tags(tags, &instance.service.fields.tags) && (!passing_only || instance.is_passing()));
    renderer.shared_rows(instances, convert::entry)
}

pub(crate) async fn connect(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let tags = request.tags();
    let call = ConnectHealth { service: request.require_tail("service name")?, node_meta: request.node_meta() };
    let passing_only = passing_only(&request)?;
    let render = |answer, renderer: &RowRenderer| render_instances(answer, &tags, passing_only, renderer);
    request
        .read_cacheable_rows(params, CatalogRead { view: "mesh", call, schema: Some(&INSTANCE), render: &render })
        .await
}

/// Parses `?passing`, which is true without a value.
fn passing_only(request: &ApiRequest) -> Result<bool, Error> {
    match request.params.get("passing") {
        None => Ok(false),
        Some("") => Ok(true),
        Some(text) => shared_go::strconv::to_bool(text).ok_or(Error::InvalidPassing),
    }
}
