//! `/v1/internal/ui/…`: the summaries of the catalog that Consul has for its web interface, and that dashboards read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_backend::Call;
use agent_backend::calls::catalog::{MatchingNodes, NodeDump, NodeInfo};
use agent_cache::Encoded;
use agent_filter::{INSTANCE, NODE_INFO, Schema};
use agent_store::command::CheckStatus;
use agent_store::query::{Check, InstanceHealth, NodeHealth};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde_json::Map;
use shared_api::catalog as api;

use super::read::{CatalogRead, RowRenderer};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ConsistencyMode, ReadParams};
use crate::handler::response;

type Answer = Result<Response, ErrorResponse>;

pub(crate) async fn nodes(request: ApiRequest) -> Answer {
    let render =
        |nodes: Vec<NodeHealth>, renderer: &RowRenderer| renderer.rows(&nodes, |node| api::NodeInfo::from(node));
    let filter = request.filter_hint();
    if !filter.0.is_empty() {
        match read_dump(&request, MatchingNodes { filter }, "ui nodes", Some(&NODE_INFO), render).await {
            // A server of 0.7.0 refuses the call.
            Err(ErrorResponse { error: Error::Backend(error), .. })
                if matches!(error.origin(), agent_backend::Error::Refused(_)) => {}
            answer => return answer,
        }
    }
    read_dump(&request, NodeDump, "ui nodes", Some(&NODE_INFO), render).await
}

pub(crate) async fn node(request: ApiRequest) -> Answer {
    let call = NodeInfo { node: request.require_tail("node name")? };
    let (meta, found) = or_stale(&request, |params| request.read_catalog(call.clone(), params).boxed()).await?;
    let Some(found) = found else {
        let mut response = response::status(StatusCode::NOT_FOUND);
        meta.insert_into(response.headers_mut());
        return Ok(response);
    };
    response::json_with_meta(&request, meta, &api::NodeInfo::from(&found))
}

pub(crate) async fn services(request: ApiRequest) -> Answer {
    read_dump(&request, NodeDump, "ui services", Some(&INSTANCE), |nodes, renderer| {
        let instances: Vec<_> =
            nodes.iter().flat_map(NodeHealth::instances).filter(|it| renderer.matches(it)).collect();
        renderer.json(&summarize(&instances))
    })
    .await
}

pub(crate) async fn overview(request: ApiRequest) -> Answer {
    read_dump(&request, NodeDump, "ui overview", None, |nodes, renderer| renderer.json(&count_by_status(&nodes))).await
}

async fn read_dump(
    request: &ApiRequest,
    call: impl Call<Reply = Vec<NodeHealth>>,
    view: &'static str,
    schema: Option<&'static Schema>,
    render: fn(Vec<NodeHealth>, &RowRenderer) -> Result<Encoded, Error>,
) -> Answer {
    let read =
        |params| request.read_rows(params, CatalogRead { view, call: call.clone(), schema, render: &render }).boxed();
    or_stale(request, read).await
}

/// Runs `read`, and repeats it as a stale read if there is no leader, so that dashboards keep working as with Consul. A
/// request with `?consistent` or `?max_stale` gets the error instead.
async fn or_stale<'a, T>(
    request: &ApiRequest,
    read: impl Fn(ReadParams) -> BoxFuture<'a, Result<T, ErrorResponse>>,
) -> Result<T, ErrorResponse> {
    let params = request.read_params()?;
    let may_be_stale = params.consistency != ConsistencyMode::Consistent && params.max_stale.is_zero();
    match read(params).await {
        Err(ErrorResponse { error: Error::Backend(error), .. })
            if may_be_stale && matches!(error.origin(), agent_backend::Error::NoLeader) => {}
        result => return result,
    }
    read(ReadParams { consistency: ConsistencyMode::Stale, ..params }).await
}

/// A set of names. Consul encodes an empty list as null.
type Names<'a> = Option<BTreeSet<&'a str>>;

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ServiceSummary<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    name: String,
    datacenter: &'a str,
    tags: Names<'a>,
    nodes: Names<'a>,
    external_sources: Names<'a>,
    instance_count: usize,
    checks_passing: usize,
    checks_warning: usize,
    checks_critical: usize,
    connect_native: bool,
    connected_with_proxy: bool,
    // This field and the next two describe the service mesh, and so are always empty.
    connected_with_gateway: bool,
    gateway_config: Map<String, serde_json::Value>,
    transparent_proxy: bool,
    /// The checks that were already counted, by node and check ID, so that a node's check counts only once for all
    /// instances on that node.
    #[serde(skip)]
    counted: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> ServiceSummary<'a> {
    fn add_instance(&mut self, instance: &'a InstanceHealth) {
        let service = &instance.service.fields;
        self.kind = &service.kind;
        self.datacenter = &instance.node.fields.datacenter;
        self.instance_count += 1;
        self.connect_native |= service.is_connect_native();
        self.nodes.get_or_insert_default().insert(&instance.node.fields.name);
        for tag in &service.tags {
            self.tags.get_or_insert_default().insert(tag);
        }
        if let Some(source) = service.meta.get("external-source").filter(|source| !source.is_empty()) {
            self.external_sources.get_or_insert_default().insert(source);
        }
        self.add_checks(&instance.checks);
    }

    fn add_checks(&mut self, checks: &'a [Arc<Check>]) {
        for check in checks.iter().filter(|check| self.counted.insert((&check.node, &check.fields.id))) {
            match check.fields.status {
                _ if check.fields.other_status.is_some() => {}
                CheckStatus::Passing => self.checks_passing += 1,
                CheckStatus::Warning => self.checks_warning += 1,
                CheckStatus::Critical => self.checks_critical += 1,
            }
        }
    }
}

fn summarize(instances: &[InstanceHealth]) -> Vec<ServiceSummary<'_>> {
    let mut by_name: BTreeMap<String, ServiceSummary<'_>> = BTreeMap::new();
    for instance in instances {
        let service = &instance.service.fields;
        by_name.entry(service.name.clone()).or_default().add_instance(instance);
        if service.kind == "connect-proxy"
            && let Some(destination) = service.destination()
        {
            let summary = by_name.entry(destination).or_default();
            summary.connected_with_proxy = true;
            summary.add_checks(&instance.checks);
        }
    }
    by_name.into_iter().map(|(name, summary)| ServiceSummary { name, ..summary }).collect()
}

#[derive(Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct StatusCounts {
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    total: usize,
    passing: usize,
    warning: usize,
    critical: usize,
}

/// Counts nodes, service instances and checks by status. Consul: a node or an instance has the worst status of its own
/// checks.
fn count_by_status(nodes: &[NodeHealth]) -> BTreeMap<&'static str, Vec<StatusCounts>> {
    let worst = |checks: &[Arc<Check>], is_of_node: bool| {
        let own = checks.iter().filter(|check| check.fields.service_id.is_empty() == is_of_node);
        own.map(|check| check.fields.status).max().unwrap_or(CheckStatus::Passing)
    };
    let instances = nodes.iter().flat_map(NodeHealth::instances);
    let checks = nodes.iter().flat_map(|node| &node.checks);
    BTreeMap::from([
        ("Nodes", count(nodes.iter().map(|it| (String::new(), worst(&it.checks, true))))),
        ("Services", count(instances.map(|it| (it.service.fields.name.clone(), worst(&it.checks, false))))),
        ("Checks", count(checks.map(|it| (it.fields.name.clone(), it.fields.status)))),
    ])
}

fn count(statuses: impl Iterator<Item = (String, CheckStatus)>) -> Vec<StatusCounts> {
    let mut by_name: BTreeMap<String, StatusCounts> = BTreeMap::new();
    for (name, status) in statuses {
        let counts = by_name.entry(name).or_default();
        counts.total += 1;
        match status {
            CheckStatus::Passing => counts.passing += 1,
            CheckStatus::Warning => counts.warning += 1,
            CheckStatus::Critical => counts.critical += 1,
        }
    }
    by_name.into_iter().map(|(name, counts)| StatusCounts { name, ..counts }).collect()
}
