//! `provider=mdns`: services announced by multicast DNS.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;

/// Upper bound for `timeout`.
const TIME_MAX: Duration = Duration::from_secs(60);
/// Limit on the addresses that are collected.
const ADDRESSES_MAX: usize = 4_096;

/// Finds the addresses of a service by multicast DNS. The daemon of `mdns_sd`, a thread with a few sockets, runs only
/// for the duration of this query.
pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let service = context.need("service")?;
    let domain = context.need("domain")?;
    let limit = context.duration("timeout")?;
    let v4 = context.is_on("v4")?;
    let v6 = context.is_on("v6")?;
    let failed = |source| Error::Mdns { service: service.to_owned(), source };
    let daemon = mdns_sd::ServiceDaemon::new().map_err(failed)?;
    let name = format!("{}.{}.", service.trim_matches('.'), domain.trim_matches('.'));
    let outcome = match daemon.browse(&name) {
        Ok(events) => {
            let mut found = BTreeSet::new();
            let listen = async {
                while let Ok(event) = events.recv_async().await {
                    if let mdns_sd::ServiceEvent::ServiceResolved(service) = event {
                        let addresses =
                            service.addresses.iter().map(|ip| SocketAddr::new(ip.to_ip_addr(), service.port));
                        found.extend(addresses.take(ADDRESSES_MAX - found.len()));
                    }
                }
            };
            // Multicast responses may keep arriving, so the timeout is the normal end of the query.
            let _ = tokio::time::timeout(limit.min(TIME_MAX), listen).await;
            Ok(found.into_iter().map(|address| candidate(address, v4, v6)).collect())
        }
        Err(error) => Err(failed(error)),
    };
    if let Ok(ended) = daemon.shutdown() {
        let _ = tokio::time::timeout(Duration::from_secs(1), ended.recv_async()).await;
    }
    outcome
}

fn candidate(address: SocketAddr, v4: bool, v6: bool) -> Candidate {
    let is_requested = if address.is_ipv4() { v4 } else { v6 };
    Candidate::at([address.to_string()]).only_if(is_requested, Skip::NoAddress)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::providers::candidate::Found;

    #[test]
    fn only_requested_address_families_are_joined() {
        let addresses = ["10.0.0.1:8301", "[fd00::7]:8301"].map(|text| text.parse().expect("an address"));
        let found = |v4, v6| Found::of(addresses.map(|address| candidate(address, v4, v6)).into()).addresses;
        assert_eq!(found(true, false), ["10.0.0.1:8301"]);
        assert_eq!(found(false, true), ["[fd00::7]:8301"]);
    }
}
