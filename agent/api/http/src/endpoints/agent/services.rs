//! `/v1/agent/services`, `/v1/agent/service/ID` and `/v1/agent/checks`: lists what is registered with this agent.

use std::collections::BTreeMap;

use agent_definitions::mesh;
use agent_filter::Filter;
use agent_store::command::{CheckFields, ServiceFields};
use agent_store::query::Check;
use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use shared_acl::{Access, ReadFilter, Resource};
use shared_api::agent::AgentService;
use shared_api::catalog::{ServiceAddress, Weights};
use tokio::time::{Instant, timeout_at};

use super::content_hash;
use crate::endpoints::convert;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

const CONTENT_HASH: HeaderName = HeaderName::from_static(shared_api::query::CONTENT_HASH);

pub(crate) async fn services(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let token = request.authorizer().await?;
    let token = ReadFilter::new(&token);
    let filter = request.params.non_empty("filter").map(|text| Filter::compile(text, &agent_filter::SERVICE));
    let filter = filter.transpose().map_err(Error::InvalidFilter)?;
    let services: BTreeMap<_, _> = (request.context.local.services().into_iter())
        .filter(|service| token.reads(Resource::Service, &service.name))
        .filter(|service| filter.as_ref().is_none_or(|filter| filter.matches(service)))
        .map(|service| (service.id.clone(), agent_service(service, &request.context.node.datacenter)))
        .collect();
    response::json_filtered(&request, &token, &services)
}

/// Responds with one service of this agent. With `?hash=`, blocks until the service's definition has a different hash.
pub(crate) async fn service(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let id = request.tail.clone();
    let known_hash = request.params.non_empty("hash");
    let (wait, _) = request.blocking_params()?;
    let until = Instant::now() + request.backend.options().wait(wait);
    // As in Consul, refuse an unknown token before the lookup, so that it cannot learn which services are registered.
    request.authorizer().await?;
    let mut changes = request.context.local.changes();
    let (mut row, hash) = loop {
        changes.mark_unchanged();
        let service = request.context.local.service(&id).ok_or_else(|| Error::UnknownService(id.clone()))?;
        request.require(Resource::Service, &service.name, Access::Read).await?;
        let row = agent_service(service, &request.context.node.datacenter);
        let hash = content_hash::compute(&row);
        if known_hash != Some(hash.as_str()) {
            break (row, hash);
        }
        tokio::select! {
            changed = timeout_at(until, changes.changed()) => if !matches!(changed, Ok(Ok(()))) {
                break (row, hash);
            },
            () = request.stop.cancelled() => break (row, hash),
        }
    };
    let header = HeaderValue::from_str(&hash);
    row.content_hash = hash;
    let mut response = response::json(&request, &row)?;
    if let Ok(header) = header {
        response.headers_mut().insert(CONTENT_HASH, header);
    }
    Ok(response)
}

pub(crate) async fn checks(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let token = request.authorizer().await?;
    let token = ReadFilter::new(&token);
    let node = &request.context.node.name;
    let mut checks = request.context.local.with_state(|state| {
        let with_service = |check: &CheckFields| {
            let service = state.services().get(&check.service_id);
            let (service_name, service_tags) = service.map(|it| (it.name.clone(), it.tags.clone())).unwrap_or_default();
            // As in Consul, this list leaves out the checks' definitions.
            let fields = CheckFields { definition: String::new(), ..check.clone() };
            Check { node: node.clone(), fields, service_name, service_tags, ..Check::default() }
        };
        Vec::from_iter(state.checks().values().map(with_service))
    });
    checks.retain(|check| match &*check.service_name {
        "" => token.reads(Resource::Node, node),
        service => token.reads(Resource::Service, service),
    });
    if let Some(text) = request.params.non_empty("filter") {
        filter_checks(text, &mut checks)?;
    }
    let rows: BTreeMap<_, _> = checks.iter().map(|check| (&check.fields.id, convert::check(check))).collect();
    response::json_filtered(&request, &token, &rows)
}

/// Consul evaluates the filter for each check, so that without checks it reports only syntax errors.
fn filter_checks(text: &str, checks: &mut Vec<Check>) -> Result<(), Error> {
    match Filter::compile(text, &agent_filter::CHECK) {
        Ok(filter) => {
            checks.retain(|check| filter.matches(check));
            Ok(())
        }
        Err(error) if error.is_syntax() => Err(Error::InvalidFilter(error)),
        Err(_) if checks.is_empty() => Ok(()),
        Err(error) => Err(Error::RejectedByServer(error.to_string())),
    }
}

/// Converts a service to the agent API's JSON.
pub(super) fn agent_service(service: ServiceFields, datacenter: &str) -> AgentService {
    let (passing, warning) = service.weights;
    let address = |(tag, (address, port))| (tag, ServiceAddress { address, port: service.wide_ports.widen(port) });
    AgentService {
        port: service.wide_ports.widen(service.default_port()),
        proxy: mesh::agent_proxy(&service),
        connect: serde_json::from_str(&service.connect).ok(),
        kind: service.kind,
        id: service.id,
        service: service.name,
        tags: service.tags,
        meta: service.meta,
        address: service.address,
        tagged_addresses: service.tagged_addresses.into_iter().map(address).collect(),
        weights: Weights { passing: passing.into(), warning: warning.into() },
        options: service.options,
        content_hash: String::new(),
        datacenter: datacenter.to_owned(),
    }
}
