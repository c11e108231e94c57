//! TCP listeners and UDP sockets that behave like Go's: `0.0.0.0` and `::` accept both IPv4 and IPv6.
//!
//! The kernel reports an IPv4 peer of such a socket as `::ffff:10.0.0.1`. Peers are converted back to IPv4 here, so
//! that connection limits, access lists and logs see the usual address.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

use futures_util::future::{FutureExt, select_all};
use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use rustix::io::Errno;
use socket2::{Domain, Socket, TcpKeepalive, Type};
use tokio::io::{Interest, Ready};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::time::sleep;

use crate::conditions::EXPLAINED;
use crate::exhaustion;

/// Connections that wait to be accepted. Equal to the default of `net.core.somaxconn`.
const BACKLOG: i32 = 4_096;
/// Idle time before the first TCP keepalive probe, and between probes. Same as in Consul.
const KEEPALIVE: Duration = Duration::from_secs(30);
/// Pause after a failed accept, for example when no file descriptor is left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Removes addresses that the unspecified one already covers. All must have the same port.
pub fn without_redundant(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    match addresses.iter().find(|address| address.ip().is_unspecified()) {
        Some(any) => vec![*any],
        None => addresses.to_vec(),
    }
}

/// Binds a TCP listener. Use [`accept`] for its connections.
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let (socket, address) = open(address, Type::STREAM)?;
    socket.set_reuse_address(true)?;
    // Accepted sockets inherit the keepalive setting of the listener.
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

/// Binds the port of `address` at each of the `others` that the host can use. An IPv6 address is not usable while the
/// kernel checks it for duplicates.
pub fn bind_others<T>(
    address: SocketAddr,
    others: &[IpAddr],
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> Result<Vec<T>, (SocketAddr, io::Error)> {
    let mut bound = Vec::new();
    for other in others.iter().map(|ip| SocketAddr::new(*ip, address.port())) {
        match bind(other) {
            Ok(socket) => bound.push(socket),
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
            Err(error) => return Err((other, error)),
        }
    }
    Ok(bound)
}

/// The TCP listeners of one port, at least one.
#[derive(Debug)]
pub struct Listeners(Vec<TcpListener>);

impl Listeners {
    pub fn new(first: TcpListener, others: Vec<TcpListener>) -> Self {
        Self(std::iter::once(first).chain(others).collect())
    }

    /// As [`accept`], for the next connection at any of the addresses.
    pub async fn accept(&self) -> (TcpStream, SocketAddr) {
        select_all(self.0.iter().map(|listener| accept(listener).boxed())).await.0
    }
}

impl From<TcpListener> for Listeners {
    fn from(listener: TcpListener) -> Self {
        Self(vec![listener])
    }
}

/// Connects from `source`, if that has the same family as `to`.
pub async fn connect(to: SocketAddr, source: Option<IpAddr>) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(source) = source.filter(|source| source.is_ipv4() == to.is_ipv4()) {
        socket.bind(SocketAddr::new(source, 0))?;
    }
    socket.connect(to).await
}

/// Ends a connection whose sent data are not acknowledged within `limit`.
#[cfg(target_os = "linux")]
pub fn set_user_timeout(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    socket2::SockRef::from(stream).set_tcp_user_timeout(Some(limit))
}

/// Ends a connection whose sent data are not acknowledged within `limit`, in whole seconds.
#[cfg(target_os = "macos")]
pub fn set_user_timeout(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    use nix::libc::{IPPROTO_TCP, c_int, setsockopt, socklen_t};
    /// From `netinet/tcp.h`.
    const TCP_RXT_CONNDROPTIME: c_int = 0x80;
    let seconds = c_int::try_from(limit.as_secs()).map_err(io::Error::other)?;
    let value = (&raw const seconds).cast();
    let size = size_of::<c_int>() as socklen_t;
    // SAFETY: `value` points to `size` bytes, which outlive the call.
    #[expect(unsafe_code, reason = "no library has this option")]
    let code = unsafe { setsockopt(stream.as_raw_fd(), IPPROTO_TCP, TCP_RXT_CONNDROPTIME, value, size) };
    if code == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Waits until the peer has closed its sending side, without reading. Not for protocols that use urgent data.
#[cfg(target_os = "linux")]
pub fn read_closed(stream: &TcpStream) -> impl Future<Output = io::Result<Ready>> {
    // The interest `PRIORITY` includes the peer's close, and excludes ordinary data.
    stream.ready(Interest::PRIORITY)
}

/// Waits until the peer has closed its sending side, without reading.
#[cfg(not(target_os = "linux"))]
pub fn read_closed(stream: &TcpStream) -> impl Future<Output = io::Result<Ready>> {
    poll_read_closed(stream)
}

/// Waits for the peer's close by polling, since kqueue reports a close only as readability, which unread data causes
/// too.
#[cfg(any(test, not(target_os = "linux")))]
async fn poll_read_closed(stream: &TcpStream) -> io::Result<Ready> {
    const PAUSE: Duration = Duration::from_millis(250);
    loop {
        let ready = stream.ready(Interest::READABLE).await?;
        if ready.is_read_closed() {
            return Ok(ready);
        }
        sleep(PAUSE).await;
    }
}

/// Returns the next connection and its peer. Errors are logged and retried; connections wait in the backlog meanwhile.
pub async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => return (stream, unmapped(peer)),
            Err(error) => {
                let address = listener.local_addr().map(|address| address.to_string()).unwrap_or_default();
                pause_after_failed_accept(&address, &error).await;
            }
        }
    }
}

/// Counts and logs the failure, and waits before the next attempt.
pub async fn pause_after_failed_accept(address: &str, error: &io::Error) {
    metrics::counter!("quorate.sockets.accept_failed").increment(1);
    if exhaustion::lacks_descriptor(error) {
        exhaustion::report_descriptors(|| format!("cannot accept connections at {address}: {error}"));
    }
    log_accept_failure(address, error);
    sleep(ACCEPT_PAUSE).await;
}

fn log_accept_failure(address: &str, error: &io::Error) {
    let text = "cannot accept connections, retrying";
    if exhaustion::lacks_descriptor(error) {
        tracing::warn!(name: EXPLAINED, target: "agent", address, %error, "{text}");
    } else {
        tracing::warn!(target: "agent", address, %error, "{text}");
    }
}

/// A UDP socket.
#[derive(Debug)]
pub struct Datagrams {
    socket: UdpSocket,
    is_v6: bool,
    /// The kernel reports the local address that each packet was sent to.
    has_packet_info: bool,
}

/// The peer and the local address of a received packet.
#[derive(Clone, Copy, Debug)]
pub struct PacketAddresses {
    pub peer: SocketAddr,
    /// The local address that the packet was sent to. `None` if the socket is bound to a single address.
    local: Option<LocalAddress>,
}

#[derive(Clone, Copy, Debug)]
enum LocalAddress {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl Datagrams {
    pub fn bind(address: SocketAddr) -> io::Result<Self> {
        let (socket, address) = open(address, Type::DGRAM)?;
        Self::new(socket, address, false)
    }

    /// Binds one of several sockets that share a port. Replies are sent from the address that the request was sent to:
    /// clients drop replies from another one, and the kernel would choose it by its routes.
    pub fn bind_shared(address: SocketAddr) -> io::Result<Self> {
        let (socket, address) = open(address, Type::DGRAM)?;
        socket.set_reuse_port(true)?;
        let has_packet_info = address.ip().is_unspecified();
        match address {
            SocketAddr::V6(_) if has_packet_info => setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &true)?,
            SocketAddr::V4(_) if has_packet_info => setsockopt(&socket, sockopt::Ipv4PacketInfo, &true)?,
            _ => {}
        }
        Self::new(socket, address, has_packet_info)
    }

    fn new(socket: Socket, address: SocketAddr, has_packet_info: bool) -> io::Result<Self> {
        socket.bind(&address.into())?;
        let socket = UdpSocket::from_std(socket.into())?;
        Ok(Self { socket, is_v6: address.is_ipv6(), has_packet_info })
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }

    pub async fn readable(&self) -> io::Result<()> {
        self.socket.readable().await
    }

    pub fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.socket.try_recv_from(buffer).map(|(length, peer)| (length, unmapped(peer)))
    }

    pub async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.socket.send_to(bytes, self.to_socket_family(to)).await
    }

    pub async fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, PacketAddresses)> {
        if !self.has_packet_info {
            let (length, peer) = self.socket.recv_from(buffer).await?;
            return Ok((length, PacketAddresses { peer: unmapped(peer), local: None }));
        }
        let fd = self.socket.as_raw_fd();
        self.socket.async_io(Interest::READABLE, || receive(fd, buffer)).await
    }

    /// Replies to a received packet, from the address that it was sent to.
    pub async fn reply(&self, bytes: &[u8], addresses: &PacketAddresses) -> io::Result<usize> {
        let Some(local) = &addresses.local else { return self.send_to(bytes, addresses.peer).await };
        let fd = self.socket.as_raw_fd();
        let to = SockaddrStorage::from(self.to_socket_family(addresses.peer));
        let control = match local {
            LocalAddress::V4(info) => ControlMessage::Ipv4PacketInfo(info),
            LocalAddress::V6(info) => ControlMessage::Ipv6PacketInfo(info),
        };
        let send = || Ok(sendmsg(fd, &[IoSlice::new(bytes)], &[control], MsgFlags::empty(), Some(&to))?);
        self.socket.async_io(Interest::WRITABLE, send).await
    }

    /// Converts an IPv4 address to IPv6 if this is an IPv6 socket.
    fn to_socket_family(&self, to: SocketAddr) -> SocketAddr {
        match to {
            SocketAddr::V4(v4) if self.is_v6 => SocketAddr::new(v4.ip().to_ipv6_mapped().into(), v4.port()),
            to => to,
        }
    }
}

impl AsFd for Datagrams {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

fn receive(fd: RawFd, buffer: &mut [u8]) -> io::Result<(usize, PacketAddresses)> {
    let mut control = nix::cmsg_space!(in6_pktinfo);
    let mut parts = [IoSliceMut::new(buffer)];
    let message = recvmsg::<SockaddrStorage>(fd, &mut parts, Some(&mut control), MsgFlags::empty())?;
    let peer = message.address.as_ref().and_then(|address| {
        let v4 = address.as_sockaddr_in().map(|v4| SocketAddr::V4((*v4).into()));
        v4.or_else(|| address.as_sockaddr_in6().map(|v6| SocketAddr::V6((*v6).into())))
    });
    // Drop the interface: the routes, or the scope of a link-local peer, select it for the reply.
    let local = message.cmsgs().into_iter().flatten().find_map(|control| match control {
        ControlMessageOwned::Ipv4PacketInfo(info) => Some(LocalAddress::V4(in_pktinfo { ipi_ifindex: 0, ..info })),
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(LocalAddress::V6(in6_pktinfo { ipi6_ifindex: 0, ..info })),
        _ => None,
    });
    let peer = peer.ok_or(io::ErrorKind::InvalidData)?;
    Ok((message.bytes, PacketAddresses { peer: unmapped(peer), local }))
}

/// Creates a socket for `address` and returns the address to bind. The unspecified address becomes `::` for both
/// families, or `0.0.0.0` if the kernel has no IPv6.
fn open(address: SocketAddr, kind: Type) -> io::Result<(Socket, SocketAddr)> {
    let any = |ip: IpAddr| SocketAddr::new(ip, address.port());
    let (socket, address) = if address.ip().is_unspecified() {
        match Socket::new(Domain::IPV6, kind, None) {
            Err(error) if error.raw_os_error() == Some(Errno::AFNOSUPPORT.raw_os_error()) => {
                (Socket::new(Domain::IPV4, kind, None)?, any(Ipv4Addr::UNSPECIFIED.into()))
            }
            socket => {
                let socket = socket?;
                // The option is set explicitly, since `net.ipv6.bindv6only` can change its default.
                socket.set_only_v6(false)?;
                (socket, any(Ipv6Addr::UNSPECIFIED.into()))
            }
        }
    } else {
        (Socket::new(Domain::for_address(address), kind, None)?, address)
    };
    socket.set_nonblocking(true)?;
    Ok((socket, address))
}

/// Converts an IPv4-mapped IPv6 address back to IPv4.
fn unmapped(peer: SocketAddr) -> SocketAddr {
    match peer {
        SocketAddr::V6(v6) => match v6.ip().to_ipv4_mapped() {
            Some(v4) => SocketAddr::new(v4.into(), v6.port()),
            None => peer,
        },
        SocketAddr::V4(_) => peer,
    }
}

/// The most file descriptors that this process may have open.
pub fn descriptors_max() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACKS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "::1"];

    /// Whether the host has this address.
    fn is_available(loopback: &str) -> bool {
        std::net::UdpSocket::bind((loopback, 0)).is_ok()
    }

    #[test]
    fn the_unspecified_address_replaces_all_others() {
        let check = |given: &[&str], expected: &[&str]| {
            let parsed = |texts: &[&str]| texts.iter().map(|text| text.parse().expect(text)).collect::<Vec<_>>();
            assert_eq!(without_redundant(&parsed(given)), parsed(expected), "{given:?}");
        };
        check(&["127.0.0.1:1", "[::1]:1"], &["127.0.0.1:1", "[::1]:1"]);
        check(&["[::1]:1", "0.0.0.0:1"], &["0.0.0.0:1"]);
        check(&["[::]:1", "0.0.0.0:1"], &["[::]:1"]);
        check(&[], &[]);
    }

    #[tokio::test]
    async fn the_unspecified_address_accepts_both_families() {
        for any in ["0.0.0.0:0", "[::]:0"] {
            let listener = listen(any.parse().expect("an address")).expect("a port");
            let port = listener.local_addr().expect("an address").port();
            for loopback in LOOPBACKS.into_iter().filter(|loopback| is_available(loopback)) {
                let (client, accepted) = tokio::join!(TcpStream::connect((loopback, port)), accept(&listener));
                let (stream, peer) = accepted;
                assert_eq!(peer, client.expect("connected").local_addr().expect("an address"), "{any}, {loopback}");
                assert!(socket2::SockRef::from(&stream).keepalive().expect("an option"));
            }
        }
    }

    #[tokio::test]
    async fn a_close_is_noticed_behind_unread_data() {
        use tokio::io::AsyncWriteExt;
        use tokio::time::timeout;

        let listener = listen("127.0.0.1:0".parse().expect("an address")).expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("an address")).await.expect("connected");
        let (stream, _) = accept(&listener).await;
        client.write_all(b"unread").await.expect("sent");
        stream.readable().await.expect("readable");
        let mut native = Box::pin(read_closed(&stream));
        let mut polled = Box::pin(poll_read_closed(&stream));
        let either = futures_util::future::select(&mut native, &mut polled);
        assert!(timeout(Duration::from_millis(50), either).await.is_err(), "data are not a close");
        client.shutdown().await.expect("half-closed");
        let both = timeout(Duration::from_secs(30), futures_util::future::try_join(native, polled)).await;
        both.expect("both notice the close").expect("no error");
        assert_eq!(stream.try_read(&mut [0; 16]).expect("the data are still there"), 6);
    }

    #[tokio::test]
    async fn replies_come_from_the_address_that_was_asked() {
        for any in ["0.0.0.0:0", "[::]:0", "127.0.0.1:0"] {
            let server = Datagrams::bind_shared(any.parse().expect("an address")).expect("a port");
            let address = server.local_addr().expect("an address");
            let asked =
                |loopback: &&str| is_available(loopback) && (address.ip().is_unspecified() || any.contains(*loopback));
            for loopback in LOOPBACKS.into_iter().filter(asked) {
                let client = UdpSocket::bind((loopback, 0)).await.expect("a port");
                // A connected socket only receives from this address.
                client.connect((loopback, address.port())).await.expect("an address");
                client.send(b"question").await.expect("sent");
                let mut buffer = [0; 16];
                let (length, addresses) = server.receive(&mut buffer).await.expect("received");
                assert_eq!(
                    (&buffer[..length], addresses.peer),
                    (&b"question"[..], client.local_addr().expect("an address"))
                );
                server.reply(b"answer", &addresses).await.expect("sent");
                let length = client.recv(&mut buffer).await.expect("an answer");
                assert_eq!(&buffer[..length], b"answer", "{any}, {loopback}");
            }
        }
    }

    #[tokio::test]
    async fn one_socket_sends_to_both_families() {
        let socket = Datagrams::bind("0.0.0.0:0".parse().expect("an address")).expect("a port");
        for loopback in LOOPBACKS.into_iter().filter(|loopback| is_available(loopback)) {
            let peer = UdpSocket::bind((loopback, 0)).await.expect("a port");
            let address = peer.local_addr().expect("an address");
            socket.send_to(b"there", address).await.expect("sent");
            let mut buffer = [0; 16];
            let (_, from) = peer.recv_from(&mut buffer).await.expect("received");
            peer.send_to(b"back", from).await.expect("sent");
            socket.readable().await.expect("readable");
            assert_eq!(socket.try_recv_from(&mut buffer).expect("received"), (4, address));
        }
    }
}
