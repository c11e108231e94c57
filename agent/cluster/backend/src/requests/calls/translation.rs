//! PURE: `translate_wan_addrs`: nodes and services of other datacenters are shown with their WAN addresses.

use std::sync::Arc;

use agent_store::query::{InstanceHealth, Node, Service};
use shared_api::wan_address::{WAN, wan_tag};

/// The address at which other datacenters reach the node, if it has a tagged one.
pub fn wan_address(node: &Node) -> Option<&str> {
    let tagged = |tag: &str| node.fields.tagged_addresses.get(tag).map(String::as_str);
    tagged(wan_tag(&node.fields.address, tagged)?)
}

pub(crate) fn node(node: &mut Arc<Node>) {
    if let Some(address) = wan_address(node).map(str::to_owned) {
        Arc::make_mut(node).fields.address = address;
    }
}

pub(crate) fn service(service: &mut Arc<Service>) {
    let tagged = &service.fields.tagged_addresses;
    let tag = wan_tag(&service.fields.address, |tag| tagged.get(tag).map(|(address, _)| address.as_str()));
    let chosen = tag.and_then(|tag| tagged.get(tag));
    let address = chosen.map(|(address, _)| address.clone());
    let port = chosen.into_iter().chain(tagged.get(WAN.0)).map(|(_, port)| *port).find(|port| *port != 0);
    if let Some(address) = address {
        Arc::make_mut(service).fields.address = address;
    }
    if let Some(port) = port {
        Arc::make_mut(service).fields.port = port;
    }
}

pub(crate) fn instances(found: &mut [InstanceHealth]) {
    for instance in found {
        node(&mut instance.node);
        service(&mut instance.service);
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::{NodeFields, ServiceFields};

    use super::*;

    /// Translates a node and a service with this address and these tags.
    #[track_caller]
    fn check(own: &str, tags: &str, expected: &str) {
        let pairs = || tags.split(' ').filter_map(|pair| pair.split_once('='));
        let tagged_addresses = pairs().map(|(tag, address)| (tag.to_owned(), address.to_owned())).collect();
        let fields = NodeFields { address: own.to_owned(), tagged_addresses, ..NodeFields::default() };
        let mut shown = Arc::new(Node { fields, create_index: 1, modify_index: 1 });
        node(&mut shown);
        assert_eq!(shown.fields.address, expected);
        let tags: Vec<_> = pairs().map(|(tag, address)| (tag, address, 0)).collect();
        assert_eq!(translated_service(own, &tags), (expected.to_owned(), 80));
    }

    fn translated_service(own: &str, tags: &[(&str, &str, u16)]) -> (String, u16) {
        let tagged_addresses = tags.iter().map(|&(tag, ip, port)| (tag.to_owned(), (ip.to_owned(), port))).collect();
        let fields = ServiceFields { address: own.to_owned(), port: 80, tagged_addresses, ..ServiceFields::default() };
        let mut shown = Arc::new(Service { node: "one".into(), fields, create_index: 1, modify_index: 1 });
        service(&mut shown);
        (shown.fields.address.clone(), shown.fields.port)
    }

    #[test]
    fn the_wan_address_is_the_tagged_one_that_is_no_copy_of_a_lan_address() {
        check("10.0.0.1", "", "10.0.0.1");
        check("10.0.0.1", "wan=", "10.0.0.1");
        check("10.0.0.1", "wan=10.0.0.1 wan_ipv4=192.0.2.1", "192.0.2.1");
        check("10.0.0.1", "wan=192.0.2.1 wan_ipv4=10.0.0.1", "192.0.2.1");
        check("10.0.0.1", "wan=192.0.2.1 wan_ipv4=192.0.2.2", "192.0.2.2");
        check("10.0.0.1", "wan=192.0.2.1 wan_ipv6=2001:db8::1", "192.0.2.1");
        check("10.0.0.1", "wan=10.0.0.1 wan_ipv6=2001:db8::1", "2001:db8::1");
        check("10.0.0.1", "lan_ipv6=fd00::1 wan_ipv6=fd00::1", "10.0.0.1");
        check("fd00::1", "wan=fd00::1 wan_ipv4=192.0.2.1 wan_ipv6=2001:db8::1", "2001:db8::1");
        check("db.internal", "wan_ipv4=192.0.2.1", "192.0.2.1");
    }

    #[test]
    fn a_service_has_the_port_of_its_wan_address_or_of_the_tag_wan() {
        let port = |tags: &[(&str, &str, u16)]| translated_service("10.0.0.1", tags).1;
        assert_eq!(port(&[("wan", "", 81)]), 81);
        assert_eq!(port(&[("wan", "", 81), ("wan_ipv4", "10.0.0.1", 80)]), 81);
        assert_eq!(port(&[("wan", "", 81), ("wan_ipv4", "192.0.2.1", 0)]), 81);
        assert_eq!(port(&[("wan", "", 81), ("wan_ipv4", "192.0.2.1", 82)]), 82);
    }
}
