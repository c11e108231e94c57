//! `/v1/catalog/register` and `/v1/catalog/deregister`: direct writes to the catalog, for nodes without an agent.
//!
//! `agent_definitions::catalog` validates the body and creates the command.

use agent_definitions::DefinitionError;
use agent_definitions::catalog::{DEREGISTRATION, REGISTRATION, deregistration, registration};
use agent_store::command::Command;
use axum::response::Response;
use shared_acl::{Access, Authorizer, Resource};
use shared_go::unmarshal::{Fields, Struct};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

pub(crate) async fn register(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, &REGISTRATION).await?;
    let command = match registration(&fields, request.backend.datacenter()) {
        Ok(registration) => registration.into(),
        Err(DefinitionError::Unsupported(what)) => return Err(Error::NotImplemented(what).into()),
        Err(DefinitionError::Malformed(reason)) => return Err(Error::DecodeBody(reason).into()),
        Err(error) => {
            // Consul 1.8.7 detects some invalid registrations only in its state store, after it has checked the
            // permissions. A token without `node:write` therefore gets a denial instead of these errors.
            let may = |token: &Authorizer| match error {
                DefinitionError::InvalidInState(_) => token.require(Resource::Node, fields.str("Node"), Access::Write),
                _ => Ok(()),
            };
            let text = error.to_string();
            return Err(request.invalid_contents(Error::RejectedByServer(text), may).await.into());
        }
    };
    write(&request, command).await
}

pub(crate) async fn deregister(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, &DEREGISTRATION).await?;
    let what =
        deregistration(&fields).map_err(|error| request.as_leader_error(Error::RejectedByServer(error.to_string())))?;
    write(&request, Command::Deregister(what)).await
}

/// Reads the body, whose `Datacenter` overrides `?dc=`. As in Consul, the error for the unknown field `Namespace` adds
/// that namespaces are an Enterprise feature.
async fn read_body(request: &mut ApiRequest, target: &'static Struct) -> Result<Fields, Error> {
    let fields = request.take_fields(target).await.map_err(|error| match error {
        Error::DecodeBody(reason) if reason.ends_with("unknown field \"Namespace\"") => {
            Error::DecodeBody(format!("{reason} - Namespaces are a Consul Enterprise feature"))
        }
        other => other,
    })?;
    if !fields.str("Datacenter").is_empty() {
        request.backend = request.backend.clone().in_datacenter(fields.str("Datacenter"));
    }
    Ok(fields)
}

/// Sends the command to the leader.
async fn write(request: &ApiRequest, command: Command) -> Result<Response, ErrorResponse> {
    request.backend.write(command).await?;
    response::json(request, &true)
}
