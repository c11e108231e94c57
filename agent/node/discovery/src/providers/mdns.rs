//! `provider=mdns`: services announced by multicast DNS.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::context::Context;
use super::error::Error;

/// Upper bound for `timeout`.
const TIME_MAX: Duration = Duration::from_secs(60);
/// Limit on the addresses that are collected.
const ADDRESSES_MAX: usize = 4_096;

/// Finds the addresses of a service by multicast DNS. The daemon of `mdns_sd`, a thread with a few sockets, runs only
/// for the duration of this query.
pub(super) async fn find(context: &Context<'_>) -> Result<Vec<String>, Error> {
    let service = context.need("service")?;
    let domain = context.need("domain")?;
    let limit = context.duration("timeout")?;
    let v4 = context.is_on("v4");
    let v6 = context.is_on("v6");
    let failed = |source| Error::Mdns { service: service.to_owned(), source };
    let daemon = mdns_sd::ServiceDaemon::new().map_err(failed)?;
    let name = format!("{}.{}.", service.trim_matches('.'), domain.trim_matches('.'));
    let outcome = match daemon.browse(&name) {
        Ok(events) => {
            let mut found: Vec<SocketAddr> = Vec::new();
            let listen = async {
                while let Ok(event) = events.recv_async().await {
                    if let mdns_sd::ServiceEvent::ServiceResolved(service) = event {
                        let addresses = service.addresses.iter().map(mdns_sd::ScopedIp::to_ip_addr);
                        add_addresses(&mut found, addresses, service.port, v4, v6);
                    }
                }
            };
            // Multicast responses may keep arriving, so the timeout is the normal end of the query.
            let _ = tokio::time::timeout(limit.min(TIME_MAX), listen).await;
            Ok(found.iter().map(ToString::to_string).collect())
        }
        Err(error) => Err(failed(error)),
    };
    if let Ok(ended) = daemon.shutdown() {
        let _ = tokio::time::timeout(Duration::from_secs(1), ended.recv_async()).await;
    }
    outcome
}

fn add_addresses(found: &mut Vec<SocketAddr>, addresses: impl Iterator<Item = IpAddr>, port: u16, v4: bool, v6: bool) {
    for ip in addresses.filter(|ip| if ip.is_ipv4() { v4 } else { v6 }) {
        let address = SocketAddr::new(ip, port);
        if !found.contains(&address) && found.len() < ADDRESSES_MAX {
            found.push(address);
        }
    }
    found.sort_unstable();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requested_address_families_are_added_without_duplicates() {
        let mut found = Vec::new();
        let all: Vec<IpAddr> = vec!["10.0.0.1".parse().expect("v4"), "fd00::7".parse().expect("v6")];
        add_addresses(&mut found, all.iter().copied().chain(all.iter().copied()), 8301, true, true);
        assert_eq!(found.len(), 2);
        found.clear();
        add_addresses(&mut found, all.into_iter(), 8301, true, false);
        assert_eq!(found, ["10.0.0.1:8301".parse().expect("an address")]);
    }
}
