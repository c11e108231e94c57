//! `/v1/acl/replication`, and the legacy ACL endpoints from before Consul 1.4, which are not supported.

use axum::response::Response;

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// Refuses a request to the legacy ACL API from before Consul 1.4.
pub(crate) async fn legacy(_: ApiRequest) -> Result<Response, ErrorResponse> {
    Err(Error::NotImplemented("tokens of Consul before 1.4").into())
}

/// `/v1/acl/replication`. Needs no token.
pub(crate) async fn replication(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.check_consistency()?;
    response::json(&request, &request.backend.replication_status().await?)
}
