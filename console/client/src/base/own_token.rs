//! Finds out which token is in use.

use shared_client::{Error, Request};
use shared_cluster::dependents::ANONYMOUS;

use super::json;

pub(crate) const OWN_TOKEN: &str = "/v1/acl/token/self";

/// Returns the accessor ID of the token in use, from a request for [`OWN_TOKEN`]. Consul: the request is refused
/// without a token.
pub(crate) async fn own_accessor(request: Request<'_>) -> Result<String, Error> {
    match json::token(request).await {
        Err(Error::Status { code: 403, .. }) => Ok(ANONYMOUS.to_owned()),
        token => Ok(token?.accessor_id),
    }
}
