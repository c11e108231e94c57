//! `/v1/health/…`: checks of nodes and services, and service instances with their health.

use agent_filter::{CHECK, INSTANCE};
use agent_store::command::CheckStatus;
use agent_store::query::{Answer, Query};
use axum::response::Response;
use bytes::Bytes;

use super::catalog::{has_tags, insert_cache_header};
use super::catalog_read::{CatalogRead, RowRenderer};
use super::convert;
use super::error::{Error, ErrorResponse};
use super::request::{ApiRequest, ReadParams, parse_bool};

async fn checks_of(
    request: &ApiRequest,
    query: Query,
    params: ReadParams,
    has_node_meta: bool,
) -> Result<Response, ErrorResponse> {
    let render = |answer, renderer: &RowRenderer| {
        let Answer::Checks(mut checks) = answer else { return None };
        renderer.sort(&mut checks, |check| &check.node);
        renderer.rows(checks.iter().map(|check| convert::check(check)))
    };
    let read = CatalogRead { view: "checks", query, schema: Some(&CHECK), has_node_meta, render: &render };
    request.read_rows(params, read).await
}

pub(super) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let query = Query::NodeChecks { node: request.require_tail("node name")? };
    checks_of(&request, query, params, false).await
}

pub(super) async fn checks(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let query = Query::ServiceChecks { service: request.require_tail("service name")? };
    checks_of(&request, query, params, true).await
}

pub(super) async fn state(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let name = request.require_tail("check state")?;
    let state = match name.as_str() {
        "any" => None,
        "passing" => Some(CheckStatus::Passing),
        "warning" => Some(CheckStatus::Warning),
        "critical" => Some(CheckStatus::Critical),
        // Consul: an unknown state matches no checks. The index is that of all checks.
        _ => {
            let query = Query::StateChecks { state: None };
            let render = |_, renderer: &RowRenderer| renderer.rows(std::iter::empty::<()>());
            let read =
                CatalogRead { view: "no checks", query, schema: Some(&CHECK), has_node_meta: false, render: &render };
            return request.read_rows(params, read).await;
        }
    };
    checks_of(&request, Query::StateChecks { state }, params, true).await
}

pub(super) async fn service(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let tags = request.tags();
    let passing_only = passing_only(&request);
    let query = Query::ServiceHealth {
        service: request.require_tail("service name")?,
        tag: tags.first().cloned(),
        passing_only: *passing_only.as_ref().unwrap_or(&false),
    };
    let render = |answer, renderer: &RowRenderer| render_tagged(answer, &tags, renderer);
    let read = CatalogRead { view: "health", query, schema: Some(&INSTANCE), has_node_meta: true, render: &render };
    let mut response = request.read_rows(params, read).await?;
    // Consul validates this parameter last.
    passing_only?;
    insert_cache_header(&request, &mut response);
    Ok(response)
}

fn render_tagged(answer: Answer, tags: &[String], renderer: &RowRenderer) -> Option<Bytes> {
    let Answer::Health(mut instances) = answer else { return None };
    renderer.sort(&mut instances, |instance| &instance.node.fields.name);
    let tagged = instances.iter().filter(|instance| has_tags(tags, &instance.service.fields.tags));
    renderer.rows(tagged.map(convert::entry))
}

/// Renders the response body of `/v1/health/service/` without parameters. For benchmarks.
pub fn render_instances(answer: Answer) -> Option<Bytes> {
    render_tagged(answer, &[], &RowRenderer::default())
}

/// Connect is not supported, so the list is empty.
pub(super) async fn connect(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let query = Query::ServiceHealth { service: request.require_tail("service name")?, tag: None, passing_only: false };
    let render = |_, renderer: &RowRenderer| renderer.rows(std::iter::empty::<()>());
    let read = CatalogRead { view: "mesh", query, schema: Some(&INSTANCE), has_node_meta: true, render: &render };
    let response = request.read_rows(params, read).await?;
    passing_only(&request)?;
    Ok(response)
}

/// Parses `?passing`, which is true without a value.
fn passing_only(request: &ApiRequest) -> Result<bool, Error> {
    match request.params.get("passing") {
        None => Ok(false),
        Some("") => Ok(true),
        Some(text) => parse_bool(text).ok_or(Error::InvalidPassing),
    }
}
