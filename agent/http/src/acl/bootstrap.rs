//! The first token of a cluster.

use agent_backend::writes::acl::Bootstrap;
use axum::response::Response;
use shared_api::acl::Token;
use uuid::Uuid;

use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response;

/// `/v1/acl/bootstrap`. Needs no token. The leader adds the index from the file of its operator.
pub(crate) async fn bootstrap(request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.backend.apply(Bootstrap { accessor: Uuid::new_v4(), secret: Uuid::new_v4() }).await? {
        Ok(row) => {
            // HashiCorp's servers choose the secret themselves.
            let token = Token::from(&row);
            response::json(&request, &Token { id: token.secret_id.clone(), ..token })
        }
        Err(refusal) => {
            let text = request.as_leader_error(Error::RejectedByServer(refusal.to_string())).to_string();
            Err(Error::AclBootstrapped(text).into())
        }
    }
}
