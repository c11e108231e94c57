//! `/v1/acl/…`: tokens, policies and roles, and the first token of a cluster.
//!
//! Consul checks the form of a request first, then the token, then the contents. The state checks the contents.

mod bootstrap;
mod policy;
mod role;
mod rules;
mod token;
mod unused;

use agent_acl::{Access, Scope};
use agent_backend::Reply;
use agent_backend::calls::Call;
use agent_store::command::{AclCommand, AclDraft, AclReference, NodeIdentity, ServiceIdentity};
use agent_store::query::AclLink;
use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use shared_api::acl;
use shared_go::unmarshal::{Decoding, Fields, GoType, Struct, TEXT, TEXT_LIST, field, parse};
use uuid::Uuid;

pub(super) use self::bootstrap::bootstrap;
pub(super) use self::policy::{policies, policy, policy_named, put_policy};
pub(super) use self::role::{put_role, role, role_named, roles};
pub(super) use self::rules::{authorize, translate};
pub(super) use self::token::{put_token, self_token, token, tokens};
pub(super) use self::unused::{auth_method, binding_rule, empty_list, legacy, replication};
use super::error::{Error, ErrorResponse};
use super::request::{ApiRequest, ReadParams};
use super::response::{self, QueryMeta};
use super::uuid_param;

/// Far above the size of a policy.
const BODY_BYTES_MAX: usize = 1 << 20;

const LINKS: GoType = GoType::List("[]structs.ACLTokenPolicyLink", &GoType::Struct(&LINK));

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

const SERVICE_IDENTITIES: GoType = GoType::List("[]*structs.ACLServiceIdentity", &GoType::Struct(&SERVICE_IDENTITY));
const NODE_IDENTITIES: GoType = GoType::List("[]*structs.ACLNodeIdentity", &GoType::Struct(&NODE_IDENTITY));

/// Receives the body of a request that creates or changes something. `kind` names it in errors.
async fn read_body(request: &mut ApiRequest, kind: &str, target: &'static Struct) -> Result<Fields, Error> {
    let body = request.take_json(BODY_BYTES_MAX).await?;
    parse(&body, target).map_err(|reason| Error::BadRequest(format!("{kind} decoding failed: {reason}")))
}

/// The fields that tokens and roles share.
fn draft(fields: &Fields) -> Result<AclDraft, Error> {
    let service = |identity: &Fields| ServiceIdentity {
        service: identity.text("ServiceName"),
        datacenters: identity.text_list("Datacenters"),
    };
    let node =
        |identity: &Fields| NodeIdentity { node: identity.text("NodeName"), datacenter: identity.text("Datacenter") };
    Ok(AclDraft {
        description: fields.text("Description"),
        policies: references(fields, "Policies", "policy")?,
        service_identities: fields.objects("ServiceIdentities").iter().map(service).collect(),
        node_identities: fields.objects("NodeIdentities").iter().map(node).collect(),
    })
}

/// Consul: an ID counts before a name.
fn references(fields: &Fields, name: &str, kind: &str) -> Result<Vec<AclReference>, Error> {
    let reference = |link: &Fields| match link.text("ID") {
        id if id.is_empty() => Ok(AclReference::Name(link.text("Name"))),
        id => {
            let failed = |error| Error::RejectedByServer(format!("Error looking up {kind} for id {id:?}: {error}"));
            uuid_param::parse(&id, &format!("acl {kind}")).map(AclReference::Id).map_err(failed)
        }
    };
    fields.objects(name).iter().map(reference).collect()
}

async fn require_write(request: &ApiRequest) -> Result<(), ErrorResponse> {
    let is_allowed = request.require_scope(Scope::Acl, Access::Write).await;
    Ok(is_allowed.map_err(|error| request.as_leader_error(error))?)
}

/// Consul: the errors of reads have the query headers.
async fn require_read(request: &ApiRequest) -> Result<(), ErrorResponse> {
    request.require_scope(Scope::Acl, Access::Read).await.map_err(|error| request.server_error(error))
}

/// Reads after asking for permission.
async fn read<C: Call>(request: &ApiRequest, call: C, params: ReadParams) -> Result<Reply<C::Reply>, ErrorResponse> {
    require_read(request).await?;
    request.read(call, params).await.map_err(ErrorResponse::with_query_meta)
}

/// Reads the entry whose ID the path ends with. `kind` names it in errors.
async fn read_by_id<C: Call>(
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

async fn delete(request: &ApiRequest, command: AclCommand) -> Result<Response, ErrorResponse> {
    request.backend.write(command.into()).await?;
    response::json(request, &true)
}

fn check_tail(request: &ApiRequest, kind: &str) -> Result<(), Error> {
    if request.tail.is_empty() { Err(Error::BadRequest(format!("Missing {kind} ID"))) } else { Ok(()) }
}

/// The ID at the end of the path.
fn id(request: &ApiRequest, kind: &str) -> Result<Uuid, Error> {
    uuid_param::parse(&request.tail, &format!("acl {kind}")).map_err(|error| request.as_leader_error(error))
}

/// Answers with the token or policy that was found. Consul: otherwise status 403, with the query headers.
fn one<T, J: serde::Serialize>(
    request: &ApiRequest,
    reply: &Reply<Option<T>>,
    to_json: impl FnOnce(&T) -> J,
) -> Result<Response, ErrorResponse> {
    let Some(found) = &reply.answer else {
        let mut response = response::text(StatusCode::FORBIDDEN, "ACL not found");
        QueryMeta::new(reply).insert_into(response.headers_mut());
        return Ok(response);
    };
    response::json_with_meta(request, QueryMeta::new(reply), &to_json(found))
}

fn to_links(links: &[AclLink]) -> Vec<acl::Link> {
    links.iter().map(|link| acl::Link { id: link.id.to_string(), name: link.name.clone() }).collect()
}

fn to_service_identities(identities: &[ServiceIdentity]) -> Vec<acl::ServiceIdentity> {
    let identity = |identity: &ServiceIdentity| acl::ServiceIdentity {
        service_name: identity.service.clone(),
        datacenters: identity.datacenters.clone(),
    };
    identities.iter().map(identity).collect()
}

fn to_node_identities(identities: &[NodeIdentity]) -> Vec<acl::NodeIdentity> {
    let identity = |identity: &NodeIdentity| acl::NodeIdentity {
        node_name: identity.node.clone(),
        datacenter: identity.datacenter.clone(),
    };
    identities.iter().map(identity).collect()
}

/// A time as Go writes it: without zeros at the end of the fraction.
fn to_time(micros: i64) -> String {
    Timestamp::from_microsecond(micros).unwrap_or(Timestamp::UNIX_EPOCH).to_string()
}

fn to_base64(hash: [u8; 32]) -> String {
    STANDARD.encode(hash)
}
