//! Decodes the JSON types that other packages need too.
//!
//! A decoder is compiled again for each package and each kind of reader that uses it. Through these functions,
//! recordings and the doctor reuse the decoders that this package compiles for its polls.

use console_ui::messages::Msg;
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
