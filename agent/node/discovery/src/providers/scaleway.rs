//! `provider=scaleway`: instances with a tag.

use serde_json::Value;

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The page size to request. The API allows at most 100.
const PAGE: usize = 100;

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let endpoint = context.url("endpoint", "https")?;
    let token = context.need("token")?;
    let zone = match context.need("region")? {
        "par1" => "fr-par-1",
        "ams1" => "nl-ams-1",
        zone => zone,
    };
    let tag = context.need("tag_name")?;
    let request = |page: &usize| {
        let query = query(&[("tags", tag), ("per_page", &PAGE.to_string()), ("page", &page.to_string())]);
        Request::get("scaleway list servers", format!("{endpoint}/instance/v1/zones/{zone}/servers?{query}"))
            .header("x-auth-token", token)
            .advice("the key needs the permission set InstancesReadOnly")
    };
    let servers = context.http.pages(1, request, |page, answer| {
        let json = answer.json()?;
        let servers = items(&json, "/servers");
        let next = (servers.len() == PAGE).then_some(page + 1);
        Ok((servers.to_vec(), next))
    });
    let region = zone.rsplit_once('-').map_or(zone, |(region, _)| region);
    let mut candidates = Vec::new();
    for server in servers.await? {
        if !items(&server, "/tags").iter().any(|known| known == tag) {
            candidates.push(Candidate::skipped(Skip::OtherTag));
            continue;
        }
        if let Some(address) = string(&server, "/private_ip") {
            candidates.push(Candidate::at([address]));
            continue;
        }
        // Newer instances have private addresses only in private networks.
        let mut addresses = Vec::new();
        for nic in items(&server, "/private_nics").iter().filter_map(|nic| string(nic, "/id")) {
            let url = format!(
                "{endpoint}/ipam/v1/regions/{region}/ips?{}",
                query(&[("resource_id", &nic), ("is_ipv6", "false")])
            );
            let request = || {
                Request::get("scaleway list addresses", url.clone())
                    .header("x-auth-token", token)
                    .advice("the key needs the permission set IPAMReadOnly")
            };
            addresses.extend(read_addresses(&context.http.send(request).await?.json()?));
        }
        candidates.push(Candidate::at(addresses));
    }
    Ok(candidates)
}

/// Returns the IP addresses in the response, without their prefix lengths such as `/24`.
fn read_addresses(json: &Value) -> Vec<String> {
    let addresses = items(json, "/ips").iter().filter_map(|ip| string(ip, "/address"));
    addresses.map(|address| address.split('/').next().unwrap_or_default().to_owned()).collect()
}
