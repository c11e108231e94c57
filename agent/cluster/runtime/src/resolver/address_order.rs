//! Orders the addresses of a name by RFC 6724, with the rules that Go applies: 1, 2, 5, 6, 8, and for IPv6 9.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Any port will do, since no packet is sent.
const DISCARD_PORT: u16 = 9;
/// The part of two addresses that rule 9 compares.
const PREFIX_BITS: u32 = 64;

/// The rules in their order. The preferred address has the lowest rank.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    has_no_route: bool,
    differs_in_scope: bool,
    differs_in_label: bool,
    precedence: Reverse<u8>,
    scope: Scope,
    common_prefix_bits: Reverse<u32>,
}

#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Link,
    Site,
    #[default]
    Global,
}

pub(super) fn sorted(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    addresses.sort_by_cached_key(|address| rank(address.ip(), source_for(*address)));
    addresses
}

/// The address to which a socket is bound that may send to `peer`.
pub(super) fn unspecified_for(peer: IpAddr) -> SocketAddr {
    if peer.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() }
}

/// Asks the kernel from which address it would send.
fn source_for(mut destination: SocketAddr) -> Option<IpAddr> {
    destination.set_port(DISCARD_PORT);
    let socket = UdpSocket::bind(unspecified_for(destination.ip())).ok()?;
    socket.connect(destination).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn rank(destination: IpAddr, source: Option<IpAddr>) -> Rank {
    let Some(source) = source else { return Rank { has_no_route: true, ..Rank::default() } };
    let to = destination.to_canonical();
    let from = source.to_canonical();
    let common_prefix_bits = match (to, from) {
        (IpAddr::V6(to), IpAddr::V6(from)) => (to.to_bits() ^ from.to_bits()).leading_zeros().min(PREFIX_BITS),
        _ => 0,
    };
    Rank {
        has_no_route: false,
        differs_in_scope: scope(to) != scope(from),
        differs_in_label: policy(to).label != policy(from).label,
        precedence: Reverse(policy(to).precedence),
        scope: scope(to),
        common_prefix_bits: Reverse(common_prefix_bits),
    }
}

fn scope(address: IpAddr) -> Scope {
    match address {
        IpAddr::V4(ip) if ip.is_loopback() || ip.is_link_local() => Scope::Link,
        IpAddr::V6(ip) if ip.is_loopback() || ip.is_unicast_link_local() => Scope::Link,
        IpAddr::V6(ip) if matches!(ip.segments(), [0xfec0..=0xfeff, ..]) => Scope::Site,
        _ => Scope::Global,
    }
}

struct Policy {
    precedence: u8,
    label: u8,
}

/// The default policy table, of section 2.1.
fn policy(address: IpAddr) -> Policy {
    let IpAddr::V6(ip) = address else { return Policy { precedence: 35, label: 4 } };
    let (precedence, label) = match ip.segments() {
        [0, 0, 0, 0, 0, 0, 0, 1] => (50, 0),
        [0, 0, 0, 0, 0, 0, _, _] => (1, 3),
        [0x2001, 0, ..] => (5, 5),
        [0x2002, ..] => (30, 2),
        [0x3ffe, ..] => (1, 12),
        [0xfc00..=0xfdff, ..] => (3, 13),
        [0xfec0..=0xfeff, ..] => (1, 11),
        _ => (40, 1),
    };
    Policy { precedence, label }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_decides_where_the_earlier_ones_do_not() {
        let best_first = [
            ("::1", "::1"),
            ("fe80::1", "fe80::2"),
            ("2001:db8::1", "2001:db8::2"),
            ("2001:db8:1::1", "2001:db8::2"),
            ("127.0.0.1", "127.0.0.1"),
            ("192.0.2.1", "10.0.0.1"),
            ("fd00::1", "fd00::2"),
            ("2001:db8::1", "fd00::2"),
            ("2001:db8::1", "fe80::2"),
            ("192.0.2.1", "no route"),
        ];
        let ranks = best_first.map(|(to, from)| rank(to.parse().unwrap(), from.parse().ok()));
        assert!(ranks.is_sorted_by(|better, worse| better < worse), "{ranks:#?}");
    }
}
