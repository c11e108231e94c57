//! Parses an IP address that may have a zone, such as `fe80::53%eth0`, which `IpAddr` cannot hold.

use std::net::{SocketAddr, SocketAddrV6};

use nix::net::if_::if_nametoindex;

/// The zone is the name or the index of an interface. None if no interface has that name.
pub(super) fn parse(text: &str, port: u16) -> Option<SocketAddr> {
    let Some((ip, zone)) = text.split_once('%') else { return Some(SocketAddr::new(text.parse().ok()?, port)) };
    let ip = ip.parse().ok()?;
    let index = if_nametoindex(zone).ok().or_else(|| zone.parse().ok())?;
    Some(SocketAddrV6::new(ip, port, 0, index).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_the_name_or_index_of_an_interface() {
        let interface = nix::ifaddrs::getifaddrs().unwrap().next().unwrap().interface_name;
        let index = if_nametoindex(&*interface).unwrap();
        for zone in [interface, index.to_string()] {
            assert_eq!(parse(&format!("fe80::53%{zone}"), 53).unwrap().to_string(), format!("[fe80::53%{index}]:53"));
        }
        for invalid in ["fe80::53%", "fe80::53%missing0", "10.0.0.1%1", "db"] {
            assert_eq!(parse(invalid, 53), None);
        }
    }
}
