//! Free addresses and ports for the nodes of the demo.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};

use color_eyre::eyre::{Result, eyre};
use rand::RngExt;
use rand::rngs::SmallRng;

/// The address and ports of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ports {
    pub(super) address: Ipv4Addr,
    server: u16,
    pub(super) serf_lan: u16,
    pub(super) serf_wan: u16,
    http: u16,
    dns: u16,
}

impl Ports {
    /// Gives each node its own loopback address with Consul's default ports. Systems other than Linux only have
    /// 127.0.0.1; there the nodes get random ports.
    pub(super) fn find_free(count: u8) -> Result<Vec<Self>> {
        let mut rng: SmallRng = rand::make_rng();
        let attempts = if cfg!(target_os = "linux") { 16 } else { 0 };
        for _ in 0..attempts {
            let second = rng.random_range(64..=254);
            let third = rng.random_range(1..=254);
            let nodes: Vec<Self> =
                (1..=count).map(|last| Self::default_on(Ipv4Addr::new(127, second, third, last))).collect();
            if nodes.iter().all(Self::are_free) {
                return Ok(nodes);
            }
        }
        (0..count).map(|_| Self::random().ok_or_else(|| eyre!("no free ports on 127.0.0.1"))).collect()
    }

    fn default_on(address: Ipv4Addr) -> Self {
        Self { address, server: 8300, serf_lan: 8301, serf_wan: 8302, http: 8500, dns: 8600 }
    }

    fn random() -> Option<Self> {
        let address = Ipv4Addr::LOCALHOST;
        // All five listeners stay bound until the last port is chosen, so that the ports differ.
        let listeners: Vec<TcpListener> = (0..5).filter_map(|_| TcpListener::bind((address, 0)).ok()).collect();
        let ports: Vec<u16> = listeners.iter().filter_map(|one| Some(one.local_addr().ok()?.port())).collect();
        let [server, serf_lan, serf_wan, http, dns] = ports.try_into().ok()?;
        Some(Self { address, server, serf_lan, serf_wan, http, dns })
    }

    fn are_free(&self) -> bool {
        let tcp = |port: u16| TcpListener::bind((self.address, port)).is_ok();
        let udp = |port: u16| UdpSocket::bind((self.address, port)).is_ok();
        let both = [self.serf_lan, self.serf_wan, self.dns];
        [self.server, self.http].into_iter().chain(both).all(tcp) && both.into_iter().all(udp)
    }

    pub(super) fn http(&self) -> SocketAddrV4 {
        SocketAddrV4::new(self.address, self.http)
    }

    pub(super) fn flags(&self) -> Vec<String> {
        let Self { address, server, serf_lan, http, dns, .. } = self;
        vec![
            format!("-bind={address}"),
            format!("-client={address}"),
            format!("-server-port={server}"),
            format!("-serf-lan-port={serf_lan}"),
            format!("-http-port={http}"),
            format!("-dns-port={dns}"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_free_unless_one_is_bound() {
        // No port is bound twice: a child that another test forks keeps a dropped listener open for a moment.
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        let http = taken.local_addr().expect("its address").port();
        let any = Ports { address: Ipv4Addr::LOCALHOST, server: 0, serf_lan: 0, serf_wan: 0, http: 0, dns: 0 };
        assert!(any.are_free());
        assert!(!Ports { http, ..any }.are_free());
    }
}
