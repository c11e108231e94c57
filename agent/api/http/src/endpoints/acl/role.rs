//! The endpoints of ACL roles.

use agent_backend::Reply;
use agent_backend::calls::acl::{RoleList, RoleRead};
use agent_definitions::acl;
use agent_store::command::AclCommand;
use agent_store::query::AclRoleRow;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use shared_api::acl::Role;
use shared_go::unmarshal::{Decoding, INDEX, Struct, TEXT, field};

use super::crud::{
    LINKS, NODE_IDENTITIES, SERVICE_IDENTITIES, TEMPLATED_POLICIES, check_tail, delete, id, one, read, read_body,
    read_by_id, require_write, save,
};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

static ROLE: Struct = Struct {
    name: "",
    go_type: "struct { Hash string; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("ID", TEXT),
        field("Name", TEXT),
        field("Description", TEXT),
        field("Policies", LINKS),
        field("ServiceIdentities", SERVICE_IDENTITIES),
        field("NodeIdentities", NODE_IDENTITIES),
        field("TemplatedPolicies", TEMPLATED_POLICIES),
        field("Hash", TEXT),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

/// `PUT /v1/acl/role` and `PUT /v1/acl/role/ID`
pub(crate) async fn put_role(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let role: Role = read_body(&mut request, "Role", &ROLE).await?;
    if !role.id.is_empty() && role.id != request.tail {
        return Err(Error::BadRequest("Role ID in URL and payload do not match".to_owned()).into());
    }
    let saved = save(&request, || acl::role(Role { id: request.tail.clone(), ..role })).await?;
    response::json(&request, &Role::from(&saved))
}

/// `/v1/acl/role/ID`
pub(crate) async fn role(request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.method {
        Method::GET => found(&request, &read_by_id(&request, "role", RoleRead::Id).await?),
        Method::DELETE => {
            check_tail(&request, "role")?;
            require_write(&request).await?;
            delete(&request, AclCommand::DeleteRole { id: id(&request, "role")? }).await
        }
        _ => put_role(request).await,
    }
}

/// `/v1/acl/role/name/NAME`
pub(crate) async fn role_named(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    if request.tail.is_empty() {
        return Err(Error::BadRequest("Missing role Name".to_owned()).into());
    }
    found(&request, &read(&request, RoleRead::Name(request.tail.clone()), params).await?)
}

/// `/v1/acl/roles`
pub(crate) async fn roles(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let policy = request.params.get("policy").and_then(agent_backend::id::filter);
    let reply = read(&request, RoleList { policy }, params).await?;
    let body: Vec<_> = reply.answer.iter().map(Role::from).collect();
    response::json_with_meta(&request, QueryMeta::new(&reply), &body)
}

fn found(request: &ApiRequest, reply: &Reply<Option<AclRoleRow>>) -> Result<Response, ErrorResponse> {
    let missing = (StatusCode::NOT_FOUND, "Requested role does not exist: ACL not found");
    one(request, reply, missing, |role| Role::from(role))
}
