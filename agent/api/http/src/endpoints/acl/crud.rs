//! The steps and body fields that the handlers of all ACL objects share: parse, read, save and delete.

use std::fmt::Display;

use agent_backend::writes::Write;
use agent_backend::{Call, Reply};
use agent_definitions::acl::AclError;
use agent_store::command::AclCommand;
use axum::http::StatusCode;
use axum::response::Response;
use serde::de::DeserializeOwned;
use shared_acl::{Access, Scope};
use shared_go::unmarshal::{Decoding, GoType, Struct, TEXT, TEXT_LIST, field, parse};
use uuid::Uuid;

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::{ApiRequest, ReadParams};
use crate::handler::response::{self, QueryMeta};
use crate::handler::uuid_param;

pub(super) const LINKS: GoType = GoType::List("[]structs.ACLTokenPolicyLink", &GoType::Struct(&LINK));

static LINK: Struct = Struct {
    name: "ACLTokenPolicyLink",
    go_type: "structs.ACLTokenPolicyLink",
    decoding: Decoding::Inline,
    fields: &[field("ID", TEXT), field("Name", TEXT)],
};

static SERVICE_IDENTITY: Struct = Struct {
    name: "ACLServiceIdentity",
    go_type: "structs.ACLServiceIdentity",
    decoding: Decoding::Inline,
    fields: &[field("ServiceName", TEXT), field("Datacenters", TEXT_LIST)],
};

static NODE_IDENTITY: Struct = Struct {
    name: "ACLNodeIdentity",
    go_type: "structs.ACLNodeIdentity",
    decoding: Decoding::Inline,
    fields: &[field("NodeName", TEXT), field("Datacenter", TEXT)],
};

pub(super) static TEMPLATE_VARIABLES: Struct = Struct {
    name: "ACLTemplatedPolicyVariables",
    go_type: "structs.ACLTemplatedPolicyVariables",
    decoding: Decoding::Inline,
    fields: &[field("Name", TEXT)],
};

static TEMPLATED_POLICY: Struct = Struct {
    name: "ACLTemplatedPolicy",
    go_type: "structs.ACLTemplatedPolicy",
    decoding: Decoding::Inline,
    fields: &[
        field("TemplateID", TEXT),
        field("TemplateName", TEXT),
        field("TemplateVariables", GoType::Struct(&TEMPLATE_VARIABLES)),
        field("Datacenters", TEXT_LIST),
    ],
};

pub(super) const TEMPLATED_POLICIES: GoType =
    GoType::List("structs.ACLTemplatedPolicies", &GoType::Struct(&TEMPLATED_POLICY));
pub(super) const SERVICE_IDENTITIES: GoType =
    GoType::List("[]*structs.ACLServiceIdentity", &GoType::Struct(&SERVICE_IDENTITY));
pub(super) const NODE_IDENTITIES: GoType = GoType::List("[]*structs.ACLNodeIdentity", &GoType::Struct(&NODE_IDENTITY));

/// Receives the body of a request that creates or changes something. `kind` names it in errors.
pub(super) async fn read_body<T: DeserializeOwned>(
    request: &mut ApiRequest,
    kind: &str,
    target: &'static Struct,
) -> Result<T, Error> {
    let body = request.take_json().await?;
    let failed = |reason: &dyn Display| Error::BadRequest(format!("{kind} decoding failed: {reason}"));
    parse(&body, target).map_err(|reason| failed(&reason))?.deserialize().map_err(|reason| failed(&reason))
}

/// Requires `acl:write`, then validates the ACL object with `define`, and writes it.
pub(super) async fn save<W: Write>(
    request: &ApiRequest,
    define: impl FnOnce() -> Result<W, AclError>,
) -> Result<W::Reply, ErrorResponse> {
    require_write(request).await?;
    Ok(request.edit(define().map_err(|error| rejected(request, &error))?).await?)
}

pub(super) fn rejected(request: &ApiRequest, reason: &dyn Display) -> Error {
    request.as_leader_error(Error::RejectedByServer(reason.to_string()))
}

pub(super) async fn require_write(request: &ApiRequest) -> Result<(), ErrorResponse> {
    let is_allowed = request.require_scope(Scope::Acl, Access::Write).await;
    Ok(is_allowed.map_err(|error| request.as_leader_error(error))?)
}

/// Refuses a token without `acl:read`. Consul: the errors of reads have the query headers.
pub(super) async fn require_read(request: &ApiRequest) -> Result<(), ErrorResponse> {
    request.require_scope(Scope::Acl, Access::Read).await.map_err(|error| request.server_error(error))
}

/// Performs a read of ACL objects after checking that the token has `acl:read`.
pub(super) async fn read<C: Call>(
    request: &ApiRequest,
    call: C,
    params: ReadParams,
) -> Result<Reply<C::Reply>, ErrorResponse> {
    require_read(request).await?;
    request.read(call, params).await.map_err(ErrorResponse::with_query_meta)
}

/// Reads the entry whose ID the path ends with. `kind` names it in errors.
pub(super) async fn read_by_id<C: Call>(
    request: &ApiRequest,
    kind: &str,
    call: fn(Uuid) -> C,
) -> Result<Reply<C::Reply>, ErrorResponse> {
    let params = request.read_params()?;
    check_tail(request, kind)?;
    require_read(request).await?;
    let id = id(request, kind).map_err(ErrorResponse::with_query_meta)?;
    request.read(call(id), params).await.map_err(ErrorResponse::with_query_meta)
}

pub(super) async fn delete(request: &ApiRequest, command: AclCommand) -> Result<Response, ErrorResponse> {
    request.write_edit(command.into()).await?;
    response::json(request, &true)
}

pub(super) fn check_tail(request: &ApiRequest, kind: &str) -> Result<(), Error> {
    if request.tail.is_empty() { Err(Error::BadRequest(format!("Missing {kind} ID"))) } else { Ok(()) }
}

/// The ID at the end of the path.
pub(super) fn id(request: &ApiRequest, kind: &str) -> Result<Uuid, Error> {
    uuid_param::parse(&request.tail, &format!("acl {kind}")).map_err(|error| request.as_leader_error(error))
}

/// Answers with the entry that was found, or else with `missing` and the query headers.
pub(super) fn one<T, J: serde::Serialize>(
    request: &ApiRequest,
    reply: &Reply<Option<T>>,
    (status, missing): (StatusCode, &'static str),
    to_json: impl FnOnce(&T) -> J,
) -> Result<Response, ErrorResponse> {
    let Some(found) = &reply.answer else {
        let mut response = response::text(status, missing);
        QueryMeta::new(reply).insert_into(response.headers_mut());
        return Ok(response);
    };
    response::json_with_meta(request, QueryMeta::new(reply), &to_json(found))
}
