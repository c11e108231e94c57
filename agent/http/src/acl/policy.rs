//! Policies.

use std::sync::Arc;

use agent_acl::Rules;
use agent_backend::Reply;
use agent_backend::calls::acl::{PolicyList, PolicyRead};
use agent_backend::writes::AclSet;
use agent_store::command::{AclCommand, AclPolicyFields};
use agent_store::query::AclPolicy;
use axum::http::Method;
use axum::response::Response;
use shared_api::acl;
use shared_go::unmarshal::{Decoding, Fields, INDEX, Struct, TEXT, TEXT_LIST, field};
use uuid::Uuid;

use super::{check_tail, delete, id, one, read, read_body, read_by_id, require_write, to_base64};
use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response::{self, QueryMeta};
use crate::uuid_param;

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

/// `PUT /v1/acl/policy`
pub(crate) async fn put_policy(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, "Policy", &POLICY).await?;
    if !fields.text("ID").is_empty() {
        return Err(Error::BadRequest("Cannot specify the ID when creating a new policy".to_owned()).into());
    }
    require_write(&request).await?;
    save(&request, AclSet::Create(policy_fields(&fields, Uuid::new_v4()))).await
}

/// `/v1/acl/policy/ID`
pub(crate) async fn policy(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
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
        _ if request.tail.is_empty() => put_policy(request).await,
        _ => {
            let fields = read_body(&mut request, "Policy", &POLICY).await?;
            let given = fields.text("ID");
            if !given.is_empty() && given != request.tail {
                return Err(Error::BadRequest("Policy ID in URL and payload do not match".to_owned()).into());
            }
            require_write(&request).await?;
            let id = uuid_param::parse(&request.tail, "policy");
            let id =
                id.map_err(|_| request.as_leader_error(Error::RejectedByServer("Policy ID invalid UUID".into())))?;
            save(&request, AclSet::Update(policy_fields(&fields, id))).await
        }
    }
}

/// `/v1/acl/policy/name/NAME`
pub(crate) async fn policy_named(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    if request.tail.is_empty() {
        return Err(Error::BadRequest("Missing policy Name".to_owned()).into());
    }
    found(&request, &read(&request, PolicyRead::Name(request.tail.clone()), params).await?)
}

/// `/v1/acl/policies`
pub(crate) async fn policies(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let reply = read(&request, PolicyList, params).await?;
    let stub = |policy: &Arc<AclPolicy>| {
        let AclPolicyFields { id, name, description, datacenters, .. } = &policy.fields;
        acl::PolicyStub {
            id: id.to_string(),
            name: name.clone(),
            description: description.clone(),
            datacenters: (!datacenters.is_empty()).then(|| datacenters.clone()),
            hash: to_base64(policy.fields.hash()),
            create_index: policy.create_index,
            modify_index: policy.modify_index,
        }
    };
    let body: Vec<_> = reply.answer.iter().map(stub).collect();
    response::json_with_meta(&request, QueryMeta::new(&reply), &body)
}

fn found(request: &ApiRequest, reply: &Reply<Option<Arc<AclPolicy>>>) -> Result<Response, ErrorResponse> {
    one(request, reply, |policy| to_json(policy))
}

async fn save(request: &ApiRequest, write: AclSet<AclPolicyFields>) -> Result<Response, ErrorResponse> {
    let (AclSet::Create(fields) | AclSet::Update(fields)) = &write;
    // Not in the state: servers of different versions could disagree about a text.
    let parsed = Rules::parse(&fields.rules).map_err(|error| Error::RejectedByServer(error.to_string()));
    parsed.map_err(|error| request.as_leader_error(error))?;
    response::json(request, &to_json(&*request.backend.apply(write).await?))
}

fn policy_fields(fields: &Fields, id: Uuid) -> AclPolicyFields {
    AclPolicyFields {
        id,
        name: fields.text("Name"),
        description: fields.text("Description"),
        rules: fields.text("Rules"),
        datacenters: fields.text_list("Datacenters"),
    }
}

fn to_json(policy: &AclPolicy) -> acl::Policy {
    let AclPolicyFields { id, name, description, rules, datacenters } = policy.fields.clone();
    acl::Policy {
        id: id.to_string(),
        name,
        description,
        rules,
        datacenters,
        hash: to_base64(policy.fields.hash()),
        create_index: policy.create_index,
        modify_index: policy.modify_index,
    }
}
