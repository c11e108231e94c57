//! The first token of a cluster.

use agent_backend::writes::acl::Bootstrap;
use axum::response::Response;
use shared_api::acl::Token;
use shared_go::unmarshal::{self, Decoding, Struct, TEXT, field};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

static BODY: Struct = Struct {
    name: "BootstrapRequest",
    go_type: "api.BootstrapRequest",
    decoding: Decoding::Lenient,
    fields: &[field("BootstrapSecret", TEXT)],
};

/// `/v1/acl/bootstrap`, which needs no token. To permit a further bootstrap, the leader reads the index from its file
/// `acl-bootstrap-reset`.
pub(crate) async fn bootstrap(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let body = request.take_json().await?;
    let fields = (!body.trim_ascii().is_empty()).then(|| unmarshal::parse(&body, &BODY)).transpose()?;
    let write = Bootstrap::new(fields.unwrap_or_default().str("BootstrapSecret"));
    match request.backend.apply(write.map_err(|error| Error::BadRequest(error.to_string()))?).await? {
        Ok(row) => {
            // Reply with the secret that the servers stored: Consul servers before 1.15 ignore `BootstrapSecret` and
            // choose their own.
            let token = Token::from(&row);
            response::json(&request, &Token { id: token.secret_id.clone(), ..token })
        }
        Err(refusal) => {
            let text = request.as_leader_error(Error::RejectedByServer(refusal.to_string())).to_string();
            Err(Error::AclBootstrapped(text).into())
        }
    }
}
