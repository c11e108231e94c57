//! `provider=linode`: instances with a tag, in a region.

use serde_json::{Map, Value};

use super::candidate::Candidate;
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The page size to request. The API allows at most 500.
const PAGE: &str = "200";
const ADVICE: &str = "the token needs the scope linodes:read_only";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let endpoint = context.url("endpoint", "https")?;
    let token = context.need("api_token")?;
    let filter: Map<String, Value> = [("region", "region"), ("tags", "tag_name")]
        .iter()
        .filter_map(|(field, argument)| Some(((*field).to_owned(), context.get(argument)?.into())))
        .collect();
    let filter = Value::Object(filter).to_string();
    let request = |page: &u64| {
        let query = query(&[("page_size", PAGE), ("page", &page.to_string())]);
        let request = Request::get("linode list instances", format!("{endpoint}/v4/linode/instances?{query}"));
        request.bearer(token).header("x-filter", &filter).advice(ADVICE)
    };
    let ids = context.http.pages(1, request, |page, answer| {
        let json = answer.json()?;
        let ids: Vec<_> = items(&json, "/data").iter().filter_map(|instance| instance["id"].as_u64()).collect();
        Ok((ids, json["pages"].as_u64().filter(|pages| page < pages).map(|_| page + 1)))
    });
    let mut candidates = Vec::new();
    // Each instance needs a request of its own, because only its list of addresses says which are private.
    for id in ids.await? {
        let url = format!("{endpoint}/v4/linode/instances/{id}/ips");
        let request = || Request::get("linode list addresses", url.clone()).bearer(token).advice(ADVICE);
        let addresses = context.http.send(request).await?.json()?;
        candidates.push(Candidate::at(read_address(&addresses, context.text("address_type"))));
    }
    Ok(candidates)
}

fn read_address(json: &Value, kind: &str) -> Option<String> {
    string(
        json,
        match kind {
            "public_v4" => "/ipv4/public/0/address",
            "public_v6" => "/ipv6/slaac/address",
            "private_v6" => "/ipv6/link_local/address",
            "vpc_v4" => "/ipv4/vpc/0/address",
            _ => "/ipv4/private/0/address",
        },
    )
}
