//! `provider=os`: active servers of an OpenStack project with a key and value in their metadata.

use serde_json::{Value, json};

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;
use super::http::{Request, Tls, items, query, string};

const PAGE: &str = "200";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let context = &context.with_tls(Tls { is_insecure: context.is_on("insecure")?, ..Tls::default() });
    // A `project_name` in the entry takes precedence over a project ID from the environment.
    let id = if context.written("project_name").is_some() {
        context.written("project_id")
    } else {
        context.written("project_id").or(context.get("project_id"))
    };
    let project = match (id, context.get("project_name")) {
        (Some(id), _) => json!({ "id": id }),
        (None, Some(name)) => json!({ "name": name, "domain": domain(context) }),
        (None, None) => json!({ "id": own_project(context).await? }),
    };
    let mut identity = context.url("auth_url", "https")?;
    if !identity.ends_with("/v3") {
        identity += "/v3";
    }
    let body = login(context, &project)?.to_string();
    let request =
        || Request::post("the OpenStack login", format!("{identity}/auth/tokens"), "application/json", body.clone());
    let answer = context.http.send(request).await?;
    let token = answer
        .header("x-subject-token")
        .ok_or(Error::IncompleteResponse { call: "the OpenStack login", field: "token" })?;
    let region = context.text("region");
    let compute =
        compute_url(&answer.json()?, region).ok_or_else(|| Error::OpenStackUnknownRegion(region.to_owned()))?;
    let key = context.need("tag_key")?;
    let value = context.need("tag_value")?;
    let request = |marker: &String| {
        let mut pairs = vec![("status", "ACTIVE")];
        pairs.extend(project["id"].as_str().map(|id| ("project_id", id)));
        pairs.push(("limit", PAGE));
        if !marker.is_empty() {
            pairs.push(("marker", marker));
        }
        let request = Request::get("openstack list servers", format!("{compute}/servers/detail?{}", query(&pairs)));
        request.header("x-auth-token", token).advice("the user needs a role in the project that can list servers")
    };
    context.http.pages(String::new(), request, |_, answer| Ok(read_servers(&answer.json()?, key, value))).await
}

async fn own_project(context: &Context<'_>) -> Result<String, Error> {
    const ADVICE: &str = "set project_id=…, unless this is an instance of OpenStack";
    let url = format!("{}/openstack/latest/meta_data.json", context.url("metadata_endpoint", "http")?);
    let metadata = context.http.send(|| Request::metadata(url.clone()).advice(ADVICE)).await?.json()?;
    string(&metadata, "/project_id").ok_or(Error::OpenStackNoProject { advice: ADVICE })
}

/// The body of the request for a token that is valid for the project.
fn login(context: &Context<'_>, project: &Value) -> Result<Value, Error> {
    let identity = if let Some(token) = context.get("token") {
        json!({ "methods": ["token"], "token": { "id": token } })
    } else {
        let name = context.need("user_name")?;
        let password = context.need("password")?;
        json!({ "methods": ["password"], "password": { "user": { "name": name, "password": password, "domain": domain(context) } } })
    };
    Ok(json!({ "auth": { "identity": identity, "scope": { "project": project } } }))
}

fn domain(context: &Context<'_>) -> Value {
    match (context.get("domain_id"), context.get("domain_name")) {
        (Some(id), _) => json!({ "id": id }),
        (None, Some(name)) => json!({ "name": name }),
        (None, None) => json!({ "id": "default" }),
    }
}

fn compute_url(json: &Value, region: &str) -> Option<String> {
    let services = items(json, "/token/catalog").iter().filter(|service| service["type"] == "compute");
    let mut endpoints = services.flat_map(|service| items(service, "/endpoints"));
    let is_wanted = |endpoint: &&Value| {
        endpoint["interface"] == "public" && (endpoint["region"] == region || endpoint["region_id"] == region)
    };
    string(endpoints.find(is_wanted)?, "/url").map(|url| url.trim_end_matches('/').to_owned())
}

/// Returns the fixed addresses of the servers on one page whose metadata has `key` set to `value`. If more pages
/// follow, also returns the ID of the last server, after which the next page begins.
fn read_servers(json: &Value, key: &str, value: &str) -> (Vec<Candidate>, Option<String>) {
    let servers = items(json, "/servers");
    let candidate = |server: &Value| {
        let networks = server["addresses"].as_object().into_iter().flat_map(|networks| networks.values());
        let addresses = networks.filter_map(Value::as_array).flatten();
        let fixed = addresses.filter(|address| address["OS-EXT-IPS:type"] == "fixed");
        let has_tag = server["metadata"][key] == value;
        Candidate::at(fixed.filter_map(|address| string(address, "/addr"))).only_if(has_tag, Skip::OtherTag)
    };
    let has_more = items(json, "/servers_links").iter().any(|link| link["rel"] == "next");
    let last = if has_more { servers.last().and_then(|server| string(server, "/id")) } else { None };
    (servers.iter().map(candidate).collect(), last)
}
