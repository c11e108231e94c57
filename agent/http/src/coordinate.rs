//! `/v1/coordinate/…` and `?near=`: network coordinates of nodes, and sorting by distance.
//!
//! The gossip pools of this agent provide the coordinates, since members exchange them while probing. Nodes outside the
//! pool have the coordinates that clients set here.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use agent_acl::{Access, Resource};
use agent_backend::calls::catalog::ListNodes;
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_gossip::{Distances, Gossip};
use axum::http::StatusCode;
use axum::response::Response;
use shared_api::coordinate::{Coordinate, CoordinateEntry, DIMENSIONS, DatacenterCoordinates};
use shared_events::MemberStatus;
use shared_events::consul_server::ConsulServer;

use super::error::{Error, ErrorResponse};
use super::go_json::decode::{self, Decoding, Fields, GoType, Struct, TEXT, field};
use super::request::{ApiRequest, ReadParams};
use super::response::{self, QueryMeta};

/// A client asks a server for the leader. The coordinates are its own, and do not wait for a server that hangs.
const LEADER_TIME_MAX: Duration = Duration::from_millis(250);
/// Far above the size of an update.
const UPDATE_BYTES_MAX: usize = 64 << 10;

fn check_coordinates_enabled(request: &ApiRequest) -> Result<(), Error> {
    if request.context.coordinates { Ok(()) } else { Err(Error::CoordinatesDisabled) }
}

/// Waits as the blocking parameters ask, then returns the coordinates of all nodes.
async fn entries(request: &ApiRequest, params: ReadParams) -> (QueryMeta, Vec<CoordinateEntry>) {
    let lan = &request.context.lan;
    if params.index > 0 {
        let wait = request.backend.options().wait(params.wait);
        tokio::select! {
            () = lan.coordinates_after(params.index, wait) => {}
            () = request.stop.cancelled() => {}
        }
    }
    let (index, entries) = of_nodes(lan, &request.backend).await;
    let peers = tokio::time::timeout(LEADER_TIME_MAX, request.backend.raft_peers(Consistency::Stale)).await;
    let has_leader = matches!(peers, Ok(Ok(raft)) if !raft.leader.is_empty());
    (QueryMeta::of_gossip(index, has_leader), entries)
}

/// The coordinates of all nodes, and their index.
pub(super) async fn of_nodes(lan: &Gossip, backend: &Backend) -> (u64, Vec<CoordinateEntry>) {
    let coordinates = lan.coordinates().await;
    let mut all: BTreeMap<String, Coordinate> = coordinates.members.into_iter().collect();
    if !coordinates.non_members.is_empty() {
        let known = catalog_nodes(backend).await;
        all.extend(coordinates.non_members.into_iter().filter(|(name, _)| known.contains(&name.to_lowercase())));
    }
    let entry = |(node, coord)| CoordinateEntry { node, segment: String::new(), coord };
    (coordinates.index, all.into_iter().map(entry).collect())
}

/// Names of registered nodes in lower case. Only these have a coordinate without being members.
async fn catalog_nodes(backend: &Backend) -> HashSet<String> {
    match backend.call(ListNodes::default(), ReadOptions::STALE).await {
        Ok(nodes) => nodes.answer.iter().map(|node| node.fields.name.to_lowercase()).collect(),
        // Without a catalog, nodes outside the pool are omitted.
        Err(_) => HashSet::new(),
    }
}

/// Whether `?segment=` names another segment than the only one, whose name is empty.
fn is_other_segment(request: &ApiRequest) -> bool {
    request.params.non_empty("segment").is_some()
}

/// Refuses a request as the server would that has the coordinates in Consul.
async fn require_node(request: &ApiRequest, name: &str, access: Access) -> Result<(), Error> {
    request.require(Resource::Node, name, access).await.map_err(|error| request.as_leader_error(error))
}

pub(super) async fn nodes(request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    let params = request.read_params()?;
    request.check_servers().map_err(ErrorResponse::with_query_meta)?;
    let (meta, mut entries) = entries(&request, params).await;
    let token = request.authorizer().await.map_err(|error| request.server_error(error))?;
    entries.retain(|entry| token.allows(Resource::Node, &entry.node, Access::Read) && !is_other_segment(&request));
    response::json_with_meta(&request, meta, &entries)
}

pub(super) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    let params = request.read_params()?;
    request.check_servers().map_err(ErrorResponse::with_query_meta)?;
    require_node(&request, &request.tail, Access::Read).await?;
    let (meta, mut entries) = entries(&request, params).await;
    require_node(&request, &request.tail, Access::Read).await?;
    entries.retain(|entry| entry.node == request.tail && !is_other_segment(&request));
    if entries.is_empty() {
        return Ok(response::status(StatusCode::NOT_FOUND));
    }
    response::json_with_meta(&request, meta, &entries)
}

pub(super) async fn datacenters(request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    request.check_servers()?;
    // A client agent is only in the LAN pool, which has the servers of its own datacenter.
    let pool = request.context.wan.as_ref().unwrap_or(&request.context.lan);
    response::json(&request, &of_servers(pool).await)
}

/// The coordinates of the servers in a pool, by datacenter.
pub(super) async fn of_servers(pool: &Gossip) -> Vec<DatacenterCoordinates> {
    let coordinates: HashMap<String, Coordinate> = pool.coordinates().await.members.into_iter().collect();
    let mut by_datacenter: BTreeMap<String, Vec<CoordinateEntry>> = BTreeMap::new();
    let members = pool.members().borrow().clone();
    let servers = members.iter().filter_map(ConsulServer::from_member);
    for ConsulServer { member, tags } in servers.filter(|server| server.member.status != MemberStatus::Left) {
        let datacenter = tags.datacenter;
        let Some(coord) = coordinates.get(&member.name) else { continue };
        let node = member.name.strip_suffix(&format!(".{datacenter}")).unwrap_or(&member.name).to_owned();
        let entry = CoordinateEntry { node, segment: String::new(), coord: *coord };
        by_datacenter.entry(datacenter.to_owned()).or_default().push(entry);
    }
    by_datacenter
        .into_iter()
        .map(|(datacenter, coordinates)| DatacenterCoordinates { datacenter, area_id: "wan".to_owned(), coordinates })
        .collect()
}

static UPDATE: Struct = Struct {
    name: "CoordinateUpdateRequest",
    go_type: "structs.CoordinateUpdateRequest",
    decoding: Decoding::Inline,
    fields: &[
        field("Datacenter", TEXT),
        field("Node", TEXT),
        field("Segment", TEXT),
        field("Coord", GoType::Struct(&COORDINATE)),
        field("Token", TEXT),
    ],
};

static COORDINATE: Struct = Struct {
    name: "Coordinate",
    go_type: "coordinate.Coordinate",
    decoding: Decoding::Inline,
    fields: &[
        field("Vec", GoType::List("[]float64", &GoType::Float)),
        field("Error", GoType::Float),
        field("Adjustment", GoType::Float),
        field("Height", GoType::Float),
    ],
};

/// Converts a coordinate with the expected number of dimensions.
fn to_coordinate(fields: &Fields) -> Result<Coordinate, Error> {
    let vec = <[f64; DIMENSIONS]>::try_from(fields.floats("Vec"));
    let vec = vec.map_err(|_| Error::InvalidCoordinate("incompatible coordinate"))?;
    Ok(Coordinate {
        vec,
        error: fields.float("Error"),
        adjustment: fields.float("Adjustment"),
        height: fields.float("Height"),
    })
}

pub(super) async fn update(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    let update = decode::read_body(&mut request, UPDATE_BYTES_MAX, &UPDATE).await?;
    let coordinate = update.object("Coord").ok_or(Error::InvalidCoordinate("invalid coordinate"));
    let coordinate = coordinate.and_then(|fields| to_coordinate(&fields));
    let coordinate = coordinate.map_err(|error| request.as_leader_error(error))?;
    // Consul: updates for an unknown segment are ignored without an error.
    require_node(&request, update.str("Node"), Access::Write).await?;
    let node = if update.text("Segment").is_empty() { update.text("Node") } else { String::new() };
    if request.context.lan.set_coordinate(node, coordinate).await {
        Ok(response::empty())
    } else {
        Err(Error::InvalidCoordinate("invalid coordinate").into())
    }
}

/// Distances from the node that `?near=` names. None without the parameter, or if the node has no coordinate.
pub(super) async fn near(request: &ApiRequest) -> Option<Distances> {
    let name = match request.params.non_empty("near")? {
        "_agent" => &request.context.node_name,
        name => name,
    };
    request.context.lan.distances_from(name).await
}
