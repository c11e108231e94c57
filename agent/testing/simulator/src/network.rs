//! The links between hosts, and the parts of a socket that TCP and UDP share: addresses, ports and options.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::Duration;

use libc::{EADDRINUSE, EADDRNOTAVAIL, EPOLLERR, EPOLLIN, EPOLLOUT, SO_REUSEPORT, SOL_SOCKET, c_int};
use rand::RngExt;

use crate::chaos::Congestion;
use crate::descriptors::ObjectId;
use crate::host::Host;
use crate::kernel::{self, Kernel, Result};
use crate::tcp::Connection;

/// The delay of a packet on a link without faults, and on the loopback.
const DELAY: Range<Duration> = Duration::from_micros(100)..Duration::from_micros(500);
/// Linux's `ip_local_port_range`.
const EPHEMERAL_PORTS: Range<u16> = 32_768..61_000;

/// The faults of one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    pub is_cut: bool,
    /// The probability that a packet is lost. TCP then retransmits it.
    pub loss: f64,
    /// The probability that a UDP packet arrives twice.
    pub duplication: f64,
    pub delay: Duration,
    /// The most that a packet is delayed at random, which reorders UDP packets.
    pub jitter: Duration,
    /// TCP connections are reset, and new ones are refused.
    pub resets: bool,
    pub reject: Option<Reject>,
}

/// A `reject` rule of nftables. It refuses new TCP connections, and answers UDP with ICMP's "port unreachable".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reject {
    pub chain: Chain,
    /// The rule says `with tcp reset`, which ends an established connection at the sender of a segment. Without that,
    /// the connection only stalls, since TCP takes ICMP for a soft error.
    pub resets_tcp: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chain {
    /// The receiver has the rule.
    Input,
    /// The sender has the rule, so that sending a UDP packet fails with `EPERM`.
    Output,
}

#[derive(Default)]
pub(crate) struct Network {
    pub links: BTreeMap<(Host, Host), Link>,
    pub congestion: BTreeMap<(Host, Host), Congestion>,
    /// The listeners and UDP sockets of each port.
    ports: BTreeMap<(Host, Protocol, u16), Vec<ObjectId>>,
    ephemeral_ports_total: usize,
    lost_total: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
}

pub(crate) struct Socket {
    pub host: Host,
    /// Addresses are kept in their canonical form; an IPv6 socket shows those of IPv4 as mapped ones.
    pub is_v6: bool,
    pub is_nonblocking: bool,
    /// The bytes of each option that was set, by level and name.
    pub options: BTreeMap<(c_int, c_int), Vec<u8>>,
    pub local: SocketAddr,
    pub peer: Option<SocketAddr>,
    /// The error that the next call reports.
    pub error: Option<c_int>,
    pub state: State,
}

pub(crate) enum State {
    /// A TCP socket before `listen` or `connect`.
    New,
    /// A listener, with the connections that wait to be accepted.
    Listening(VecDeque<ObjectId>),
    Connection(Connection),
    /// A UDP socket, with the received packets and their senders.
    Datagrams(VecDeque<(SocketAddr, Vec<u8>)>),
}

impl Socket {
    pub(crate) fn new(host: Host, is_v6: bool, state: State) -> Self {
        let local = SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), 0);
        Self { host, is_v6, is_nonblocking: false, options: BTreeMap::new(), local, peer: None, error: None, state }
    }

    pub(crate) fn protocol(&self) -> Protocol {
        if matches!(self.state, State::Datagrams(_)) { Protocol::Udp } else { Protocol::Tcp }
    }

    /// Returns an option that is an `int`, unless it is unset or 0.
    pub(crate) fn option(&self, level: c_int, name: c_int) -> Option<u32> {
        let bytes = self.options.get(&(level, name))?.first_chunk()?;
        Some(u32::from_ne_bytes(*bytes)).filter(|value| *value != 0)
    }

    pub(crate) fn readiness(&self) -> c_int {
        let events = match &self.state {
            State::New => 0,
            State::Listening(backlog) if backlog.is_empty() => 0,
            State::Listening(_) => EPOLLIN,
            State::Connection(connection) => connection.readiness(),
            State::Datagrams(received) if received.is_empty() => EPOLLOUT,
            State::Datagrams(_) => EPOLLIN | EPOLLOUT,
        };
        if self.error.is_some() { events | EPOLLERR } else { events }
    }
}

impl Kernel {
    pub(crate) fn bind(&mut self, id: ObjectId, mut address: SocketAddr) -> Result<()> {
        let socket = self.socket(id)?;
        let host = socket.host;
        let protocol = socket.protocol();
        let shares_port = socket.option(SOL_SOCKET, SO_REUSEPORT).is_some();
        if !address.ip().is_unspecified() && self.destination(host, address.ip()) != Some(host) {
            return Err(EADDRNOTAVAIL);
        }
        if address.port() == 0 {
            address.set_port(self.ephemeral_port(host, protocol));
        }
        if let Some(other) = self.bound_socket(host, protocol, address) {
            let is_shared = shares_port && self.socket(other)?.option(SOL_SOCKET, SO_REUSEPORT).is_some();
            if !is_shared {
                return Err(EADDRINUSE);
            }
        }
        self.socket(id)?.local = address;
        if protocol == Protocol::Udp { self.claim_port(id) } else { Ok(()) }
    }

    /// Gives an unbound socket a port. Returns the source of its packets to `to`.
    pub(crate) fn source(&mut self, id: ObjectId, to: SocketAddr) -> Result<SocketAddr> {
        let local = self.socket(id)?.local;
        if local.port() == 0 {
            self.bind(id, local)?;
        }
        let Socket { host, local, .. } = *self.socket(id)?;
        let ip = match to.ip() {
            _ if !local.ip().is_unspecified() => local.ip(),
            IpAddr::V4(ip) if ip.is_loopback() => Ipv4Addr::LOCALHOST.into(),
            ip if ip.is_loopback() => ip,
            _ => self.host(host).address,
        };
        Ok(SocketAddr::new(ip, local.port()))
    }

    pub(crate) fn claim_port(&mut self, id: ObjectId) -> Result<()> {
        let socket = self.socket(id)?;
        let port = (socket.host, socket.protocol(), socket.local.port());
        self.network.ports.entry(port).or_default().push(id);
        Ok(())
    }

    fn ephemeral_port(&mut self, host: Host, protocol: Protocol) -> u16 {
        let network = &mut self.network;
        loop {
            network.ephemeral_ports_total += 1;
            let port = EPHEMERAL_PORTS.start + (network.ephemeral_ports_total % EPHEMERAL_PORTS.len()) as u16;
            if !network.ports.contains_key(&(host, protocol, port)) {
                return port;
            }
        }
    }

    /// Returns the listener or UDP socket whose address overlaps with `address`.
    pub(crate) fn bound_socket(&mut self, host: Host, protocol: Protocol, address: SocketAddr) -> Option<ObjectId> {
        let overlaps = |ip: IpAddr| ip == address.ip() || ip.is_unspecified() || address.ip().is_unspecified();
        let candidates = self.network.ports.get(&(host, protocol, address.port()))?.clone();
        candidates.into_iter().find(|id| self.socket(*id).is_ok_and(|socket| overlaps(socket.local.ip())))
    }

    pub(crate) fn close_socket(&mut self, id: ObjectId) -> Result<()> {
        let socket = self.socket(id)?;
        let port = (socket.host, socket.protocol(), socket.local.port());
        match &mut socket.state {
            State::Connection(_) => return self.close_connection(id),
            State::Listening(backlog) => std::mem::take(backlog).into_iter().for_each(|queued| self.abort(queued)),
            State::New | State::Datagrams(_) => {}
        }
        let sockets = self.network.ports.entry(port).or_default();
        sockets.retain(|other| *other != id);
        if sockets.is_empty() {
            self.network.ports.remove(&port);
        }
        self.descriptors.objects.remove(&id);
        Ok(())
    }

    /// Returns the running host that `from` reaches at an address.
    pub(crate) fn destination(&self, from: Host, ip: IpAddr) -> Option<Host> {
        if ip.is_loopback() || ip.is_unspecified() {
            return Some(from);
        }
        self.hosts.iter().position(|host| host.address == ip && host.has_power).map(Host)
    }

    pub(crate) fn link(&mut self, from: Host, to: Host) -> Link {
        let link = self.network.links.get(&(from, to)).copied().unwrap_or_default();
        Link { delay: link.delay + self.congestion_delay(from, to), ..link }
    }

    /// Draws the time that a packet takes.
    pub(crate) fn delay(&mut self, link: Link) -> Duration {
        self.rng.random_range(DELAY.start..DELAY.end + link.jitter) + link.delay
    }

    /// Draws whether a packet is lost.
    pub(crate) fn loses(&mut self, link: Link) -> bool {
        let is_lost = link.is_cut || self.rng.random_bool(link.loss);
        self.network.lost_total += u64::from(is_lost);
        is_lost
    }
}

/// Returns the number of packets that links have lost.
pub fn packets_lost() -> u64 {
    kernel::with(|kernel| kernel.network.lost_total)
}
