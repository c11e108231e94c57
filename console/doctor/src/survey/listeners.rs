//! Finds the ports at which this host has an agent, as a hint when a loopback address refuses the doctor. It reads the
//! socket tables of Linux.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use shared_client::{Error, Failure};

use super::loopback_socket;

const TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
const LISTEN: &str = "0A";
const HTTP_PORT: u16 = 8500;
const HTTPS_PORT: u16 = 8501;
const GOSSIP_PORT: u16 = 8301;

/// A hint at the address where an agent of this host listens. `None` if the host shows no sign of an agent.
pub(super) fn hint(address: &str, error: &Error) -> Option<String> {
    let Some(Failure::Refused { .. }) = error.failure() else { return None };
    let refused = loopback_socket(address)?;
    let tables = TABLES.map(|path| std::fs::read_to_string(path).unwrap_or_default()).concat();
    describe(refused.port(), &tables.lines().filter_map(listener).collect())
}

fn describe(refused_port: u16, listeners: &BTreeSet<SocketAddr>) -> Option<String> {
    let at = |port: u16| listeners.iter().find(|it| it.port() == port);
    if let Some(http) = at(refused_port).or(at(HTTP_PORT)) {
        return Some(format!("this host listens at {http} (`client_addr`, `addresses.http`): add `--addr {http}`"));
    }
    if let Some(https) = at(HTTPS_PORT) {
        return Some(format!("this host listens only at {https} (`ports.https`): add `--addr https://{https}`"));
    }
    let gossip = at(GOSSIP_PORT)?;
    Some(format!(
        "an agent gossips at {gossip}, and has no HTTP API at this port: see its `ports.http` and `addresses.http`"
    ))
}

/// Parses a row of the kernel's TCP table, if it is a listening socket. A row has its number, `ADDRESS:PORT` of both
/// ends and the state. An address consists of 32-bit words in the host's byte order.
fn listener(row: &str) -> Option<SocketAddr> {
    let [_, local, _, LISTEN, ..] = row.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let (address, port) = local.split_once(':')?;
    let word = |at: usize| u32::from_str_radix(address.get(at..at + 8)?, 16).ok().map(u32::to_ne_bytes);
    let bytes = (0..address.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ipv4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
    let ip = ipv4.or_else(|_| <[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from)).ok()?;
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_listener_is_found_in_the_table_of_the_kernel() {
        let socket = std::net::TcpListener::bind("127.0.0.3:0").expect("a port");
        let table = std::fs::read_to_string(TABLES[0]).expect("the table");
        let address = socket.local_addr().expect("an address");
        assert!(table.lines().filter_map(listener).any(|it| it == address), "{table}");
    }

    #[test]
    fn the_hint_names_the_most_likely_address() {
        let check = |listeners: &[&str], expected: Option<&str>| {
            let hint = describe(8500, &listeners.iter().map(|it| it.parse().expect("an address")).collect());
            assert_eq!(hint.as_deref().and_then(|it| it.rsplit(": ").next()), expected);
        };
        check(&["10.0.0.4:8501", "10.0.0.4:8500"], Some("add `--addr 10.0.0.4:8500`"));
        check(&["[::1]:8501", "10.0.0.4:8301"], Some("add `--addr https://[::1]:8501`"));
        check(&["10.0.0.4:8301"], Some("see its `ports.http` and `addresses.http`"));
        check(&["0.0.0.0:22"], None);
    }
}
