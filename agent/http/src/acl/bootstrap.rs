//! The first token of a cluster.

use agent_store::command::{AclCommand, AclOutcome};
use axum::response::Response;
use uuid::Uuid;

use super::token::to_json;
use super::write;
use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response;

/// `/v1/acl/bootstrap`. Needs no token. The leader adds the index from the file of its operator.
pub(crate) async fn bootstrap(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let secret = Uuid::new_v4().to_string();
    let command = AclCommand::Bootstrap { accessor: Uuid::new_v4(), secret: secret.clone().into(), reset_index: 0 };
    match write(&request, command).await? {
        AclOutcome::Token(token) => {
            let mut token = to_json(&token, Some(secret.clone()));
            token.id = Some(secret);
            response::json(&request, &token)
        }
        // The index permits another first token, from a file of the leader.
        AclOutcome::Bootstrapped { reset_index } => {
            let text = format!("ACL bootstrap no longer allowed (reset index: {reset_index})");
            let text = request.as_leader_error(Error::RejectedByServer(text)).to_string();
            Err(Error::AclBootstrapped(text).into())
        }
        _ => Err(Error::WrongAnswerType.into()),
    }
}
