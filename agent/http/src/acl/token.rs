//! Tokens.

use agent_backend::ReadOptions;
use agent_backend::calls::acl::{TokenList, TokenRead};
use agent_backend::writes::AclSet;
use agent_store::command::{AclCommand, AclTokenDraft, upper_case_spelling};
use agent_store::query::AclTokenRow;
use axum::http::Method;
use axum::response::Response;
use jiff::Timestamp;
use shared_api::acl;
use shared_go::unmarshal::{Decoding, Fields, GoType, INDEX, Struct, TEXT, field};
use uuid::Uuid;

use super::{
    LINKS, NODE_IDENTITIES, SERVICE_IDENTITIES, check_tail, delete, draft, one, read, read_body, read_by_id,
    references, require_write, to_base64, to_links, to_node_identities, to_service_identities, to_time,
};
use crate::error::{Error, ErrorResponse};
use crate::request::ApiRequest;
use crate::response::{self, QueryMeta};
use crate::uuid_param;

static TOKEN: Struct = Struct {
    name: "",
    go_type: "struct { ExpirationTTL interface {}; Hash string; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("AccessorID", TEXT),
        field("SecretID", TEXT),
        field("Description", TEXT),
        field("Policies", LINKS),
        field("Roles", LINKS),
        field("ServiceIdentities", SERVICE_IDENTITIES),
        field("NodeIdentities", NODE_IDENTITIES),
        field("Rules", TEXT),
        field("Local", GoType::Bool),
        field("AuthMethod", TEXT),
        field("ExpirationTime", TEXT),
        field("ExpirationTTL", GoType::Duration),
        field("CreateTime", TEXT),
        field("Hash", TEXT),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

/// `PUT /v1/acl/token`
pub(crate) async fn put_token(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(&mut request, "Token", &TOKEN).await?;
    let expires_at = expiration_time(&fields)?;
    require_write(&request).await?;
    let accessor = match fields.text("AccessorID") {
        id if id.is_empty() => Uuid::new_v4(),
        id => parse_accessor(&request, &id)?,
    };
    let mut draft = token_draft(&request, &fields, accessor, expires_at)?;
    if draft.secret.as_str().is_empty() {
        draft.secret = Uuid::new_v4().to_string().into();
    }
    save(&request, AclSet::Create(draft)).await
}

/// `/v1/acl/token/ID` and `/v1/acl/token/ID/clone`
pub(crate) async fn token(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.method {
        Method::GET => {
            let reply = read_by_id(&request, "token", TokenRead::Accessor).await?;
            one(&request, &reply, with_secret)
        }
        Method::DELETE => {
            check_tail(&request, "token")?;
            require_write(&request).await?;
            let accessor = Uuid::try_parse(&request.tail).map_err(|_| {
                let text = "Accessor ID is missing or an invalid UUID".to_owned();
                request.as_leader_error(Error::RejectedByServer(text))
            })?;
            if own_token(&request).await?.is_some_and(|own| own.token.fields.accessor == accessor) {
                let text = "Deletion of the request's authorization token is not permitted".to_owned();
                return Err(request.as_leader_error(Error::RejectedByServer(text)).into());
            }
            delete(&request, AclCommand::DeleteToken { accessor }).await
        }
        _ if request.tail.is_empty() => put_token(request).await,
        _ => match request.tail.strip_suffix("/clone").map(str::to_owned) {
            Some(accessor) => clone(&mut request, &accessor).await,
            None => update(&mut request).await,
        },
    }
}

/// `/v1/acl/token/self`
pub(crate) async fn self_token(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let call = TokenRead::Secret((&*request.token()).into());
    let reply = request.read(call, params).await.map_err(ErrorResponse::with_query_meta)?;
    one(&request, &reply, with_secret)
}

/// `/v1/acl/tokens`
pub(crate) async fn tokens(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let filter = |name| request.params.get(name).unwrap_or_default();
    let call = match TokenList::with_filters(filter("policy"), filter("role"), filter("authmethod")) {
        Ok(call) => call,
        Err(error) => {
            super::require_read(&request).await?;
            return Err(request.server_error(Error::RejectedByServer(error.to_string())));
        }
    };
    let reply = read(&request, call, params).await?;
    let body: Vec<_> = reply.answer.iter().map(|token| to_json(token, None)).collect();
    response::json_with_meta(&request, QueryMeta::new(&reply), &body)
}

async fn update(request: &mut ApiRequest) -> Result<Response, ErrorResponse> {
    let fields = read_body(request, "Token", &TOKEN).await?;
    let expires_at = expiration_time(&fields)?;
    let given = fields.text("AccessorID");
    if !given.is_empty() && given != request.tail {
        return Err(Error::BadRequest("Token Accessor ID in URL and payload do not match".to_owned()).into());
    }
    require_write(request).await?;
    let accessor = parse_accessor(request, &request.tail)?;
    save(request, AclSet::Update(token_draft(request, &fields, accessor, expires_at)?)).await
}

/// Creates a token with everything that another one has, except the IDs.
async fn clone(request: &mut ApiRequest, accessor: &str) -> Result<Response, ErrorResponse> {
    let fields = read_body(request, "Token", &TOKEN).await?;
    require_write(request).await?;
    let accessor = parse_accessor(request, accessor)?;
    let draft = request.backend.draft_of_clone(accessor, fields.text("Description")).await?;
    save(request, AclSet::Create(draft)).await
}

/// The token that the request was sent with. None for the anonymous one.
async fn own_token(request: &ApiRequest) -> Result<Option<AclTokenRow>, ErrorResponse> {
    Ok(request.backend.call(TokenRead::Secret((&*request.token()).into()), ReadOptions::default()).await?.answer)
}

fn parse_accessor(request: &ApiRequest, text: &str) -> Result<Uuid, Error> {
    uuid_param::parse(text, "acl token").map_err(|error| {
        request.as_leader_error(Error::RejectedByServer(format!("Failed acl token lookup by accessor: {error}")))
    })
}

fn expiration_time(fields: &Fields) -> Result<Option<i64>, Error> {
    let text = fields.text("ExpirationTime");
    if text.is_empty() {
        return Ok(None);
    }
    let time: Timestamp = text
        .parse()
        .map_err(|_| Error::BadRequest(format!("Token decoding failed: parsing time {text:?}: it is not RFC 3339")))?;
    Ok(Some(time.as_microsecond()))
}

fn token_draft(
    request: &ApiRequest,
    fields: &Fields,
    accessor: Uuid,
    expires_at: Option<i64>,
) -> Result<AclTokenDraft, Error> {
    let refused = match fields {
        fields if !fields.text("Rules").is_empty() => Some("Rules cannot be specified for this token"),
        fields if !fields.text("AuthMethod").is_empty() => Some("AuthMethod field is disallowed outside of Login"),
        _ => None,
    };
    if let Some(text) = refused {
        return Err(request.as_leader_error(Error::RejectedByServer(text.to_owned())));
    }
    Ok(AclTokenDraft {
        accessor,
        spelling: upper_case_spelling(if request.tail.is_empty() { fields.str("AccessorID") } else { &request.tail }),
        secret: fields.text("SecretID").into(),
        grants: draft(fields)?,
        roles: references(fields, "Roles", "role")?,
        is_local: fields.bool("Local"),
        ttl: fields.number("ExpirationTTL"),
        expires_at,
        now: None,
    })
}

async fn save(request: &ApiRequest, write: AclSet<AclTokenDraft>) -> Result<Response, ErrorResponse> {
    response::json(request, &with_secret(&request.backend.apply(write).await?))
}

/// The servers hide the secret from those who may only read.
fn with_secret(row: &AclTokenRow) -> acl::Token {
    to_json(row, Some(row.token.fields.secret.as_str().to_owned()))
}

pub(super) fn to_json(row: &AclTokenRow, secret: Option<String>) -> acl::Token {
    let fields = &row.token.fields;
    acl::Token {
        id: None,
        accessor_id: fields.accessor_id(),
        secret_id: secret,
        description: fields.description.clone(),
        policies: to_links(&row.policies),
        roles: to_links(&row.roles),
        service_identities: to_service_identities(&fields.grants.service_identities),
        node_identities: to_node_identities(&fields.grants.node_identities),
        local: fields.is_local,
        expiration_time: fields.expires_at.map(to_time),
        create_time: to_time(fields.create_time),
        hash: to_base64(fields.hash()),
        create_index: row.token.create_index,
        modify_index: row.token.modify_index,
    }
}
