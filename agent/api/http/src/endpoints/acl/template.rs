//! The templates of policies.

use std::collections::BTreeMap;

use axum::response::Response;
use serde_json::json;
use shared_acl::{TEMPLATES, Template};
use shared_api::acl::{PolicyTemplate, TemplateVariables};

use super::crud::{TEMPLATE_VARIABLES, read_body, require_read};
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;
use crate::handler::response;

fn describe(template: &Template) -> PolicyTemplate {
    let schema =
        json!({"type": "object", "properties": {"name": {"type": "string", "minLength": 1}}, "required": ["name"]});
    PolicyTemplate {
        template_name: template.name.to_owned(),
        schema: if template.needs_name() { format!("{schema:#}") } else { String::new() },
        template: template.text(),
        description: template.description.to_owned(),
    }
}

async fn named(request: &ApiRequest) -> Result<&'static Template, ErrorResponse> {
    require_read(request).await?;
    Ok(Template::named(&request.tail)
        .ok_or_else(|| Error::BadRequest(format!("Invalid templated policy Name: {}", request.tail)))?)
}

/// `/v1/acl/templated-policies`
pub(crate) async fn templates(request: ApiRequest) -> Result<Response, ErrorResponse> {
    require_read(&request).await?;
    response::json(&request, &TEMPLATES.iter().map(|it| (it.name, describe(it))).collect::<BTreeMap<_, _>>())
}

/// `/v1/acl/templated-policy/name/NAME`
pub(crate) async fn template(request: ApiRequest) -> Result<Response, ErrorResponse> {
    response::json(&request, &describe(named(&request).await?))
}

/// `/v1/acl/templated-policy/preview/NAME`
pub(crate) async fn preview_template(mut request: ApiRequest) -> Result<Response, ErrorResponse> {
    let template = named(&request).await?;
    let variables = if template.needs_name() {
        read_body(&mut request, "Variables", &TEMPLATE_VARIABLES).await?
    } else {
        TemplateVariables::default()
    };
    let invalid =
        || Error::BadRequest("the template needs a Name of lower-case letters, digits, '-' and '_'".to_owned());
    response::json(&request, &agent_backend::synthetic_policy(template.name, &variables.name, &[]).ok_or_else(invalid)?)
}
