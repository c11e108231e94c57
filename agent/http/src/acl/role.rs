//! Roles.

use agent_backend::Reply;
use agent_backend::calls::acl::{RoleList, RoleRead};
use agent_backend::writes::AclSet;
use agent_store::command::{AclCommand, AclRoleDraft};
use agent_store::query::AclRoleRow;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use shared_api::acl;
use shared_go::unmarshal::{Decoding, Fields, INDEX, Struct, TEXT, field};
use uuid::Uuid;

use super::{
    LINKS, NODE_IDENTITIES, SERVICE_IDENTITIES, check_tail, delete, draft, id, read, read_body, read_by_id,
    require_write, to_base64, to_links, to_node_identities, to_service_identities,
};
use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response::{self, QueryMeta};
use crate::uuid_param;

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
        field("Hash", TEXT),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

/// `PUT /v1/acl/role`
pub(crate) async fn put_role(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, "Role", &ROLE).await?;
    check_id(&request, &fields)?;
    require_write(&request).await?;
    save(&request, AclSet::Create(role_draft(&fields, Uuid::new_v4())?)).await
}

/// `/v1/acl/role/ID`
pub(crate) async fn role(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.method {
        Method::GET => found(&request, &read_by_id(&request, "role", RoleRead::Id).await?),
        Method::DELETE => {
            check_tail(&request, "role")?;
            require_write(&request).await?;
            delete(&request, AclCommand::DeleteRole { id: id(&request, "role")? }).await
        }
        _ if request.tail.is_empty() => put_role(request).await,
        _ => {
            let fields = read_body(&mut request, "Role", &ROLE).await?;
            check_id(&request, &fields)?;
            require_write(&request).await?;
            let id = uuid_param::parse(&request.tail, "role");
            let id = id.map_err(|_| request.as_leader_error(Error::RejectedByServer("Role ID invalid UUID".into())))?;
            save(&request, AclSet::Update(role_draft(&fields, id)?)).await
        }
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
    let body: Vec<_> = reply.answer.iter().map(to_json).collect();
    response::json_with_meta(&request, QueryMeta::new(&reply), &body)
}

fn check_id(request: &ApiRequest, fields: &Fields) -> Result<(), Error> {
    match fields.text("ID") {
        id if id.is_empty() || id == request.tail => Ok(()),
        _ => Err(Error::BadRequest("Role ID in URL and payload do not match".to_owned())),
    }
}

/// Consul: a role that does not exist is 404, a token or policy 403.
fn found(request: &ApiRequest, reply: &Reply<Option<AclRoleRow>>) -> Result<Response, ErrorResponse> {
    match &reply.answer {
        Some(role) => response::json_with_meta(request, QueryMeta::new(reply), &to_json(role)),
        None => Ok(response::status(StatusCode::NOT_FOUND)),
    }
}

async fn save(request: &ApiRequest, write: AclSet<AclRoleDraft>) -> Result<Response, ErrorResponse> {
    response::json(request, &to_json(&request.backend.apply(write).await?))
}

fn role_draft(fields: &Fields, id: Uuid) -> Result<AclRoleDraft, Error> {
    Ok(AclRoleDraft { id, name: fields.text("Name"), grants: draft(fields)? })
}

fn to_json(row: &AclRoleRow) -> acl::Role {
    let fields = &row.role.fields;
    acl::Role {
        id: fields.id.to_string(),
        name: fields.name.clone(),
        description: fields.description.clone(),
        policies: to_links(&row.policies),
        service_identities: to_service_identities(&fields.grants.service_identities),
        node_identities: to_node_identities(&fields.grants.node_identities),
        hash: to_base64(fields.hash()),
        create_index: row.role.create_index,
        modify_index: row.role.modify_index,
    }
}
