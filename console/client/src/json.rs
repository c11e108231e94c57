//! Decodes the JSON that other packages read too.
//!
//! A decoder is compiled for each package and each kind of reader that uses it. These functions let recordings and the
//! doctor share those of the polls.

use console_ui::msg::Msg;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::acl::Token;
use shared_api::agent::AgentMember;
use shared_api::catalog::Node;
use shared_api::login::BindingRule;
use shared_api::operator::KeyringResponse;
use shared_client::{Error, Request};

/// Decodes a line of a recording.
pub fn message(line: &[u8]) -> serde_json::Result<Msg> {
    serde_json::from_slice(line)
}

pub fn members(request: Request<'_>) -> BoxFuture<'_, Result<Vec<AgentMember>, Error>> {
    request.json().boxed()
}

pub fn nodes(request: Request<'_>) -> BoxFuture<'_, Result<Vec<Node>, Error>> {
    request.json().boxed()
}

pub fn token(request: Request<'_>) -> BoxFuture<'_, Result<Token, Error>> {
    request.json().boxed()
}

pub fn tokens(request: Request<'_>) -> BoxFuture<'_, Result<Vec<Token>, Error>> {
    request.json().boxed()
}

pub fn binding_rules(request: Request<'_>) -> BoxFuture<'_, Result<Vec<BindingRule>, Error>> {
    request.json().boxed()
}

pub fn keyring(request: Request<'_>) -> BoxFuture<'_, Result<Vec<KeyringResponse>, Error>> {
    request.json().boxed()
}
