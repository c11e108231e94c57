//! `/v1/operator/keyring`: lists, installs, activates and removes the gossip encryption keys of all members.
//!
//! Only servers are in both pools, so a client sends the request to one.

use agent_backend::keyring::KeyringOperation;
use agent_swim::key_query::KeyAction;
use axum::http::Method;
use axum::response::Response;
use shared_acl::{Access, Scope};
use shared_api::operator::KeyringResponse;
use shared_go::strconv;
use shared_go::unmarshal::{Decoding, GoType, Struct, TEXT, field};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// Consul's maximum of `?relay-factor=`: the number of members that relay a response.
const RELAYS_MAX: u8 = 5;

static BODY: Struct = Struct {
    name: "keyringArgs",
    go_type: "agent.keyringArgs",
    decoding: Decoding::Inline,
    fields: &[
        field("Key", TEXT),
        field("Token", TEXT),
        field("RelayFactor", GoType::Integer("uint8", 0, u8::MAX as i128)),
        field("LocalOnly", GoType::Bool),
    ],
};

/// An invalid query parameter, in Consul's words.
#[derive(Debug, thiserror::Error)]
enum ParameterError {
    #[error("Error parsing relay factor: {0}")]
    RelayFactor(strconv::Error),
    #[error("Invalid relay-factor: Relay factor must be in range: [0, {RELAYS_MAX}]")]
    RelayFactorRange,
    #[error("Error parsing local-only: {0}")]
    LocalOnly(strconv::Error),
    #[error("Invalid use of local-only: local-only can only be set for list requests")]
    LocalChange,
}

pub(crate) async fn keyring(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let action = match request.method {
        Method::POST => KeyAction::Install,
        Method::PUT => KeyAction::Use,
        Method::DELETE => KeyAction::Remove,
        _ => KeyAction::List,
    };
    let mut key = String::new();
    if action != KeyAction::List {
        let body = request.take_fields(&BODY).await.map_err(|error| match error {
            Error::DecodeBody(_) => Error::BadRequest(error.to_string()),
            other => other,
        })?;
        key = body.text("Key");
    }
    let bad_request = |error: ParameterError| Error::BadRequest(error.to_string());
    let relay_factor = relay_factor(&request).map_err(bad_request)?;
    let local_only = local_only(&request, action == KeyAction::List).map_err(bad_request)?;
    let responses = query_pools(&request, action, &key, relay_factor, local_only).await?;
    if let Some(text) = error_text(&responses) {
        return Err(Error::Keyring(text).into());
    }
    if action == KeyAction::List { response::json(&request, &responses) } else { Ok(response::empty()) }
}

async fn query_pools(
    request: &ApiRequest,
    action: KeyAction,
    key: &str,
    relay_factor: u8,
    local_only: bool,
) -> Result<Vec<KeyringResponse>, Error> {
    let context = &request.context;
    let access = if action == KeyAction::List { Access::Read } else { Access::Write };
    request.require_scope(Scope::Keyring, access).await?;
    let operation = KeyringOperation { action, key, relay_factor };
    if context.node.is_server {
        Ok(operation.run(&request.backend, &context.lan, local_only).await)
    } else {
        Ok(operation.send(&request.backend, local_only).await?)
    }
}

/// The errors of both pools in Consul's format and order; none without errors.
fn error_text(responses: &[KeyringResponse]) -> Option<String> {
    let mut errors = Vec::new();
    for response in responses.iter().filter(|response| !response.error.is_empty()) {
        let pool = if response.wan { "WAN".to_owned() } else { format!("{} (LAN)", response.datacenter) };
        errors.push(format!("{pool} error: {}", response.error));
        errors.extend(response.messages.iter().map(|(node, message)| format!("{node}: {message}")));
    }
    let head = match errors.len() {
        0 => return None,
        1 => "1 error occurred:".to_owned(),
        count => format!("{count} errors occurred:"),
    };
    let lines: String = errors.iter().map(|error| format!("\t* {error}\n")).collect();
    Some(format!("{head}\n{lines}\n"))
}

fn relay_factor(request: &ApiRequest) -> Result<u8, ParameterError> {
    let Some(text) = request.params.non_empty("relay-factor") else { return Ok(0) };
    let number = strconv::atoi(text).map_err(ParameterError::RelayFactor)?;
    u8::try_from(number).ok().filter(|factor| *factor <= RELAYS_MAX).ok_or(ParameterError::RelayFactorRange)
}

fn local_only(request: &ApiRequest, is_list: bool) -> Result<bool, ParameterError> {
    let Some(text) = request.params.non_empty("local-only") else { return Ok(false) };
    let local = strconv::parse_bool(text).map_err(ParameterError::LocalOnly)?;
    if local && !is_list {
        return Err(ParameterError::LocalChange);
    }
    Ok(local)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn errors_of_both_pools_are_combined() {
        let failed = |wan, node: &str| KeyringResponse {
            wan,
            datacenter: "dc1".to_owned(),
            messages: BTreeMap::from([(node.to_owned(), "no".to_owned())]),
            error: "1/1 nodes reported failure".to_owned(),
            ..KeyringResponse::default()
        };
        assert_eq!(
            error_text(&[failed(true, "one.dc1"), failed(false, "one")]).as_deref(),
            Some(
                "4 errors occurred:\n\t* WAN error: 1/1 nodes reported failure\n\t* one.dc1: no\n\
                 \t* dc1 (LAN) error: 1/1 nodes reported failure\n\t* one: no\n\n"
            )
        );
        assert_eq!(error_text(&[KeyringResponse::default()]), None);
    }

    #[test]
    fn key_is_read_from_the_body() {
        let check = |body: &str, expected: Result<&str, &str>| {
            let read = shared_go::unmarshal::parse(body.as_bytes(), &BODY)
                .map(|body| body.text("Key"))
                .map_err(|error| error.to_string());
            assert_eq!(read, expected.map(str::to_owned).map_err(str::to_owned), "{body}");
        };
        check(r#"{"kEY":"a","Token":"x","RelayFactor":5,"LocalOnly":false}"#, Ok("a"));
        check("{}", Ok(""));
        check("", Err("EOF"));
        check(r#"{"Kex":1}"#, Err(r#"json: unknown field "Kex""#));
        let wrong = "json: cannot unmarshal number 300 into Go struct field keyringArgs.RelayFactor of type uint8";
        check(r#"{"RelayFactor":300}"#, Err(wrong));
    }
}
