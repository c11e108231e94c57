//! Parses IP addresses, expands address templates, and detects the address to advertise.
//!
//! Pure: the interfaces of the host are an argument.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{Host, Interface, sockaddr};

/// Why a text is not a usable address. The texts are Consul's, without the name of the key.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error("error parsing {text:?}: {cause}")]
    Template { text: String, cause: sockaddr::TemplateError },
    #[error("invalid ip address: {0}")]
    NotIp(String),
}

/// Why there is no address to advertise, with Consul's texts. `kind` is `private IPv4` or `public IPv6`.
#[derive(Debug, thiserror::Error)]
pub(super) enum DetectionError {
    #[error("No {kind} address found")]
    None { kind: &'static str },
    #[error("Multiple {kind} addresses found. Please configure one with 'bind' and/or 'advertise'.")]
    Several { kind: &'static str, found: Vec<Interface> },
}

impl DetectionError {
    /// Lists the candidate addresses, which Consul's error text omits. Empty if there are none.
    pub(super) fn candidates(&self) -> String {
        let Self::Several { found, .. } = self else { return String::new() };
        let each: Vec<_> = found.iter().map(|one| format!("{} ({})", one.addr, one.name)).collect();
        format!("found {}", each.join(", "))
    }
}

/// Expands the templates of a text and splits the result at white space.
pub(super) fn words(text: &str, host: &Host) -> Result<Vec<String>, AddressError> {
    let expanded =
        sockaddr::expand(text, host).map_err(|cause| AddressError::Template { text: text.to_owned(), cause })?;
    Ok(expanded.split_whitespace().map(str::to_owned).collect())
}

/// Parses an IP address with or without brackets.
pub(super) fn parse_ip(word: &str) -> Result<IpAddr, AddressError> {
    let bare = word.strip_prefix('[').and_then(|word| word.strip_suffix(']')).unwrap_or(word);
    bare.parse().map_err(|_| AddressError::NotIp(word.to_owned()))
}

/// Interfaces that are up. Loopback is included only when there is no other.
fn active_interfaces(host: &Host) -> Vec<&Interface> {
    let (loopback, real): (Vec<_>, Vec<_>) =
        host.interfaces.iter().filter(|one| one.is_up()).partition(|one| one.is_loopback());
    if real.is_empty() { loopback } else { real }
}

/// The address to advertise when the agent binds all addresses: the only private IPv4 or the only public IPv6 address.
pub(super) fn detect_advertised(bind: IpAddr, host: &Host) -> Result<IpAddr, DetectionError> {
    let (kind, wanted): (_, fn(IpAddr) -> bool) = match bind {
        IpAddr::V4(_) => ("private IPv4", |addr| addr.is_ipv4() && is_private(addr)),
        IpAddr::V6(_) => ("public IPv6", is_public_v6),
    };
    let found: Vec<_> = active_interfaces(host).into_iter().filter(|one| wanted(one.addr)).collect();
    match found.as_slice() {
        [] => Err(DetectionError::None { kind }),
        [one] => Ok(one.addr),
        _ => Err(DetectionError::Several { kind, found: found.into_iter().cloned().collect() }),
    }
}

/// The private and loopback addresses of a host, each once. Link-local IPv6 addresses are left out, since they cannot
/// be advertised.
pub(super) fn private(host: &Host) -> impl Iterator<Item = IpAddr> {
    let is_link_local = |addr: &IpAddr| matches!(addr, IpAddr::V6(v6) if v6.is_unicast_link_local());
    let all = host.interfaces.iter().filter(|one| one.is_up()).map(|one| one.addr);
    all.filter(|addr| is_private(*addr) && !is_link_local(addr)).collect::<BTreeSet<_>>().into_iter()
}

/// Consul: carrier-grade, loopback and link-local addresses count as private (`ipaddr.go`; measured).
fn is_private(addr: IpAddr) -> bool {
    match addr {
        IpAddr::V4(v4) => {
            let shared = v4.octets()[0] == 100 && v4.octets()[1] & 0xc0 == 64;
            v4.is_private() || v4.is_loopback() || v4.is_link_local() || shared
        }
        IpAddr::V6(_) => !is_public_v6(addr),
    }
}

fn is_public_v6(addr: IpAddr) -> bool {
    let IpAddr::V6(v6) = addr else { return false };
    let local = v6.is_loopback() || v6.is_unspecified() || v6.is_multicast() || v6.is_unique_local();
    !(local || v6.is_unicast_link_local() || v6.to_ipv4_mapped().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a host from `name=address` pairs. An interface whose name ends in `-` is down.
    fn host(addrs: &str) -> Host {
        let interface = |word: &str| {
            let (name, addr) = word.split_once('=').expect("name=addr");
            let one = Interface::for_tests(name.trim_end_matches('-'), &format!("{addr}/24"));
            Interface { flags: if name.ends_with('-') { 0 } else { one.flags }, ..one }
        };
        Host { hostname: "h".to_owned(), interfaces: addrs.split_whitespace().map(interface).collect() }
    }

    #[track_caller]
    fn check_detected(bind: &str, addrs: &str, expected: Result<&str, &str>) {
        let found = detect_advertised(bind.parse().expect("an address"), &host(addrs)).map(|addr| addr.to_string());
        let found = found.map_err(|error| error.to_string());
        assert_eq!(found.as_deref().map_err(String::as_str), expected, "{bind} on {addrs}");
    }

    #[test]
    fn the_only_private_address_is_advertised() {
        let several = "Multiple private IPv4 addresses found. Please configure one with 'bind' and/or 'advertise'.";
        check_detected("0.0.0.0", "lo=127.0.0.1 lo=::1", Ok("127.0.0.1"));
        check_detected("0.0.0.0", "lo=127.0.0.1 eth0=10.1.1.1 eth0=fe80::1", Ok("10.1.1.1"));
        check_detected("0.0.0.0", "lo=127.0.0.1 eth0=10.1.1.1 eth1=192.168.1.1", Err(several));
        check_detected("0.0.0.0", "lo=127.0.0.1 eth0=10.1.1.1 docker0-=172.17.0.1", Ok("10.1.1.1"));
        let error = detect_advertised([0, 0, 0, 0].into(), &host("eth0=10.1.1.1 docker0=172.17.0.1"))
            .expect_err("two addresses");
        assert_eq!(error.candidates(), "found 10.1.1.1 (eth0), 172.17.0.1 (docker0)");
        check_detected("0.0.0.0", "lo=127.0.0.1 eth0=9.9.9.9", Err("No private IPv4 address found"));
        check_detected("0.0.0.0", "lo=127.0.0.1 eth0=fe80::1", Err("No private IPv4 address found"));
        check_detected("0.0.0.0", "eth0=9.9.9.9 eth0=172.16.0.1", Ok("172.16.0.1"));
        check_detected("0.0.0.0", "eth0=100.64.0.1", Ok("100.64.0.1"));
        check_detected("0.0.0.0", "eth0=169.254.0.1", Ok("169.254.0.1"));
        check_detected("0.0.0.0", "eth0=198.18.0.1", Err("No private IPv4 address found"));
        check_detected("::", "eth0=172.16.0.1 eth0=fd00::1", Err("No public IPv6 address found"));
        check_detected("::", "eth0=172.16.0.1 eth0=2001:db9::1", Ok("2001:db9::1"));
    }

    #[test]
    fn addresses_parse_with_and_without_brackets() {
        let read = |word: &str| parse_ip(word).map(|addr| addr.to_string()).map_err(|error| error.to_string());
        assert_eq!(read("10.1.1.1").as_deref(), Ok("10.1.1.1"));
        assert_eq!(read("[::2]").as_deref(), Ok("::2"));
        assert_eq!(read("localhost"), Err("invalid ip address: localhost".to_owned()));
    }
}
