//! `/v1/agent/token/…`: sets the tokens that this agent uses itself.

use agent_backend::acl::agent_tokens::TokenKind;
use axum::response::Response;
use shared_go::unmarshal::{Decoding, Struct, TEXT, field};

use crate::handler::access::Needs;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

static BODY: Struct = Struct {
    name: "AgentToken",
    go_type: "api.AgentToken",
    decoding: Decoding::Inline,
    fields: &[field("Token", TEXT)],
};

pub(crate) async fn set(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    if !request.backend.has_access_control() {
        return Err(Error::AclsDisabled.into());
    }
    let body = request.take_fields(&BODY).await;
    let kind = TokenKind::parse(&request.tail);
    // A client agent that still lacks its TLS certificate first tries to fetch one with the new token, since the
    // caller's token may lack `node:write`.
    if let (Ok(body), Some(TokenKind::Agent | TokenKind::Default)) = (&body, kind) {
        request.backend.offer_token(&body.text("Token")).await;
    }
    request.require_needed(Needs::AgentWrite).await?;
    let body = body.map_err(|error| match error {
        Error::DecodeBody(_) => Error::BadRequest(error.to_string()),
        other => other,
    })?;
    let kind = kind.ok_or_else(|| Error::UnknownToken(request.tail.clone()))?;
    let tokens = request.context.backend.agent_tokens().clone();
    let secret = body.text("Token");
    let kept = tokio::task::spawn_blocking(move || tokens.set(kind, &secret)).await;
    let kept = kept.map_err(std::io::Error::other).and_then(|kept| kept);
    kept.map_err(|error| Error::Control(format!("failed to persist tokens to disk: {error}")))?;
    tracing::info!(target: "agent", token = request.tail, "Updated agent's ACL token");
    // Services and checks that the old token could not register may be registered now.
    if matches!(kind, TokenKind::Agent | TokenKind::Default | TokenKind::ConfigFileServiceRegistration) {
        request.context.local.request_sync();
    }
    Ok(response::empty())
}
