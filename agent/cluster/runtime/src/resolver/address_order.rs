//! Orders the addresses of a name by the rules of RFC 6724 that decide between IPv4 and IPv6.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Any port will do, since no packet is sent.
const DISCARD_PORT: u16 = 9;

/// The preferred kinds of addresses come first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Preference {
    Ipv6,
    Ipv4,
    /// A unique local address, or one that this host would contact from an address of another scope.
    LocalIpv6,
    NoRoute,
}

pub(super) fn sorted(mut addresses: Vec<IpAddr>) -> Vec<SocketAddr> {
    addresses.sort_by_cached_key(|address| preference(*address, source_for(*address)));
    addresses.into_iter().map(|address| SocketAddr::new(address, 0)).collect()
}

/// The address to which a socket is bound that may send to `peer`.
pub(super) fn unspecified_for(peer: IpAddr) -> SocketAddr {
    if peer.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() }
}

/// Asks the kernel from which address it would send.
fn source_for(destination: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(unspecified_for(destination)).ok()?;
    socket.connect((destination, DISCARD_PORT)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

fn preference(destination: IpAddr, source: Option<IpAddr>) -> Preference {
    let is_local = |address: Ipv6Addr| address.is_unique_local() || address.is_unicast_link_local();
    match (destination, source) {
        (_, None) => Preference::NoRoute,
        (IpAddr::V6(to), Some(IpAddr::V6(from))) if is_local(to) || is_local(from) => Preference::LocalIpv6,
        (IpAddr::V6(_), _) => Preference::Ipv6,
        (IpAddr::V4(_), _) => Preference::Ipv4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv6_precedes_ipv4_only_between_global_addresses_and_on_the_loopback() {
        let of = |to: &str, from: &str| preference(to.parse().unwrap(), from.parse().ok());
        let ipv4 = of("192.0.2.1", "10.0.0.1");
        assert!(of("2001:db8::1", "2001:db8::2") < ipv4);
        assert!(of("::1", "::1") < ipv4);
        assert!(of("2001:db8::1", "fe80::2") > ipv4);
        assert!(of("2001:db8::1", "fd00::2") > ipv4);
        assert!(of("fd00::1", "fd00::2") > ipv4);
        assert!(of("192.0.2.1", "no route") > of("fd00::1", "fd00::2"));
    }
}
