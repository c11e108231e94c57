//! PURE: chooses the address of a node or service for an IP family, from its tagged addresses.

use std::net::IpAddr;

use agent_store::query::{InstanceHealth, Node};
use hickory_proto::rr::RecordType;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    /// The family of an A or AAAA query.
    pub(super) fn of_query(record_type: RecordType) -> Option<Self> {
        match record_type {
            RecordType::A => Some(Self::Ipv4),
            RecordType::AAAA => Some(Self::Ipv6),
            _ => None,
        }
    }

    pub(super) fn other_than(ip: IpAddr) -> Self {
        if ip.is_ipv4() { Self::Ipv6 } else { Self::Ipv4 }
    }

    /// Returns the tagged address that replaces the node's own address for this family. `is_translated`: the backend
    /// has already replaced the node's address by its WAN address.
    pub(super) fn node_address(self, node: &Node, is_translated: bool) -> Option<IpAddr> {
        let fields = &node.fields;
        self.choose(&fields.address, is_translated, |tag| fields.tagged_addresses.get(tag))
    }

    /// Returns the tagged address that replaces an instance's address for this family. A service without an address has
    /// the addresses of its node.
    pub(super) fn instance_address(self, instance: &InstanceHealth, is_translated: bool) -> Option<IpAddr> {
        let fields = &instance.service.fields;
        let tagged = |tag: &str| fields.tagged_addresses.get(tag).map(|(address, _)| address);
        match self.choose(&fields.address, is_translated, tagged) {
            None if fields.address.is_empty() => self.node_address(&instance.node, is_translated),
            own => own,
        }
    }

    fn choose<'a>(self, own: &str, is_translated: bool, tagged: impl Fn(&str) -> Option<&'a String>) -> Option<IpAddr> {
        let (lan_tag, wan_tag) = match self {
            Self::Ipv4 => ("lan_ipv4", "wan_ipv4"),
            Self::Ipv6 => ("lan_ipv6", "wan_ipv6"),
        };
        let mut chosen = tagged(lan_tag);
        if is_translated {
            // The backend has already translated `own` to the WAN address. A tagged address is used only if that WAN
            // address is not of the requested family.
            if own.parse().is_ok_and(|ip| self.has(ip)) {
                return None;
            }
            // An agent copies a service's own address into both its LAN and its WAN tag. A WAN tag that equals the LAN
            // tag is such a copy, and must not replace the translated address.
            let wan = tagged(wan_tag).filter(|wan| Some(*wan) != chosen);
            let lacks_family = own.is_empty() || own.parse::<IpAddr>().is_ok();
            chosen = if lacks_family { wan.or(chosen) } else { wan };
        }
        chosen?.parse().ok().filter(|ip| self.has(*ip))
    }

    fn has(self, ip: IpAddr) -> bool {
        self != Self::other_than(ip)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[track_caller]
    fn check(family: Family, own: &str, is_translated: bool, tags: &str, expected: Option<&str>) {
        let pairs = tags.split(' ').filter_map(|pair| pair.split_once('='));
        let tags: BTreeMap<_, _> = pairs.map(|(tag, address)| (tag.to_owned(), address.to_owned())).collect();
        let chosen = family.choose(own, is_translated, |tag| tags.get(tag));
        assert_eq!(chosen.map(|ip| ip.to_string()).as_deref(), expected);
    }

    #[test]
    fn the_tag_of_the_family_replaces_the_address() {
        check(Family::Ipv6, "10.0.0.1", false, "lan_ipv6=fd00::1 wan_ipv6=fd00::2", Some("fd00::1"));
        check(Family::Ipv4, "fd00::1", false, "lan_ipv4=10.0.0.1", Some("10.0.0.1"));
        check(Family::Ipv4, "10.0.0.1", false, "lan_ipv4=10.0.0.2", Some("10.0.0.2"));
        check(Family::Ipv6, "10.0.0.1", false, "wan_ipv6=fd00::2", None);
        check(Family::Ipv6, "10.0.0.1", false, "lan_ipv6=10.0.0.2", None);
    }

    #[test]
    fn a_translated_address_is_not_replaced_by_one_of_the_lan() {
        check(Family::Ipv6, "192.0.2.1", true, "lan_ipv6=fd00::1 wan_ipv6=fd00::2", Some("fd00::2"));
        check(Family::Ipv6, "192.0.2.1", true, "lan_ipv6=fd00::1 wan_ipv6=fd00::1", Some("fd00::1"));
        check(Family::Ipv4, "192.0.2.1", true, "lan_ipv4=10.0.0.1 wan_ipv4=10.0.0.1", None);
        check(Family::Ipv4, "192.0.2.1", true, "lan_ipv4=10.0.0.2 wan_ipv4=10.0.0.1", None);
        check(Family::Ipv4, "gateway.example", true, "lan_ipv4=10.0.0.1", None);
    }
}
