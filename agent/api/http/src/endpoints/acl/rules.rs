//! Translates rules in the syntax of before Consul 1.4, and tells what a token may do.

use axum::http::StatusCode;
use axum::response::Response;
use serde::Serialize;
use shared_acl::{Access, Authorizer, Resource, Scope};
use shared_go::unmarshal::{Decoding, Fields, GoType, Struct, TEXT, field, parse_list};

use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

/// The most permissions that one request to `/v1/internal/acl/authorize` may ask about, as in Consul.
const QUESTIONS_MAX: usize = 64;

static QUESTION: Struct = Struct {
    name: "ACLAuthorizationRequest",
    go_type: "structs.ACLAuthorizationRequest",
    decoding: Decoding::Lenient,
    fields: &[field("Resource", TEXT), field("Segment", TEXT), field("Access", TEXT)],
};

static QUESTIONS: GoType = GoType::List("[]structs.ACLAuthorizationRequest", &GoType::Struct(&QUESTION));

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Decision {
    resource: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    segment: String,
    access: String,
    allow: bool,
}

/// `/v1/acl/rules/translate`
pub(crate) async fn translate(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    request.require_scope(Scope::Acl, Access::Read).await?;
    let body = request.take_json().await?;
    let translated = shared_acl::translate(&shared_text::encoding::decode_lossy(&body).text);
    let text = translated.map_err(|error| Error::BadRequest(format!("Failed to parse rules: {error}")))?;
    Ok(response::text(StatusCode::OK, text))
}

/// `/v1/internal/acl/authorize`
pub(crate) async fn authorize(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let body = request.take_json().await?;
    let failed = |reason| Error::BadRequest(format!("Failed to decode request body: {reason}"));
    let questions = parse_list(&body, &QUESTIONS).map_err(|error| failed(error.to_string()))?;
    if questions.len() > QUESTIONS_MAX {
        let text = format!("Refusing to process more than {QUESTIONS_MAX} authorizations at once");
        return Err(Error::BadRequest(text).into());
    }
    if questions.is_empty() {
        // Consul answers an empty list of questions without checking the token.
        return response::json(&request, &[(); 0]);
    }
    let authorizer = request.authorizer().await?;
    let decisions = questions.iter().map(|question| decide(&authorizer, question)).collect::<Result<Vec<_>, _>>()?;
    response::json(&request, &decisions)
}

fn decide(authorizer: &Authorizer, question: &Fields) -> Result<Decision, Error> {
    let resource = question.text("Resource");
    let segment = question.text("Segment");
    let access = question.text("Access");
    let wanted = match &*access.to_ascii_lowercase() {
        "read" => Ok(Access::Read),
        "list" if resource == "key" => Ok(Access::List),
        "write" => Ok(Access::Write),
        _ => Err(Error::BadRequest(format!("Invalid access level for {resource} resource: {access}"))),
    };
    // Consul: an invalid resource is reported before an invalid access level.
    let allow = match (Scope::named(&resource), Resource::named(&resource)) {
        (Some(scope), _) => authorizer.allows_scope(scope, wanted?),
        (_, Some(resource)) => authorizer.allows(resource, &segment, wanted?),
        // Quorate has no service mesh or peering, so these permissions are always denied.
        _ if matches!(&*resource, "intention" | "mesh" | "peering") => wanted.map(|_| false)?,
        _ => return Err(Error::BadRequest(format!("Invalid ACL resource requested: {resource:?}"))),
    };
    Ok(Decision { resource, segment, access, allow })
}
