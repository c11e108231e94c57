//! TCP and UDP checks, and the connections of HTTP checks.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use agent_config::check_definition::Tls;
use agent_runtime::resolver::{self, LookupError};
use agent_store::command::CheckStatus::{self, Critical, Passing};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use shared_go::os;
use tokio::net::{TcpStream, UdpSocket, UnixStream};
use tokio::time::timeout;

use super::clients::{Clients, Stream};

/// How long to wait for an ICMP error. A UDP service need not answer.
const UDP_ERROR_TIME_MAX: Duration = Duration::from_secs(1);
/// Go: the delay before the next address is tried in parallel.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);
/// The file that maps service names to port numbers.
const SERVICES: &str = "/etc/services";

/// Why there is no connection. `network` is `tcp` or `udp`.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("dial {network}: address {address}: {reason}")]
    InvalidAddress { network: &'static str, address: String, reason: &'static str },
    #[error("dial {network}: lookup {host}: {cause}")]
    Lookup { network: &'static str, host: String, cause: LookupError },
    #[error("dial {network} {address}: connect: {}", os::error_text(.cause))]
    Connect { network: &'static str, address: SocketAddr, cause: io::Error },
    #[error("dial unix {path}: connect: {}", os::error_text(.cause))]
    Unix { path: String, cause: io::Error },
    #[error("dial {network} {address}: i/o timeout")]
    Timeout { network: &'static str, address: String },
}

pub(crate) async fn tcp(address: &str, limit: Duration) -> (CheckStatus, String) {
    match within(limit, "tcp", address, open(address)).await {
        Ok(_) => (Passing, format!("TCP connect {address}: Success")),
        Err(error) => (Critical, error.to_string()),
    }
}

/// Checks a TCP connection with TLS. The check passes only if the handshake succeeds too.
pub(crate) async fn tls(clients: &Clients, address: &str, tls: &Tls, limit: Duration) -> (CheckStatus, String) {
    let timed_out = |_| Err(DialError::Timeout { network: "tcp", address: address.to_owned() }.into());
    match timeout(limit, clients.connect_tls(address, None, tls)).await.unwrap_or_else(timed_out) {
        Ok(_) => (Passing, format!("TCP+TLS connect {address}: Success")),
        Err(error) => (Critical, error.to_string()),
    }
}

/// Checks a UDP address. The check passes unless the host reports an error, so silence is a success.
pub(crate) async fn udp(address: &str, limit: Duration) -> (CheckStatus, String) {
    match within(limit, "udp", address, send_datagram(address, limit)).await {
        Ok(()) => (Passing, format!("UDP connect {address}: Success")),
        Err(error) => (Critical, error.to_string()),
    }
}

async fn within<T>(
    limit: Duration,
    network: &'static str,
    address: &str,
    work: impl Future<Output = Result<T, DialError>>,
) -> Result<T, DialError> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(DialError::Timeout { network, address: address.to_owned() }))
}

/// Resolves `host:port` to at least one address. An empty host is this one.
async fn resolve(network: &'static str, address: &str) -> Result<Vec<SocketAddr>, DialError> {
    let invalid =
        |address: &str, reason| Err(DialError::InvalidAddress { network, address: address.to_owned(), reason });
    let Some((host, port)) = address.rsplit_once(':') else {
        return invalid(address, "missing port in address");
    };
    if host.contains(':') && !host.starts_with('[') {
        return invalid(address, "too many colons in address");
    }
    let number = match port.parse::<i64>() {
        Ok(number) => u16::try_from(number).ok(),
        Err(_) => match service_port(port).await {
            None => return invalid(address, "unknown port"),
            known => known,
        },
    };
    let Some(number) = number else { return invalid(port, "invalid port") };
    let host = host.trim_matches(['[', ']']);
    if host.is_empty() {
        return Ok(vec![(Ipv4Addr::LOCALHOST, number).into(), (Ipv6Addr::LOCALHOST, number).into()]);
    }
    let failed = |cause| DialError::Lookup { network, host: host.to_owned(), cause };
    let mut found = resolver::lookup(host, number).await.map_err(failed)?;
    // Go: `[::]` also stands for `0.0.0.0`, since a program may report it while it listens only on IPv4.
    if found == [SocketAddr::from((Ipv6Addr::UNSPECIFIED, number))] {
        found.push((Ipv4Addr::UNSPECIFIED, number).into());
    }
    Ok(found)
}

/// Looks up the port of a service name such as `https`.
async fn service_port(name: &str) -> Option<u16> {
    let known = tokio::fs::read_to_string(SERVICES).await.ok()?;
    known.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let first = words.next()?;
        let port = words.next()?.strip_suffix("/tcp")?;
        std::iter::once(first).chain(words).any(|word| word == name).then(|| port.parse().ok())?
    })
}

fn connect_error(network: &'static str, address: SocketAddr) -> impl Fn(io::Error) -> DialError + Copy {
    move |cause| DialError::Connect { network, address, cause }
}

/// Resolves `address` and connects to the first of its IP addresses that accepts. While one does not answer, the next
/// is tried in parallel after a short delay (RFC 8305).
pub(super) async fn open(address: &str) -> Result<TcpStream, DialError> {
    let mut targets = resolve("tcp", address).await?.into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut last = None;
    loop {
        let next = targets.next();
        let delay = if next.is_some() { FALLBACK_DELAY } else { Duration::MAX };
        attempts.extend(
            next.map(|target| async move { TcpStream::connect(target).await.map_err(connect_error("tcp", target)) }),
        );
        match timeout(delay, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(error))) => last = Some(error),
            Ok(None) => return Err(last.expect("at least one address was tried")),
            Err(_) => {}
        }
    }
}

/// The path in gRPC's `unix:PATH` or `unix://PATH`. `unix:PORT` is a host.
pub(super) fn socket_path(address: &str) -> Option<&str> {
    let path = address.strip_prefix("unix://").or_else(|| address.strip_prefix("unix:"))?;
    path.split('/').next()?.parse::<u16>().is_err().then_some(path)
}

/// Like [`open`], or connects to a Unix socket.
pub(super) async fn open_any(address: &str) -> Result<Box<dyn Stream>, DialError> {
    let Some(path) = socket_path(address) else { return Ok(Box::new(open(address).await?)) };
    // As in Go, a leading `@` names a socket in the abstract namespace.
    let name = path.strip_prefix('@').map_or_else(|| path.to_owned(), |name| format!("\0{name}"));
    Ok(Box::new(UnixStream::connect(name).await.map_err(|cause| DialError::Unix { path: path.to_owned(), cause })?))
}

async fn send_datagram(address: &str, limit: Duration) -> Result<(), DialError> {
    let Some(target) = resolve("udp", address).await?.first().copied() else { return Ok(()) };
    let any = if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let failed = connect_error("udp", target);
    let socket = UdpSocket::bind(any).await.map_err(failed)?;
    socket.connect(target).await.map_err(failed)?;
    socket.send(&[]).await.map_err(failed)?;
    let mut answer = [0; 512];
    match timeout(UDP_ERROR_TIME_MAX.min(limit / 2), socket.recv(&mut answer)).await {
        Ok(Err(error)) => Err(failed(error)),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}
