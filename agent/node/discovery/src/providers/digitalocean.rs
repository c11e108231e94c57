//! `provider=digitalocean`: droplets with a tag.

use serde_json::Value;

use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The page size to request. The API allows at most 200.
const PAGE: &str = "200";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<String>, Error> {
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

fn read_droplets(json: &Value, region: Option<&str>) -> Vec<String> {
    let is_there = |droplet: &&Value| region.is_none_or(|region| droplet["region"]["slug"] == region);
    let address = |droplet: &Value| {
        let mut networks = items(droplet, "/networks/v4").iter();
        networks.find(|network| network["type"] == "private").and_then(|network| string(network, "/ip_address"))
    };
    items(json, "/droplets").iter().filter(is_there).filter_map(address).collect()
}
