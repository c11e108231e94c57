//! Finds the service instances whose registered addresses callers cannot reach.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use futures_util::future::join_all;
use shared_diagnosis::{AddressFault, BadAddress};
use shared_i18n::t;
use shared_lists::health::{Health, SERVER_SERVICE};

use super::agent::Contact;
use super::census::catalog::{self, Node};
use super::paths::connect;

/// The most instances whose ports are tried.
const INSTANCES_MAX: usize = 32;

pub(super) async fn find_bad(here: &Contact<'_>) -> Vec<BadAddress> {
    let nodes = catalog::shared(&here.api).await.unwrap_or_default();
    [bad_addresses(nodes), closed_ports(here, nodes).await].concat()
}

/// Finds the passing instances on the doctor's own host whose ports refuse a connection.
async fn closed_ports(here: &Contact<'_>, nodes: &[Node]) -> Vec<BadAddress> {
    if !here.api.run.may_discover {
        return Vec::new();
    }
    let own = nodes.iter().find(|node| node.name == here.api.node);
    let Some((ip, node)) = here.local_address().zip(own) else { return Vec::new() };
    let passing = node.health().filter(|(it, health)| *health == Health::Passing && it.service != SERVER_SERVICE);
    let local = passing.map(|(instance, _)| instance).filter(|it| it.port > 0 && node.address_of(it).parse() == Ok(ip));
    let local: Vec<_> = local.collect();
    for instance in local.iter().skip(INSTANCES_MAX) {
        here.api.run.omit("ports of instances", t!("the sample leaves out"), &instance.id, t!("give them checks"));
    }
    let attempts = local.iter().take(INSTANCES_MAX).map(async |instance| {
        let target = SocketAddr::new(ip, instance.port.try_into().ok()?);
        connect(ip, target).await.err()?;
        let nodes = [node.name.clone()].into();
        Some(BadAddress {
            service: instance.service.clone(),
            fault: AddressFault::Closed,
            address: target.to_string(),
            nodes,
        })
    });
    let mut closed: Vec<BadAddress> = join_all(attempts).await.into_iter().flatten().collect();
    closed.sort_by(|a, b| a.service.cmp(&b.service));
    closed.dedup_by(|a, b| a.service == b.service);
    closed
}

fn bad_addresses(nodes: &[Node]) -> Vec<BadAddress> {
    let mut found: BTreeMap<(&str, AddressFault), BadAddress> = BTreeMap::new();
    let networks: HashSet<u32> = nodes.iter().filter_map(|node| private_network(&node.address)).collect();
    let mut endpoints = HashSet::new();
    for node in nodes {
        for instance in node.instances().filter(|instance| instance.service != SERVER_SERVICE) {
            let host = node.address_of(instance);
            let is_shared = instance.port != 0 && !endpoints.insert((&instance.service, host, instance.port));
            let is_foreign = private_network(host).is_some_and(|network| !networks.contains(&network));
            let fault = address_fault(host).or(is_shared.then_some(AddressFault::Shared));
            let Some(fault) = fault.or(is_foreign.then_some(AddressFault::Foreign)) else { continue };
            let first = || BadAddress {
                service: instance.service.clone(),
                fault,
                address: host.to_owned(),
                nodes: BTreeSet::new(),
            };
            found.entry((&instance.service, fault)).or_insert_with(first).nodes.insert(node.name.clone());
        }
    }
    // A foreign network that most services use is taken for an overlay network, and is no fault.
    let services: HashSet<&String> = nodes.iter().flat_map(Node::instances).map(|it| &it.service).collect();
    let is_overlay = found.values().filter(|it| it.fault == AddressFault::Foreign).count() * 2 > services.len();
    found.retain(|_, it| !is_overlay || it.fault != AddressFault::Foreign);
    // A loopback address is no fault in a cluster of one host, or for a service that runs on every host.
    let hosts: HashSet<&str> =
        nodes.iter().map(|it| it.address.as_str()).filter(|it| address_fault(it).is_none()).collect();
    found.into_values().filter(|it| it.fault != AddressFault::Local || it.nodes.len() < hosts.len()).collect()
}

/// The /16 of a private IPv4 address.
fn private_network(host: &str) -> Option<u32> {
    host.parse::<Ipv4Addr>().ok().filter(|ip| ip.is_private() || ip.is_link_local()).map(|ip| ip.to_bits() >> 16)
}

fn address_fault(host: &str) -> Option<AddressFault> {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return (ip.is_loopback() || ip.is_unspecified()).then_some(AddressFault::Local);
    }
    if host.eq_ignore_ascii_case("localhost") {
        return Some(AddressFault::Local);
    }
    let is_name = host.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c)) && host.contains(char::is_alphabetic);
    (!is_name).then_some(AddressFault::Invalid)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Asserts the faults of a catalog with one node for each item of `addresses`. The node has an instance at that
    /// address, or none for `None`.
    #[track_caller]
    fn check(addresses: &[Option<&str>], expected: &[AddressFault]) {
        let node = |(at, address): (usize, &Option<&str>)| {
            let services =
                address.map(|address| json!([{"Service": "web", "Address": address, "Port": 80}, {"Service": "ssh"}]));
            let node = json!({"Node": format!("n{at}"), "Address": format!("10.0.0.{at}"), "Services": services});
            serde_json::from_value(node).expect("a node")
        };
        let nodes: Vec<Node> = addresses.iter().enumerate().map(node).collect();
        assert_eq!(bad_addresses(&nodes).iter().map(|it| it.fault).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn an_address_must_lead_other_hosts_to_the_instance() {
        check(&[Some(""), Some("fd00::1"), Some("db.example.com"), None], &[]);
        check(&[Some("127.0.0.1")], &[]);
        check(&[Some("127.0.0.1"), Some("127.0.0.1")], &[]);
        for local in ["127.0.1.1", "::1", "0.0.0.0", "localhost"] {
            check(&[Some(local), None], &[AddressFault::Local]);
        }
        for invalid in ["10.0.0.1:80", "http://web", "10.0.0", "${IP}", "10.0.0.1 "] {
            check(&[Some(invalid)], &[AddressFault::Invalid]);
        }
        check(&[Some("10.0.0.7"), Some("10.0.0.7")], &[AddressFault::Shared]);
        check(&[Some("172.17.0.2")], &[AddressFault::Foreign]);
    }
}
