//! Parts of Consul's access control that do not exist here: authentication methods, replication from another
//! datacenter, and the API of before Consul 1.4. Reads are answered as by a Consul without any, writes are refused.

use axum::http::{Method, StatusCode};
use axum::response::Response;
use shared_api::acl::Replication;

use super::{require_read, require_write};
use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response::{self, QueryMeta};

/// Go's zero time.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// `/v1/acl/auth-methods` and `/v1/acl/binding-rules`
pub(crate) async fn empty_list(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.read_params()?;
    require_read(&request).await?;
    let known_leader = !request.context.backend.status().leader.is_empty();
    response::json_with_meta(&request, QueryMeta::of_gossip(1, known_leader), &[(); 0])
}

/// `/v1/acl/auth-method…`
pub(crate) async fn auth_method(request: ApiRequest) -> Result<Response, ErrorResponse> {
    none(request, "authentication methods").await
}

/// `/v1/acl/binding-rule…`
pub(crate) async fn binding_rule(request: ApiRequest) -> Result<Response, ErrorResponse> {
    none(request, "binding rules").await
}

async fn none(request: ApiRequest, name: &'static str) -> Result<Response, ErrorResponse> {
    if request.method != Method::GET {
        require_write(&request).await?;
        return Err(Error::NotImplemented(name).into());
    }
    request.read_params()?;
    require_read(&request).await?;
    Ok(response::status(StatusCode::NOT_FOUND))
}

/// The API of before Consul 1.4, `login` and `logout`.
pub(crate) async fn legacy(_: ApiRequest) -> Result<Response, ErrorResponse> {
    Err(Error::NotImplemented("tokens of authentication methods and of Consul before 1.4").into())
}

/// `/v1/acl/replication`. Needs no token.
pub(crate) async fn replication(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.check_consistency()?;
    let (last_success, last_error) = (NEVER.to_owned(), NEVER.to_owned());
    response::json(&request, &Replication { last_success, last_error, ..Replication::default() })
}
