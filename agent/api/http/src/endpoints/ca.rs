//! The built-in CA: `/v1/connect/ca/…` and `/v1/agent/connect/ca/…`.

use agent_cache::Cached;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use serde::Serialize;
use shared_acl::{Access, Scope};
use shared_go::strconv::parse_bool;
use shared_go::unmarshal::{Decoding, GoType, INDEX, Struct, TEXT, TEXT_MAP, aliased, field};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

static CONFIGURATION: Struct = Struct {
    name: "",
    go_type: "structs.CAConfiguration",
    decoding: Decoding::Inline,
    fields: &[
        field("Provider", TEXT),
        field("Config", GoType::Map("map[string]interface {}", &GoType::Any)),
        field("State", TEXT_MAP),
        aliased("ForceWithoutCrossSigning", &["force_without_cross_signing"], GoType::Bool),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

/// `/v1/connect/ca/configuration`
pub(super) async fn configuration(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.method == Method::GET {
        let options = agent_backend::ReadOptions { min_index: 0, ..request.read_params()?.to_options() };
        return response::json(&request, &agent_ca::configuration(&request.backend, options).await?);
    }
    request.require_scope(Scope::Operator, Access::Write).await?;
    let fields = request.take_fields(&CONFIGURATION).await?;
    agent_ca::configure(&request.backend, fields.deserialize().map_err(|error| Error::DecodeBody(error.to_string()))?)
        .await?;
    Ok(response::empty())
}

/// `/v1/connect/ca/roots`
pub(super) async fn roots(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let options = request.read_params()?.to_options();
    let is_pem = request.params.non_empty("pem").map_or(Ok(false), parse_bool);
    let is_pem =
        is_pem.map_err(|_| Error::BadRequest("The 'pem' query parameter must be a boolean value".to_owned()))?;
    let reply = request
        .stop
        .run_until_cancelled(agent_ca::roots(&request.backend, options))
        .await
        .ok_or(Error::ShuttingDown)?;
    let reply = reply.map_err(|error| ErrorResponse::with_query_meta(error.into()))?;
    if !is_pem {
        return response::json_with_meta(&request, QueryMeta::new(&reply), &reply.answer);
    }
    let all = reply
        .answer
        .roots
        .iter()
        .flat_map(|root| [&root.root_cert].into_iter().chain(root.intermediate_certs.iter().flatten()));
    let mut response = response::text(StatusCode::OK, all.map(|one| format!("{}\n", one.trim())).collect::<String>());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/pem-certificate-chain"));
    QueryMeta::new(&reply).insert_into(response.headers_mut());
    Ok(response)
}

/// `/v1/agent/connect/ca/roots`
pub(super) async fn cached_roots(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if !request.context.requests.use_cache {
        return roots(request).await;
    }
    cached(
        &request,
        request.context.connect.leaf_certificates.roots(&request.backend, request.read_params()?.to_options()),
    )
    .await
}

/// `/v1/agent/connect/ca/leaf/SERVICE`
pub(super) async fn leaf(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let options = request.read_params()?.to_options();
    let service = request.require_tail("service name")?;
    cached(&request, request.context.connect.leaf_certificates.leaf(&request.backend, &service, options)).await
}

async fn cached<T: Serialize>(
    request: &ApiRequest,
    reading: impl Future<Output = Result<Cached<T>, agent_backend::Error>>,
) -> Result<Response, ErrorResponse> {
    let Cached { reply, age, .. } = request.stop.run_until_cancelled(reading).await.ok_or(Error::ShuttingDown)??;
    Ok(response::from_cache(response::json_with_meta(request, QueryMeta::new(&reply), &reply.answer)?, age))
}
