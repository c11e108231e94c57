//! `/v1/catalog/…`: the read endpoints. `register` has the writes.

pub(crate) mod dashboard;
pub(crate) mod health;
mod read;
pub(crate) mod register;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_backend::calls::catalog::{CatalogNode, ListNodes, ListServices, MatchingServices, ServiceNodes, has_tags};
use agent_backend::calls::health::ConnectHealth;
use agent_cache::{Cached, Encoded};
use agent_filter::{NODE, SERVICE, SERVICE_NODE};
use agent_store::query::{self as stored, Joined};
use axum::response::Response;
use futures_util::FutureExt;
use shared_api::catalog::{Node, NodeService, NodeServices, ServiceNode};

use self::read::{CatalogRead, RowRenderer};
use super::convert;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

impl ApiRequest {
    /// The values of all `?tag=`, in lower case.
    pub(super) fn tags(&self) -> Vec<String> {
        self.params.all("tag").map(str::to_lowercase).collect()
    }
}

pub(super) async fn datacenters(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.check_consistency()?;
    if request.is_cached() {
        // The list of datacenters is the same for all tokens, so the agent's own backend reads it for the cache.
        let context = &request.context;
        let Cached { reply, age, .. } =
            context.discovery.cache.datacenters(&context.backend, request.cache_control()?).await?;
        return Ok(response::from_cache(response::json(&request, &reply.answer.to_vec())?, age));
    }
    request.check_servers()?;
    response::json(&request, &request.context.backend.datacenters().await?)
}

pub(super) async fn nodes(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let render = |mut nodes: Vec<Arc<stored::Node>>, renderer: &RowRenderer| {
        renderer.sort(&mut nodes, |node| &node.fields.name);
        renderer.rows(&nodes, |node| Node::from(&**node))
    };
    let call = ListNodes { node_meta: request.node_meta(), filter: request.filter_hint() };
    request.read_rows(params, CatalogRead { view: "nodes", call, schema: Some(&NODE), render: &render }).await
}

pub(super) async fn services(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let render = |services, renderer: &RowRenderer| renderer.json(&services);
    let view = "names";
    let node_meta = request.node_meta();
    match request.params.non_empty("filter") {
        None => {
            let read = CatalogRead { view, call: ListServices { node_meta }, schema: None, render: &render };
            request.read_cacheable_rows(params, read).await
        }
        Some(filter) => {
            let call = MatchingServices { node_meta, filter: filter.to_owned() };
            let read = CatalogRead { view, call, schema: Some(&SERVICE_NODE), render: &render };
            request.read_cacheable_rows(params, read).boxed().await
        }
    }
}

pub(super) async fn service(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let service = request.require_tail("service name")?;
    let tags = request.tags();
    let call = ServiceNodes { service, tag: tags.first().cloned(), node_meta: request.node_meta() };
    let render = |instances, renderer: &RowRenderer| render_joined(instances, &tags, renderer);
    let read = CatalogRead { view: "service", call, schema: Some(&SERVICE_NODE), render: &render };
    request.read_cacheable_rows(params, read).await
}

pub(super) async fn connect(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.discovery_params()?;
    let tags = request.tags();
    let call = ConnectHealth { service: request.require_tail("service name")?, node_meta: request.node_meta() };
    let render = |instances: Vec<stored::InstanceHealth>, renderer: &RowRenderer| {
        render_joined(instances.into_iter().map(|it| (it.node, it.service)).collect(), &tags, renderer)
    };
    let read = CatalogRead { view: "connect", call, schema: Some(&SERVICE_NODE), render: &render };
    request.read_cacheable_rows(params, read).await
}

fn render_joined(
    mut instances: Vec<(Arc<stored::Node>, Arc<stored::Service>)>,
    tags: &[String],
    renderer: &RowRenderer,
) -> Result<Encoded, Error> {
    renderer.sort(&mut instances, |(node, _)| &node.fields.name);
    let tagged = instances.iter().filter(|(_, service)| has_tags(tags, &service.fields.tags));
    let rows: Vec<_> = tagged.map(|(node, service)| Joined(node, service)).collect();
    renderer.rows(&rows, |&Joined(node, service)| ServiceNode::join(node.into(), service.into()))
}

/// Reads the node that the path names.
async fn read_node(
    request: &ApiRequest,
) -> Result<(QueryMeta, Option<stored::NodeServices>, RowRenderer), ErrorResponse> {
    let params = request.discovery_params()?;
    let call = CatalogNode { node: request.require_tail("node name")? };
    let renderer = request.renderer(&call, params, Some(&SERVICE)).await?;
    let (meta, found) = request.read_catalog(call, params).await?;
    Ok((meta, found, renderer))
}

pub(super) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let (meta, found, renderer) = read_node(&request).await?;
    let found = found.map(|found| NodeServices {
        node: Some(Node::from(&*found.node)),
        services: Some(
            services_of(&found, &renderer).map(|service| (service.id.clone(), service)).collect::<BTreeMap<_, _>>(),
        ),
    });
    Ok(response::json_bytes(meta, renderer.json(&found)?.bytes(), false))
}

fn services_of<'a>(
    found: &'a stored::NodeServices,
    renderer: &'a RowRenderer,
) -> impl Iterator<Item = NodeService> + 'a {
    found.services.iter().filter(|service| renderer.matches(*service)).map(|service| convert::service(service))
}

pub(super) async fn node_services(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let (meta, found, renderer) = read_node(&request).await?;
    let list = match found {
        // As in Consul, a node without services has `null` instead of an empty list, unless a filter was applied.
        Some(found) => NodeServices {
            node: Some(Node::from(&*found.node)),
            services: (renderer.has_filter() || !found.services.is_empty())
                .then(|| services_of(&found, &renderer).collect::<Vec<_>>()),
        },
        None => NodeServices { node: None, services: None },
    };
    Ok(response::json_bytes(meta, renderer.json(&list)?.bytes(), false))
}
