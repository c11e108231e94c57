//! `provider=packet`: devices of a project at Equinix Metal, formerly Packet.

use serde_json::Value;

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

const PAGE: &str = "100";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let url = context.url("url", "https")?;
    let token = context.need("auth_token")?;
    let project = context.need("project")?;
    let kind = context.text("address_type");
    let facilities = list(context.text("facility"));
    let tags = list(context.text("tag"));
    let request = |page: &u64| {
        let query = query(&[("per_page", PAGE), ("page", &page.to_string())]);
        Request::get("packet list devices", format!("{url}/projects/{project}/devices?{query}"))
            .header("x-auth-token", token)
            .advice("the token must belong to the project or to one of its members")
    };
    context
        .http
        .pages(1, request, |page, answer| {
            let json = answer.json()?;
            let next = json["meta"]["last_page"].as_u64().filter(|last| page < last).map(|_| page + 1);
            Ok((read_devices(&json, kind, &facilities, &tags), next))
        })
        .await
}

fn list(text: &str) -> Vec<&str> {
    text.split(',').filter(|item| !item.is_empty()).collect()
}

/// Returns the addresses of the devices that are in one of the facilities and have one of the tags. An empty list
/// allows all.
fn read_devices(json: &Value, kind: &str, facilities: &[&str], tags: &[&str]) -> Vec<Candidate> {
    let is_in = |value: &Value, names: &[&str]| value.as_str().is_some_and(|name| names.contains(&name));
    let is_public = kind.starts_with("public");
    let family = if kind.ends_with("v6") { 6 } else { 4 };
    let is_wanted = |address: &&Value| address["public"] == is_public && address["address_family"] == family;
    let candidate = |device: &Value| {
        let is_there = facilities.is_empty() || is_in(&device["facility"]["code"], facilities);
        let has_tag = tags.is_empty() || items(device, "/tags").iter().any(|tag| is_in(tag, tags));
        let wanted = items(device, "/ip_addresses").iter().filter(is_wanted);
        let addresses = wanted.filter_map(|address| string(address, "/address"));
        Candidate::at(addresses).only_if(is_there, Skip::Elsewhere).only_if(has_tag, Skip::OtherTag)
    };
    items(json, "/devices").iter().map(candidate).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::providers::candidate::Found;

    #[test]
    fn devices_are_chosen_by_facility_and_tag() {
        let device = |address: &str, code: &str, tag: &str| {
            let addresses = json!([{ "address": address, "public": false, "address_family": 4 }]);
            json!({ "facility": { "code": code }, "tags": [tag], "ip_addresses": addresses })
        };
        let json = json!({ "devices": [device("a", "ewr1", "server"), device("b", "ams1", "server"), device("c", "ams1", "web")] });
        let found = |facilities: &str, tags: &str| {
            Found::of(read_devices(&json, "private_v4", &list(facilities), &list(tags))).addresses
        };
        assert_eq!(found("", ""), ["a", "b", "c"]);
        assert_eq!(found("ams1", "server"), ["b"]);
        assert_eq!(found("ewr1,sjc1", "web,server"), ["a"]);
    }
}
