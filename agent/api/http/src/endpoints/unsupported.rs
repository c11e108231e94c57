//! Endpoints of the service mesh and of cluster peering, which are out of scope. Lists are empty, as on a Consul without
//! any such data. The rest is refused with the name of the feature.

use agent_backend::calls::catalog::CatalogNode;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use serde::Serialize;
use serde_json::json;
use shared_acl::{Access, Resource};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ReadParams};
use crate::handler::response::{self, QueryMeta};

pub(super) async fn discovery_chain(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.read_params()?;
    if request.tail.is_empty() {
        return Err(Error::BadRequest("Missing chain name".to_owned()).into());
    }
    Err(request.server_error(request.context.connect.no_mesh.into()))
}

pub(super) async fn authorize(_: ApiRequest) -> Result<Response, ErrorResponse> {
    Err(Error::MeshFeature("Connect authorizations").into())
}

/// Responds to a read of an empty table: index 1, and a blocking query waits until its timeout.
async fn empty_table(request: &ApiRequest, body: &(impl Serialize + Sync)) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    response::json_with_meta(request, meta(request, params, false).await?, body)
}

fn require_own_datacenter(request: &ApiRequest) -> Result<(), ErrorResponse> {
    if request.backend.is_remote() {
        // Refuse the read instead of answering with an empty list, because another datacenter may run Consul and have
        // service mesh data.
        request.backend.check_path().map_err(|error| ErrorResponse::with_query_meta(error.into()))?;
        return Err(Error::NotImplemented("reads of the service mesh in other datacenters").into());
    }
    Ok(())
}

async fn meta(request: &ApiRequest, params: ReadParams, of_catalog: bool) -> Result<QueryMeta, ErrorResponse> {
    require_own_datacenter(request)?;
    let read = request.read(CatalogNode::default(), ReadParams { index: 0, ..params });
    let mut reply = read.await.map_err(ErrorResponse::with_query_meta)?;
    if params.index > 0 {
        let wait = request.backend.options().wait(params.wait);
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = request.stop.cancelled() => {}
        }
    }
    reply.index = 1;
    Ok(if of_catalog { QueryMeta::with_consistency(&reply, params.consistency) } else { QueryMeta::new(&reply) })
}

pub(super) async fn config_put(_: ApiRequest) -> Result<Response, ErrorResponse> {
    Err(Error::MeshFeature("config entries").into())
}

/// Kinds of config entries in Consul 1.22.
const KINDS: &[&str] = &[
    "service-defaults",
    "proxy-defaults",
    "service-router",
    "service-splitter",
    "service-resolver",
    "ingress-gateway",
    "terminating-gateway",
    "service-intentions",
    "mesh",
    "exported-services",
    "sameness-group",
    "api-gateway",
    "bound-api-gateway",
    "http-route",
    "tcp-route",
    "inline-certificate",
    "file-system-certificate",
    "jwt-provider",
    "control-plane-request-limit",
];

pub(super) async fn config(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method != Method::GET {
        return Err(Error::MeshFeature("config entries").into());
    }
    let params = request.read_params()?;
    let (kind, name) = request.tail.split_once('/').unwrap_or((request.tail.as_str(), ""));
    let meta = meta(&request, params, false).await?;
    if !kind.is_empty() && !KINDS.contains(&kind) {
        return Err(request
            .as_leader_error(Error::RejectedByServer(format!("invalid config entry kind: {kind}")))
            .into());
    }
    if !name.is_empty() {
        if kind != "proxy-defaults" {
            require_service(&request, name).await?;
        }
        let mut response = response::error(&Error::ConfigEntryNotFound(kind.to_owned(), name.to_owned()).into(), "");
        meta.insert_into(response.headers_mut());
        return Ok(response);
    }
    response::json_with_meta::<[(); 0]>(&request, meta, &[])
}

pub(super) async fn intentions(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method != Method::GET {
        return Err(Error::MeshFeature("intentions").into());
    }
    empty_table(&request, &[(); 0]).await
}

pub(super) async fn intention(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method != Method::GET {
        return Err(Error::MeshFeature("intentions").into());
    }
    let params = request.read_params()?;
    meta(&request, ReadParams { index: 0, ..params }, false).await?;
    if request.tail.len() == 36 {
        return Err(request.as_leader_error(Error::IntentionNotFound).into());
    }
    let reason = "failed intention lookup: index error: UUID must be 36 characters".to_owned();
    let reason = request.as_leader_error(Error::RejectedByServer(reason)).to_string();
    Err(Error::BadRequest(reason).into())
}

/// Refuses a token that may not read the service.
async fn require_service(request: &ApiRequest, name: &str) -> Result<(), Error> {
    let is_allowed = request.require(Resource::Service, name, Access::Read).await;
    is_allowed.map_err(|error| request.as_leader_error(error))
}

/// Answers that none of the names has intentions, since there is no service mesh.
pub(super) async fn intentions_match(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.read_params()?;
    require_own_datacenter(&request)?;
    match request.params.get("by") {
        None => return Err(Error::RejectedByServer("required query parameter 'by' not set".to_owned()).into()),
        Some("source" | "destination") => {}
        Some(_) => {
            let reason = "'by' parameter must be one of 'source' or 'destination'";
            return Err(Error::RejectedByServer(reason.to_owned()).into());
        }
    }
    let names: serde_json::Map<_, _> = request.params.all("name").map(|name| (name.to_owned(), json!(null))).collect();
    if names.is_empty() {
        return Err(Error::RejectedByServer("required query parameter 'name' not set".to_owned()).into());
    }
    for name in names.keys() {
        require_service(&request, name).await?;
    }
    response::json(&request, &names)
}

/// Answers whether a source may connect to a destination. There are no intentions, so the default ACL policy decides.
pub(super) async fn intentions_check(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.read_params()?;
    require_own_datacenter(&request)?;
    for name in ["source", "destination"] {
        if request.params.get(name).is_none() {
            return Err(Error::RejectedByServer(format!("required query parameter '{name}' not set")).into());
        }
    }
    require_service(&request, request.params.get("destination").unwrap_or_default()).await?;
    response::json(&request, &json!({"Allowed": !request.backend.denies_by_default()}))
}

/// Answers that a gateway has no services, since there are no gateways.
pub(super) async fn gateway_services(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let gateway = request.require_tail("gateway name")?;
    require_service(&request, &gateway).await.map_err(ErrorResponse::with_query_meta)?;
    response::json_with_meta(&request, meta(&request, params, true).await?, &json!(null))
}

pub(super) async fn ingress(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    request.require_tail("service name")?;
    response::json_with_meta::<[(); 0]>(&request, meta(&request, params, true).await?, &[])
}

/// `/v1/peerings` and `/v1/exported-services`
pub(super) async fn peerings(request: ApiRequest) -> Result<Response, ErrorResponse> {
    empty_table(&request, &[(); 0]).await
}

/// Answers a read of one peering with status 404, as Consul does for a peering that does not exist.
pub(super) async fn peering(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method != Method::GET {
        return Err(Error::Peering.into());
    }
    Ok(response::text(StatusCode::NOT_FOUND, format!("Peering not found for {:?}: {}", request.tail, Error::Peering)))
}
