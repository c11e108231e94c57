//! The endpoints of ACL tokens.

use agent_backend::ReadOptions;
use agent_backend::calls::acl::{TokenList, TokenRead, has_service_identity};
use agent_backend::writes::acl::AclSet;
use agent_definitions::acl;
use agent_store::command::AclCommand;
use agent_store::query::AclTokenRow;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use serde::Serialize;
use shared_api::acl::{Expansion, Token};
use shared_api::encoding::Time;
use shared_go::strconv::parse_bool;
use shared_go::unmarshal::{Decoding, GoType, INDEX, Struct, TEXT, field};
use uuid::Uuid;

use super::crud::{
    LINKS, NODE_IDENTITIES, SERVICE_IDENTITIES, TEMPLATED_POLICIES, check_tail, delete, one, read, read_body,
    read_by_id, rejected, require_read, require_write, save,
};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

const MISSING: (StatusCode, &str) = (StatusCode::FORBIDDEN, "token does not exist: ACL not found");

static TOKEN: Struct = Struct {
    name: "",
    go_type: "struct { ExpirationTTL interface {}; Hash string; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("AccessorID", TEXT),
        field("SecretID", TEXT),
        field("Name", TEXT),
        field("Description", TEXT),
        field("Policies", LINKS),
        field("Roles", LINKS),
        field("ServiceIdentities", SERVICE_IDENTITIES),
        field("NodeIdentities", NODE_IDENTITIES),
        field("TemplatedPolicies", TEMPLATED_POLICIES),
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

#[derive(Serialize)]
struct Expanded {
    #[serde(flatten)]
    expansion: Option<Expansion>,
    #[serde(flatten)]
    token: Token,
}

/// `PUT /v1/acl/token` and `PUT /v1/acl/token/ACCESSOR`
pub(crate) async fn put_token(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let mut token: Token = read_body(&mut request, "Token", &TOKEN).await?;
    if let Some(Time(text)) =
        token.expiration_time.as_ref().filter(|time| !time.0.is_empty() && time.micros().is_none())
    {
        return Err(
            Error::BadRequest(format!("Token decoding failed: parsing time {text:?}: it is not RFC 3339")).into()
        );
    }
    let is_new = request.tail.is_empty();
    if !is_new {
        if !token.accessor_id.is_empty() && token.accessor_id != request.tail {
            return Err(Error::BadRequest("Token Accessor ID in URL and payload do not match".to_owned()).into());
        }
        token.accessor_id.clone_from(&request.tail);
    }
    response::json(&request, &Token::from(&save(&request, || acl::token(token, is_new)).await?))
}

/// `/v1/acl/token/ID` and `/v1/acl/token/ID/clone`
pub(crate) async fn token(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    match request.method {
        Method::GET => {
            let reply = read_by_id(&request, "token", TokenRead::Accessor).await?;
            let is_expanded = request.params.get("expanded").is_some_and(|value| parse_bool(value) != Ok(false));
            let expansion = match &reply.answer {
                Some(row) if is_expanded => {
                    let options = ReadOptions { min_index: 0, ..request.read_params()?.to_options() };
                    Some(request.backend.expand(row, options).await?)
                }
                _ => None,
            };
            one(&request, &reply, MISSING, |row| Expanded { expansion, token: row.into() })
        }
        Method::DELETE => {
            check_tail(&request, "token")?;
            require_write(&request).await?;
            let invalid = |_| rejected(&request, &"Accessor ID is missing or an invalid UUID");
            let accessor = Uuid::try_parse(&request.tail).map_err(invalid)?;
            if own_token(&request).await?.is_some_and(|own| own.token.fields.accessor == accessor) {
                return Err(
                    rejected(&request, &"Deletion of the request's authorization token is not permitted").into()
                );
            }
            delete(&request, AclCommand::DeleteToken { accessor }).await
        }
        _ => match request.tail.strip_suffix("/clone").map(str::to_owned) {
            Some(accessor) => clone(&mut request, &accessor).await,
            None => put_token(request).await,
        },
    }
}

/// `/v1/acl/token/self`
pub(crate) async fn self_token(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let call = TokenRead::Secret((&*request.token()).into());
    let reply = request.read(call, params).await.map_err(ErrorResponse::with_query_meta)?;
    one(&request, &reply, MISSING, |row| Token::from(row))
}

/// `/v1/acl/tokens`
pub(crate) async fn tokens(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let params = request.read_params()?;
    let filter = |name| request.params.get(name).unwrap_or_default();
    let call = match TokenList::with_filters(filter("policy"), filter("role"), filter("authmethod")) {
        Ok(call) => call,
        Err(error) => {
            require_read(&request).await?;
            return Err(request.server_error(Error::RejectedByServer(error.to_string())));
        }
    };
    let reply = read(&request, call, params).await?;
    let mut body: Vec<_> = reply.answer.iter().map(Token::from).collect();
    if let Some(service) = request.params.non_empty("servicename") {
        body.retain(|token| has_service_identity(token, service));
    }
    response::json_with_meta(&request, QueryMeta::new(&reply), &body)
}

/// Creates a token with everything that another one has, except the IDs.
async fn clone(request: &mut ApiRequest, accessor: &str) -> Result<Response, ErrorResponse> {
    if request.params.has("cas") {
        return Err(Error::BadRequest("a clone changes no token: retry without ?cas=".to_owned()).into());
    }
    let Token { description, .. } = read_body(request, "Token", &TOKEN).await?;
    require_write(request).await?;
    let accessor = acl::accessor(accessor).map_err(|error| rejected(request, &error))?;
    let draft = request.backend.draft_of_clone(accessor, description).await?;
    response::json(request, &Token::from(&request.backend.apply(AclSet::Create(draft)).await?))
}

/// The token that the request was sent with. None for the anonymous one.
async fn own_token(request: &ApiRequest) -> Result<Option<AclTokenRow>, ErrorResponse> {
    Ok(request.backend.call(TokenRead::Secret((&*request.token()).into()), ReadOptions::default()).await?.answer)
}
