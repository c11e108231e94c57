//! Parts of Consul's access control that do not exist here: replication from another datacenter, and the API of before
//! Consul 1.4.

use axum::response::Response;
use shared_api::acl::Replication;

use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response;

/// Go's zero time.
const NEVER: &str = "0001-01-01T00:00:00Z";

/// The API of before Consul 1.4.
pub(crate) async fn legacy(_: ApiRequest) -> Result<Response, ErrorResponse> {
    Err(Error::NotImplemented("tokens of Consul before 1.4").into())
}

/// `/v1/acl/replication`. Needs no token.
pub(crate) async fn replication(request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.check_consistency()?;
    let (last_success, last_error) = (NEVER.to_owned(), NEVER.to_owned());
    response::json(&request, &Replication { last_success, last_error, ..Replication::default() })
}
