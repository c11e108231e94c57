//! `provider=digitalocean`: droplets with a tag.

use serde_json::Value;

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The page size to request. The API allows at most 200.
const PAGE: &str = "200";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let endpoint = context.url("endpoint", "https")?;
    let token = context.need("api_token")?;
    let tag = context.need("tag_name")?;
    let region = context.get("region");
    let request = |page: &u32| {
        let query = query(&[("tag_name", tag), ("per_page", PAGE), ("page", &page.to_string())]);
        let request = Request::get("digitalocean list droplets", format!("{endpoint}/v2/droplets?{query}"));
        request.bearer(token).advice("the token needs the scope droplet:read")
    };
    context
        .http
        .pages(1, request, |page, answer| {
            let json = answer.json()?;
            // Count the pages instead of following the URL of the next one, which could send the token to another host.
            let next = string(&json, "/links/pages/next").map(|_| page + 1);
            Ok((read_droplets(&json, region), next))
        })
        .await
}

fn read_droplets(json: &Value, region: Option<&str>) -> Vec<Candidate> {
    let candidate = |droplet: &Value| {
        let is_there = region.is_none_or(|region| droplet["region"]["slug"] == region);
        let private = items(droplet, "/networks/v4").iter().find(|network| network["type"] == "private");
        Candidate::at(private.and_then(|network| string(network, "/ip_address"))).only_if(is_there, Skip::Elsewhere)
    };
    items(json, "/droplets").iter().map(candidate).collect()
}
