//! Finds the interface of this host's IPv4 default route, for address templates.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultRoute {
    /// Consul: only a route that `ip route` prints as `default via GATEWAY dev NAME` decides which address comes first.
    Plain,
    /// A route with several paths, a next-hop object, a type of service, or no IPv4 gateway.
    Other,
}

/// Returns the index of the interface with the first plain default route, or else with the first other one.
#[cfg(target_os = "linux")]
pub(super) fn find() -> Option<(u32, DefaultRoute)> {
    crate::netlink::default_routes()?.into_iter().min_by_key(|(_, kind)| *kind != DefaultRoute::Plain)
}

/// Returns the index of the interface that BSD's `route get` names.
#[cfg(not(target_os = "linux"))]
pub(super) fn find() -> Option<(u32, DefaultRoute)> {
    let route = std::process::Command::new("/sbin/route").args(["-n", "get", "default"]).output().ok()?;
    let route = String::from_utf8_lossy(&route.stdout);
    let index = nix::net::if_::if_nametoindex(parse_route_get(&route)?).ok()?;
    Some((index, DefaultRoute::Plain))
}

#[cfg(any(test, not(target_os = "linux")))]
fn parse_route_get(route: &str) -> Option<&str> {
    route.lines().find_map(|line| line.trim().strip_prefix("interface: "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_get_names_the_interface() {
        assert_eq!(parse_route_get("    gateway: 192.168.1.1\n  interface: en0\n      flags: <UP>\n"), Some("en0"));
        assert_eq!(parse_route_get(""), None);
    }
}
