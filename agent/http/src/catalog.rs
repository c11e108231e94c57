//! `/v1/catalog/…`: the read endpoints. `catalog_register` has the writes.

use std::collections::BTreeSet;

use agent_filter::{NODE, SERVICE, SERVICE_NODE};
use agent_gossip::Gossip;
use agent_store::query as stored;
use agent_store::query::{Answer, Query};
use axum::response::Response;
use shared_api::catalog::{NodeService, NodeServiceList, NodeServices};

use super::catalog_read::{CatalogRead, RowRenderer};
use super::error::ErrorResponse;
use super::request::ApiRequest;
use super::{convert, response};

impl ApiRequest {
    /// The values of all `?tag=`, in lower case.
    pub(super) fn tags(&self) -> Vec<String> {
        self.params.all("tag").map(str::to_lowercase).collect()
    }
}

/// Whether an instance has all of the tags, ignoring case.
pub(super) fn has_tags(wanted: &[String], has: &[String]) -> bool {
    wanted.iter().all(|wanted| has.iter().any(|tag| tag.to_lowercase() == *wanted))
}

/// Sets `X-Cache` on the three endpoints that Consul can serve from its agent cache. There is no such cache here.
pub(super) fn insert_cache_header(request: &ApiRequest, response: &mut Response) {
    if request.params.has("cached") {
        response.headers_mut().insert("x-cache", axum::http::HeaderValue::from_static("MISS"));
    }
}

pub(super) async fn datacenters(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.check_consistency()?;
    // A client agent is only in the LAN pool, whose servers are in its own datacenter.
    request.check_servers()?;
    response::json(&request, &datacenters_known(&request.context.datacenter, request.context.wan.as_ref()))
}

/// The own datacenter and those of the servers in the WAN pool.
pub(super) fn datacenters_known(own: &str, wan: Option<&Gossip>) -> BTreeSet<String> {
    let mut names = BTreeSet::from([own.to_owned()]);
    if let Some(wan) = wan {
        names.extend(wan.members().borrow().iter().filter_map(|member| member.tags.get("dc").cloned()));
    }
    names
}

pub(super) async fn nodes(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let render = |answer, renderer: &RowRenderer| {
        let Answer::Nodes(mut nodes) = answer else { return None };
        renderer.sort(&mut nodes, |node| &node.fields.name);
        renderer.rows(nodes.iter().map(|node| convert::node(node)))
    };
    let read =
        CatalogRead { view: "nodes", query: Query::Nodes, schema: Some(&NODE), has_node_meta: true, render: &render };
    request.read_rows(params, read).await
}

pub(super) async fn services(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let render = |answer, renderer: &RowRenderer| {
        let Answer::Services(services) = answer else { return None };
        renderer.json(&services)
    };
    let read =
        CatalogRead { view: "names", query: Query::Services, schema: None, has_node_meta: true, render: &render };
    let mut response = request.read_rows(params, read).await?;
    insert_cache_header(&request, &mut response);
    Ok(response)
}

pub(super) async fn service(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let tags = request.tags();
    let query = Query::ServiceNodes { service: request.require_tail("service name")?, tag: tags.first().cloned() };
    let render = |answer, renderer: &RowRenderer| {
        let Answer::ServiceNodes(mut instances) = answer else { return None };
        renderer.sort(&mut instances, |(node, _)| &node.fields.name);
        let tagged = instances.iter().filter(|(_, service)| has_tags(&tags, &service.fields.tags));
        renderer.rows(tagged.map(|(node, service)| convert::service_node(node, service)))
    };
    let read =
        CatalogRead { view: "service", query, schema: Some(&SERVICE_NODE), has_node_meta: true, render: &render };
    let mut response = request.read_rows(params, read).await?;
    insert_cache_header(&request, &mut response);
    Ok(response)
}

/// Connect is not supported, so a service has no Connect-capable instances.
pub(super) async fn connect(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let query = Query::ServiceNodes { service: request.require_tail("service name")?, tag: None };
    let render = |_, renderer: &RowRenderer| renderer.rows(std::iter::empty::<()>());
    let read =
        CatalogRead { view: "connect", query, schema: Some(&SERVICE_NODE), has_node_meta: true, render: &render };
    request.read_rows(params, read).await
}

pub(super) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let query = Query::Node { node: request.require_tail("node name")? };
    let render = |answer, renderer: &RowRenderer| {
        let Answer::Node(found) = answer else { return None };
        let found = found.map(|found| NodeServices {
            node: convert::node(&found.node),
            services: services_of(&found, renderer).map(|service| (service.id.clone(), service)).collect(),
        });
        renderer.json(&found)
    };
    let read = CatalogRead { view: "node", query, schema: Some(&SERVICE), has_node_meta: false, render: &render };
    request.read_rows(params, read).await
}

fn services_of<'a>(
    found: &'a stored::NodeServices,
    renderer: &'a RowRenderer,
) -> impl Iterator<Item = NodeService> + 'a {
    found.services.iter().map(|service| convert::service(service)).filter(|service| renderer.matches(service))
}

pub(super) async fn node_services(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let query = Query::Node { node: request.require_tail("node name")? };
    let render = |answer, renderer: &RowRenderer| {
        let Answer::Node(found) = answer else { return None };
        renderer.json(&match found {
            // Consul: an empty list is null, unless a filter was applied.
            Some(found) => NodeServiceList {
                node: Some(convert::node(&found.node)),
                services: (renderer.has_filter() || !found.services.is_empty())
                    .then(|| services_of(&found, renderer).collect()),
            },
            None => NodeServiceList { node: None, services: None },
        })
    };
    let read = CatalogRead { view: "list", query, schema: Some(&SERVICE), has_node_meta: false, render: &render };
    request.read_rows(params, read).await
}
