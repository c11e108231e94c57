//! The endpoints of ACL policies.

use std::sync::Arc;

use agent_backend::Reply;
use agent_backend::calls::acl::{PolicyList, PolicyRead};
use agent_definitions::acl;
use agent_store::command::AclCommand;
use agent_store::query::AclPolicy;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use shared_api::acl::{Policy, PolicyStub};
use shared_go::unmarshal::{Decoding, INDEX, Struct, TEXT, TEXT_LIST, field};

use super::crud::{check_tail, delete, id, one, read, read_body, read_by_id, require_write, save};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

static POLICY: Struct = Struct {
    name: "",
    go_type: "struct { Hash string; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("ID", TEXT),
        field("Name", TEXT),
        field("Description", TEXT),
        field("Rules", TEXT),
        field("Datacenters", TEXT_LIST),
        field("Hash", TEXT),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

/// `PUT /v1/acl/policy` and `PUT /v1/acl/policy/ID`
pub(crate) async fn put_policy(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let policy: Policy = read_body(&mut request, "Policy", &POLICY).await?;
    if !policy.id.is_empty() && policy.id != request.tail {
        let text = match &*request.tail {
            "" => "Cannot specify the ID when creating a new policy",
            _ => "Policy ID in URL and payload do not match",
        };
        return Err(Error::BadRequest(text.to_owned()).into());
    }
    let saved = save(&request, || acl::policy(Policy { id: request.tail.clone(), ..policy })).await?;
    response::json(&request, &Policy::from(&*saved))
}

/// `/v1/acl/policy/ID`
pub(crate) async fn policy(request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.method {
        Method::GET => {
            let reply = read_by_id(&request, "policy", PolicyRead::Id).await?;
            found(&request, &reply)
        }
        Method::DELETE => {
            check_tail(&request, "policy")?;
            require_write(&request).await?;
            delete(&request, AclCommand::DeletePolicy { id: id(&request, "policy")? }).await
        }
        _ => put_policy(request).await,
    }
}

/// `/v1/acl/policy/name/NAME`
pub(crate) async fn policy_named(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    if request.tail.is_empty() {
        return Err(Error::BadRequest("Missing policy Name".to_owned()).into());
    }
    // Consul's Go client escapes a slash in a policy name twice, so `%2F` is still there after the path was decoded.
    let name = request.tail.replace("%2F", "/");
    found(&request, &read(&request, PolicyRead::Name(name), params).await?)
}

/// `/v1/acl/policies`
pub(crate) async fn policies(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let reply = read(&request, PolicyList, params).await?;
    let stub = |policy: &Arc<AclPolicy>| PolicyStub::from(Policy::from(&**policy));
    let body: Vec<_> = reply.answer.iter().map(stub).collect();
    response::json_with_meta(&request, QueryMeta::new(&reply), &body)
}

fn found(request: &ApiRequest, reply: &Reply<Option<Arc<AclPolicy>>>) -> Result<Response, ErrorResponse> {
    let missing = (StatusCode::NOT_FOUND, "Requested policy does not exist: ACL not found");
    one(request, reply, missing, |policy| Policy::from(&**policy))
}
