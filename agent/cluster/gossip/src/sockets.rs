//! Binds a pool's port for UDP and TCP, at one address or several.

use std::io;
use std::net::{IpAddr, SocketAddr};

use agent_runtime::sockets::{self, Datagrams, Listeners};
use futures_util::future::{FutureExt, select_all};
use shared_events::Pool;
use tokio::net::TcpListener;

use super::{OpenError, Options};

/// The receive buffer of a UDP socket, the same size as memberlist's.
const UDP_BUFFER_BYTES: usize = 2 << 20;

pub(super) struct Bound {
    /// The address of `Options::bind`, with the port that was bound.
    pub(super) address: SocketAddr,
    pub(super) udp: UdpSockets,
    pub(super) listeners: Listeners,
}

pub(super) fn bind(options: &Options) -> Result<Bound, OpenError> {
    let pool = match options.pool {
        Pool::Lan => "LAN",
        Pool::Wan => "WAN",
    };
    let failed = |(address, source)| OpenError::Bind { pool, address, source };
    // With port 0 the kernel chooses a free TCP port, which may be in use for UDP. Then try another one.
    let retries = if options.bind.port() == 0 { 9 } else { 0 };
    let first = (0..retries).fold(bind_both(options.bind), |bound, _| bound.or_else(|_| bind_both(options.bind)));
    let (address, udp, listener) = first.map_err(|error| failed((options.bind, error)))?;
    let mut udp = vec![(address.ip(), udp)];
    let mut listeners = Vec::new();
    for (other, socket, listener) in sockets::bind_others(address, &options.also_bind, bind_both).map_err(failed)? {
        udp.push((other.ip(), socket));
        listeners.push(listener);
    }
    Ok(Bound { address, udp: UdpSockets(udp), listeners: Listeners::new(listener, listeners) })
}

/// Binds UDP and TCP to the same port.
fn bind_both(address: SocketAddr) -> io::Result<(SocketAddr, Datagrams, TcpListener)> {
    let listener = sockets::listen(address)?;
    let address = listener.local_addr()?;
    let udp = Datagrams::bind(address)?;
    // The kernel's default of 200 KiB is too small for bursts in a large pool. The kernel may grant less.
    let _ = socket2::SockRef::from(&udp).set_recv_buffer_size(UDP_BUFFER_BYTES);
    Ok((address, udp, listener))
}

/// The UDP sockets of a pool with their addresses. The first is that of `Options::bind`.
pub(super) struct UdpSockets(Vec<(IpAddr, Datagrams)>);

impl UdpSockets {
    pub(super) async fn readable(&self) -> io::Result<()> {
        select_all(self.0.iter().map(|(_, socket)| socket.readable().boxed())).await.0
    }

    pub(super) fn try_recv_from(&self, buffer: &mut [u8]) -> Option<(usize, SocketAddr)> {
        // An error means that no packet is left, or is about a packet that we sent earlier.
        self.0.iter().find_map(|(_, socket)| socket.try_recv_from(buffer).ok())
    }

    /// Sends from the first socket that can reach `to`: one of its family, and on loopback only if `to` is.
    pub(super) async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        let reaches = |ip: &IpAddr| ip.is_ipv4() == to.is_ipv4() && ip.is_loopback() == to.ip().is_loopback();
        let (_, socket) = self.0.iter().find(|(ip, _)| reaches(ip)).unwrap_or(&self.0[0]);
        socket.send_to(bytes, to).await
    }
}
