//! `/v1/coordinate/…` and `?near=`: network coordinates of nodes, and sorting by distance.

use agent_backend::{ReadOptions, distances_among};
use agent_gossip::{Distances, is_valid_coordinate};
use axum::http::StatusCode;
use axum::response::Response;
use shared_acl::{Access, ReadFilter, Resource};
use shared_api::coordinate::{Coordinate, CoordinateEntry, DIMENSIONS};
use shared_go::unmarshal::{Decoding, Fields, GoType, Struct, TEXT, field};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ReadParams};
use crate::handler::response::{self, QueryMeta};

fn check_coordinates_enabled(request: &ApiRequest) -> Result<(), Error> {
    if request.context.discovery.coordinates { Ok(()) } else { Err(Error::CoordinatesDisabled) }
}

/// Waits as the blocking parameters ask, then returns the coordinates of all nodes, and whether the ACLs of a server
/// left any out. With `node`, those of other nodes may be missing.
async fn entries(
    request: &ApiRequest,
    node: Option<&str>,
    params: ReadParams,
) -> Result<(QueryMeta, Vec<CoordinateEntry>, bool), Error> {
    if request.backend.is_remote() {
        let reading = request.stop.run_until_cancelled(request.backend.read_coordinates(node, params.to_options()));
        let reply = reading.await.ok_or(Error::ShuttingDown)??;
        return Ok((QueryMeta::of_gossip(reply.index, reply.known_leader), reply.answer, reply.is_filtered));
    }
    let lan = &request.context.lan;
    let reading = request.stop.run_until_cancelled(request.backend.node_coordinates(lan, node, params.to_options()));
    let coordinates = match reading.await {
        Some(coordinates) => coordinates,
        None => request.backend.node_coordinates(lan, node, ReadOptions::STALE).await,
    };
    let meta = QueryMeta::of_gossip(coordinates.index(), coordinates.known_leader);
    Ok((meta, coordinates.entries, coordinates.is_filtered))
}

/// Whether `?segment=` names another segment than the only one, whose name is empty.
fn is_other_segment(request: &ApiRequest) -> bool {
    request.params.non_empty("segment").is_some()
}

/// Refuses a token without this access to a node, with the error that a Consul server would send. In Consul the servers
/// keep the coordinates.
async fn require_node(request: &ApiRequest, name: &str, access: Access) -> Result<(), Error> {
    request.require(Resource::Node, name, access).await.map_err(|error| request.as_leader_error(error))
}

pub(super) async fn nodes(request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    let params = request.read_params()?;
    request.check_servers().map_err(ErrorResponse::with_query_meta)?;
    let (meta, mut entries, is_filtered) =
        entries(&request, None, params).await.map_err(ErrorResponse::with_query_meta)?;
    let token = request.authorizer().await.map_err(|error| request.server_error(error))?;
    let token = ReadFilter::new(&token);
    entries.retain(|entry| !is_other_segment(&request) && token.reads(Resource::Node, &entry.node));
    response::json_with_meta(&request, meta.filtered_if(is_filtered || token.is_filtered()), &entries)
}

pub(super) async fn node(request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    let params = request.read_params()?;
    request.check_servers().map_err(ErrorResponse::with_query_meta)?;
    require_node(&request, &request.tail, Access::Read).await?;
    let (meta, mut entries, _) =
        entries(&request, Some(&request.tail), params).await.map_err(ErrorResponse::with_query_meta)?;
    require_node(&request, &request.tail, Access::Read).await?;
    entries.retain(|entry| agent_store::is_same_name(&entry.node, &request.tail) && !is_other_segment(&request));
    if entries.is_empty() {
        return Ok(response::status(StatusCode::NOT_FOUND));
    }
    response::json_with_meta(&request, meta, &entries)
}

pub(super) async fn datacenters(request: ApiRequest) -> Result<Response, ErrorResponse> {
    check_coordinates_enabled(&request)?;
    request.check_servers()?;
    response::json(&request, &request.context.backend.server_coordinates().await?)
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
    let update = request.take_fields(&UPDATE).await?;
    if request.params.datacenter().is_none() && !update.str("Datacenter").is_empty() {
        request.backend = request.backend.clone().in_datacenter(update.str("Datacenter"));
    }
    let coordinate = update.object("Coord").ok_or(Error::InvalidCoordinate("invalid coordinate"));
    let coordinate = coordinate.and_then(|fields| to_coordinate(&fields));
    let coordinate = coordinate.map_err(|error| request.as_leader_error(error))?;
    let node = update.str("Node");
    require_node(&request, node, Access::Write).await?;
    if !is_valid_coordinate(&coordinate) {
        return Err(Error::InvalidCoordinate("invalid coordinate").into());
    }
    // An update for a segment is ignored without an error. Consul stores it.
    if update.str("Segment").is_empty() {
        request.backend.set_coordinate(&request.context.lan, node, coordinate).await?;
    }
    Ok(response::empty())
}

/// Distances from the node that `?near=` names. None without the parameter, or if the node has no coordinate.
pub(super) async fn near(request: &ApiRequest) -> Option<Distances> {
    // As in Consul, `?near=` has no effect on a read of another datacenter, because network coordinates of different
    // datacenters cannot be compared.
    let name = match request.params.non_empty("near")? {
        _ if request.backend.is_remote() => return None,
        "_agent" => &request.context.node.name,
        name => name,
    };
    let lan = &request.context.lan;
    if request.backend.is_server() {
        return request.backend.distances_from(lan, name).await;
    }
    let stored = request.context.discovery.cache.coordinates(&request.backend).await.unwrap_or_default();
    let find = move |node: &str| Some(stored[stored.binary_search_by_key(&node, |entry| &entry.node).ok()?].coord);
    distances_among(lan, Box::new(find), name).await
}
