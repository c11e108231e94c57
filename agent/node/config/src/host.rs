//! Reads the host name, the network interfaces and the default route of this machine for the configuration.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nix::net::if_::if_nametoindex;
use nix::sys::socket::SockaddrStorage;

use crate::{Host, Interface, Link, default_route};

/// Reads this machine's name and interfaces. Interfaces that cannot be read are left out.
pub fn host() -> Host {
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let default = default_route::find();
    let links = links().unwrap_or_default();
    let all: Vec<_> = nix::ifaddrs::getifaddrs().into_iter().flatten().collect();
    // `eth0:1` is an alias: a further address of `eth0`.
    let name = |one: &nix::ifaddrs::InterfaceAddress| one.interface_name.split(':').next().map(str::to_owned);
    let order: Vec<_> = all.iter().filter_map(name).collect();
    let read = |one| {
        let name = name(one)?;
        let addr = ip(one.address.as_ref()?)?;
        let mask = one.netmask.as_ref().and_then(ip);
        let prefix = mask.and_then(|mask| ipnet::ip_mask_to_prefix(mask).ok());
        let prefix = prefix.unwrap_or(if addr.is_ipv4() { 32 } else { 128 });
        let default_route = default.filter(|(index, _)| if_nametoindex(&*name) == Ok(*index)).map(|(_, kind)| kind);
        let link = links.get(&name).cloned();
        Some(Interface { name, addr, prefix, flags: one.flags.bits().cast_unsigned(), default_route, link })
    };
    let mut interfaces: Vec<Interface> = all.iter().filter_map(read).collect();
    // The kernel lists all IPv4 addresses first. Consul groups addresses by interface.
    interfaces.sort_by_key(|one| order.iter().position(|name| *name == one.name));
    Host { hostname, interfaces }
}

#[cfg(target_os = "linux")]
fn links() -> Option<BTreeMap<String, Link>> {
    crate::netlink::links()
}

#[cfg(not(target_os = "linux"))]
fn links() -> Option<BTreeMap<String, Link>> {
    None
}

fn ip(addr: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = addr.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
    v4.or_else(|| addr.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loopback_interface_is_found() {
        let host = host();
        let is_loopback = |one: &Interface| one.is_loopback() && one.addr.is_loopback();
        assert!(host.interfaces.iter().any(is_loopback), "{:?}", host.interfaces);
    }
}
