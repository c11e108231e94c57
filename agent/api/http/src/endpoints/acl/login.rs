//! Auth methods, binding rules, login and logout.

use std::sync::Arc;

use agent_backend::calls::login::{MethodList, MethodRead, RuleList, RuleRead};
use agent_definitions::acl;
use agent_definitions::service_schema::ENTERPRISE;
use agent_store::command::{AclCommand, LoginCommand};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use shared_api::acl::Token;
use shared_api::login::{AuthMethod, BindingRule, Login};
use shared_go::unmarshal::{Decoding, GoType, INDEX, Struct, TEXT, TEXT_MAP, field, parse};

use super::crud::{TEMPLATE_VARIABLES, check_tail, delete, id, one, read, read_body, read_by_id, require_write, save};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response::{self, QueryMeta};

const MISSING_METHOD: (StatusCode, &str) =
    (StatusCode::NOT_FOUND, "Requested auth method does not exist: ACL not found");
const MISSING_RULE: (StatusCode, &str) =
    (StatusCode::NOT_FOUND, "Requested binding rule does not exist: ACL not found");

static AUTH_METHOD: Struct = Struct {
    name: "",
    go_type: "struct { MaxTokenTTL interface {}; *structs.Alias }",
    decoding: Decoding::Inline,
    fields: &[
        field("Name", TEXT),
        field("Type", TEXT),
        field("DisplayName", TEXT),
        field("Description", TEXT),
        field("MaxTokenTTL", GoType::Duration),
        field("TokenLocality", TEXT),
        field("TokenNameFormat", TEXT),
        field("Config", GoType::Map("map[string]interface {}", &GoType::Any)),
        field("NamespaceRules", ENTERPRISE),
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

static BINDING_RULE: Struct = Struct {
    name: "ACLBindingRule",
    go_type: "structs.ACLBindingRule",
    decoding: Decoding::Inline,
    fields: &[
        field("ID", TEXT),
        field("Description", TEXT),
        field("AuthMethod", TEXT),
        field("Selector", TEXT),
        field("BindType", TEXT),
        field("BindName", TEXT),
        field("BindVars", GoType::Struct(&TEMPLATE_VARIABLES)),
        field("Namespace", ENTERPRISE),
        field("Partition", ENTERPRISE),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

static LOGIN: Struct = Struct {
    name: "ACLLoginParams",
    go_type: "structs.ACLLoginParams",
    decoding: Decoding::Inline,
    fields: &[field("AuthMethod", TEXT), field("BearerToken", TEXT), field("Meta", TEXT_MAP)],
};

/// `/v1/acl/auth-method` and `/v1/acl/auth-method/NAME`
pub(crate) async fn auth_method(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let name = request.tail.clone();
    match request.method {
        Method::PUT => {
            let mut method: AuthMethod = read_body(&mut request, "AuthMethod", &AUTH_METHOD).await?;
            match (&*name, &*method.name) {
                ("", _) => {}
                (_, "") => method.name = name,
                _ if name == method.name => {}
                _ => return Err(Error::BadRequest("AuthMethod Name in URL and payload do not match".to_owned()).into()),
            }
            response::json(&request, &save(&request, || Ok(method)).await?)
        }
        _ if name.is_empty() => Err(Error::BadRequest("Missing auth method name".to_owned()).into()),
        Method::GET => {
            let reply = read(&request, MethodRead(name), request.read_params()?).await?;
            one(&request, &reply, MISSING_METHOD, Arc::clone)
        }
        _ => delete(&request, AclCommand::Login(LoginCommand::DeleteMethod { name })).await,
    }
}

/// `/v1/acl/auth-methods`
pub(crate) async fn auth_methods(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let reply = read(&request, MethodList, request.read_params()?).await?;
    response::json_with_meta(&request, QueryMeta::new(&reply), &reply.answer)
}

/// `/v1/acl/binding-rule` and `/v1/acl/binding-rule/ID`
pub(crate) async fn binding_rule(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    const KIND: &str = "binding rule";
    match request.method {
        Method::GET => one(&request, &read_by_id(&request, KIND, RuleRead).await?, MISSING_RULE, Arc::clone),
        Method::DELETE => {
            check_tail(&request, KIND)?;
            require_write(&request).await?;
            delete(&request, AclCommand::Login(LoginCommand::DeleteRule { id: id(&request, KIND)? })).await
        }
        _ => {
            let rule: BindingRule = read_body(&mut request, "BindingRule", &BINDING_RULE).await?;
            if !rule.id.is_empty() && rule.id != request.tail {
                return Err(Error::BadRequest("BindingRule ID in URL and payload do not match".to_owned()).into());
            }
            let rule = BindingRule { id: request.tail.clone(), ..rule };
            response::json(&request, &save(&request, || acl::binding_rule(rule)).await?)
        }
    }
}

/// `/v1/acl/binding-rules`
pub(crate) async fn binding_rules(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let call = RuleList(request.params.get("authmethod").unwrap_or_default().to_owned());
    let reply = read(&request, call, request.read_params()?).await?;
    response::json_with_meta(&request, QueryMeta::new(&reply), &reply.answer)
}

/// `/v1/acl/login`
pub(crate) async fn login(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let body = request.take_json().await?;
    let failed = |reason: &dyn std::fmt::Display| Error::BadRequest(format!("Failed to decode request body: {reason}"));
    let login: Login = parse(&body, &LOGIN).map_err(|it| failed(&it))?.deserialize().map_err(|it| failed(&it))?;
    response::json(&request, &Token::from(&agent_login::login(&request.backend, login).await?))
}

/// `/v1/acl/logout`
pub(crate) async fn logout(request: ApiRequest) -> Result<Response, ErrorResponse> {
    if request.backend.secret().is_empty() {
        return Ok(response::text(StatusCode::UNAUTHORIZED, "Supplied token does not exist"));
    }
    agent_login::logout(&request.backend).await?;
    response::json(&request, &true)
}
