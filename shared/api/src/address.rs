//! The parts of an agent's address, and the addresses that are derived from it.
//!
//! ```text
//! [http[s]://]HOST[:PORT][/PATH]    unix://PATH    ssh://[USER@]HOST[:PORT][/https][/PORT]
//! ```
//!
//! Each may end in `?dc=NAME`, for another datacenter through this agent, or in `#NODE`, for the agent of that node.

use std::net::Ipv6Addr;

use shared_go::url;

/// The default address of an agent's HTTP API.
pub const ADDRESS_DEFAULT: &str = "127.0.0.1:8500";
const SSH: &str = "ssh://";
const DATACENTER: &str = "?dc=";

/// The part of an address that the client connects to: the address without `?dc=NAME` and `#NODE`.
pub fn gateway(address: &str) -> &str {
    let address = without_node(address);
    address.split_once(DATACENTER).map_or(address, |(gateway, _)| gateway)
}

fn without_node(address: &str) -> &str {
    address.split_once('#').map_or(address, |(before, _)| before)
}

pub fn node(address: &str) -> Option<&str> {
    Some(address.split_once('#')?.1)
}

pub fn datacenter(address: &str) -> Option<&str> {
    Some(without_node(address).split_once(DATACENTER)?.1)
}

pub fn is_ssh(address: &str) -> bool {
    address.starts_with(SSH)
}

pub fn with_node(address: &str, node: &str) -> String {
    format!("{}#{node}", gateway(address))
}

pub fn with_datacenter(address: &str, datacenter: &str) -> String {
    format!("{}{DATACENTER}{datacenter}", gateway(address))
}

/// The components of a [`gateway`] other than a Unix socket.
#[derive(Debug)]
pub struct Parts<'a> {
    /// The scheme with its `://`, or empty.
    pub scheme: &'a str,
    pub user: Option<&'a str>,
    /// The host, without the brackets of an IPv6 address.
    pub host: &'a str,
    pub port: Option<&'a str>,
    /// The path with its first slash, or empty.
    pub path: &'a str,
}

pub fn parts(address: &str) -> Parts<'_> {
    let address = gateway(address);
    let (scheme, rest) = address.split_at(address.find("://").map_or(0, |at| at + "://".len()));
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (user, place) = authority.rsplit_once('@').map_or((None, authority), |(user, place)| (Some(user), place));
    // As for `ssh` itself, an IPv6 address without brackets has no port.
    let is_whole_host = scheme == SSH && place.parse::<Ipv6Addr>().is_ok();
    let (host, port) = if is_whole_host { (place, None) } else { url::split_port(place) };
    Parts { scheme, user, host: host.trim_matches(['[', ']']), port, path: path.trim_end_matches('/') }
}

/// The host without brackets; empty for a Unix socket.
pub fn host(address: &str) -> &str {
    parts(address).host
}

/// The address at which the agent of another host is expected. It keeps the scheme and the port of `address`, and for
/// `ssh://` also the user and the path. A proxy's path and password are dropped, since they do not apply there.
pub fn at_host(address: &str, host: &str) -> String {
    let address = if address.starts_with("unix://") { ADDRESS_DEFAULT } else { address };
    let Parts { scheme, user, port, path, .. } = parts(address);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
    if scheme != SSH {
        return format!("{scheme}{host}{port}");
    }
    let user = user.map(|user| format!("{user}@")).unwrap_or_default();
    format!("{scheme}{user}{host}{port}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scheme_and_port_are_kept_for_another_host() {
        for (address, host, expected) in [
            ("127.0.0.1:8500", "10.0.0.2", "10.0.0.2:8500"),
            ("https://consul.example:8501/", "10.0.0.2", "https://10.0.0.2:8501"),
            ("https://consul.example", "10.0.0.2", "https://10.0.0.2"),
            ("https://me:secret@proxy:8501/consul#srv-1", "10.0.0.2", "https://10.0.0.2:8501"),
            ("[::1]:8500", "fd00::2", "[fd00::2]:8500"),
            ("http://::1:8500", "fd00::2", "http://[fd00::2]:8500"),
            ("ssh://fd00::1:2", "fd00::2", "ssh://[fd00::2]"),
            ("unix:///run/consul.sock", "10.0.0.2", "10.0.0.2:8500"),
            (":8500?dc=far", "10.0.0.2", "10.0.0.2:8500"),
            ("ssh://me@a:2222/https/8501", "fd00::2", "ssh://me@[fd00::2]:2222/https/8501"),
        ] {
            assert_eq!(at_host(address, host), expected);
        }
    }

    #[test]
    fn a_node_name_stays_data() {
        let name = "a/b?dc=c#d@e";
        let address = with_node("https://h/consul?dc=far", name);
        assert_eq!(node(&address), Some(name));
        assert_eq!(datacenter(&address), None);
        assert_eq!(gateway(&address), "https://h/consul");
        assert_eq!(host(&address), "h");
    }
}
