//! Reads the host name, the network interfaces and the default route of this machine for the configuration.

use std::net::IpAddr;

use nix::sys::socket::SockaddrStorage;

use crate::{Host, Interface};

/// Reads this machine's name and interfaces. Interfaces that cannot be read are left out.
pub fn host() -> Host {
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let default = default_interface();
    let all: Vec<_> = nix::ifaddrs::getifaddrs().into_iter().flatten().collect();
    // `eth0:1` is an alias: a further address of `eth0`.
    let name = |one: &nix::ifaddrs::InterfaceAddress| one.interface_name.split(':').next().map(str::to_owned);
    let order: Vec<_> = all.iter().filter_map(name).collect();
    let read = |one| {
        let name = name(one)?;
        let addr = ip(one.address.as_ref()?)?;
        let prefix = one.netmask.as_ref().and_then(ip).map_or(if addr.is_ipv4() { 32 } else { 128 }, prefix_length);
        let has_default_route = default.as_ref() == Some(&name);
        Some(Interface { name, addr, prefix, flags: one.flags.bits().cast_unsigned(), has_default_route })
    };
    let mut interfaces: Vec<Interface> = all.iter().filter_map(read).collect();
    // The kernel lists all IPv4 addresses first. Consul groups addresses by interface.
    interfaces.sort_by_key(|one| order.iter().position(|name| *name == one.name));
    Host { hostname, interfaces }
}

fn ip(addr: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = addr.as_sockaddr_in().map(|addr| IpAddr::V4(addr.ip()));
    v4.or_else(|| addr.as_sockaddr_in6().map(|addr| IpAddr::V6(addr.ip())))
}

fn prefix_length(mask: IpAddr) -> u8 {
    let count = match mask {
        IpAddr::V4(mask) => mask.to_bits().count_ones(),
        IpAddr::V6(mask) => mask.to_bits().count_ones(),
    };
    u8::try_from(count).unwrap_or(u8::MAX)
}

/// The interface of the IPv4 default route.
fn default_interface() -> Option<String> {
    if cfg!(target_os = "linux") {
        return parse_route_table(&std::fs::read_to_string("/proc/net/route").ok()?).map(str::to_owned);
    }
    let route = std::process::Command::new("/sbin/route").args(["-n", "get", "default"]).output().ok()?;
    parse_route_get(&String::from_utf8_lossy(&route.stdout)).map(str::to_owned)
}

/// The interface in the output of BSD's `route get`.
fn parse_route_get(route: &str) -> Option<&str> {
    route.lines().find_map(|line| line.trim().strip_prefix("interface: "))
}

/// The interface of the default route with the lowest metric. `routes` is the text of `/proc/net/route`.
fn parse_route_table(routes: &str) -> Option<&str> {
    let default = routes.lines().skip(1).filter_map(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [name, "00000000", _, _, _, _, metric, "00000000", ..] = fields[..] else { return None };
        Some((metric.parse::<u32>().ok()?, name))
    });
    default.min().map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_route_with_the_lowest_metric_wins() {
        let head = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n";
        let rows = "wlan0\t00000000\t0107A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n\
                    eth2\t00000000\t0107A8C0\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
                    eth0\t0001010A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n";
        assert_eq!(parse_route_table(&format!("{head}{rows}")), Some("eth2"));
        assert_eq!(parse_route_table(head), None);
    }

    #[test]
    fn route_get_names_the_interface() {
        assert_eq!(parse_route_get("    gateway: 192.168.1.1\n  interface: en0\n      flags: <UP>\n"), Some("en0"));
        assert_eq!(parse_route_get(""), None);
    }

    #[test]
    fn the_loopback_interface_is_found() {
        let host = host();
        let is_loopback = |one: &Interface| one.is_loopback() && one.addr.is_loopback();
        assert!(host.interfaces.iter().any(is_loopback), "{:?}", host.interfaces);
    }
}
