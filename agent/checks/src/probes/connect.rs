//! TCP and UDP checks, and the connections of HTTP checks.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use agent_store::command::CheckStatus::{self, Critical, Passing};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpStream, UdpSocket, lookup_host};
use tokio::time::timeout;

use super::go_errors::io_error;

/// How long to wait for an ICMP error. A UDP service need not answer.
const UDP_ERROR_TIME_MAX: Duration = Duration::from_secs(1);
/// Go: the delay before the next address is tried in parallel.
const FALLBACK_DELAY: Duration = Duration::from_millis(300);
/// Has the port numbers of service names.
const SERVICES: &str = "/etc/services";

pub(crate) async fn tcp(address: &str, limit: Duration) -> (CheckStatus, String) {
    match within(limit, address, open(address)).await {
        Ok(_) => (Passing, format!("TCP connect {address}: Success")),
        Err(problem) => (Critical, problem),
    }
}

/// Passes unless the host reports an error. Silence is a success.
pub(crate) async fn udp(address: &str, limit: Duration) -> (CheckStatus, String) {
    match within(limit, address, send_datagram(address, limit)).await {
        Ok(()) => (Passing, format!("UDP connect {address}: Success")),
        Err(problem) => (Critical, problem.replacen("dial tcp", "dial udp", 1)),
    }
}

async fn within<T>(limit: Duration, address: &str, work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(limit, work).await.unwrap_or_else(|_| Err(format!("dial tcp {address}: i/o timeout")))
}

/// Resolves `host:port`, with Go's errors. An empty host is this one.
async fn resolve(address: &str) -> Result<Vec<SocketAddr>, String> {
    let invalid = |what: &str, why: &str| Err(format!("dial tcp: address {what}: {why}"));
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
    let missing = || format!("dial tcp: lookup {host}: no such host");
    let found: Vec<_> = lookup_host((host, number)).await.map_err(|_| missing())?.collect();
    if found.is_empty() { Err(missing()) } else { Ok(found) }
}

/// Looks up the port of a service name such as `https`.
async fn service_port(name: &str) -> Option<u16> {
    let known = tokio::fs::read_to_string(SERVICES).await.ok()?;
    known.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let (first, port) = (words.next()?, words.next()?.strip_suffix("/tcp")?);
        std::iter::once(first).chain(words).any(|word| word == name).then(|| port.parse().ok())?
    })
}

fn connect_error(address: SocketAddr) -> impl Fn(io::Error) -> String {
    move |problem| format!("dial tcp {address}: connect: {}", io_error(&problem))
}

/// Connects to the first address that accepts. A silent one does not delay the next (RFC 8305).
pub(super) async fn open(address: &str) -> Result<TcpStream, String> {
    let mut targets = resolve(address).await?.into_iter();
    let (mut attempts, mut last) = (FuturesUnordered::new(), String::new());
    loop {
        let next = targets.next();
        let delay = if next.is_some() { FALLBACK_DELAY } else { Duration::MAX };
        attempts
            .extend(next.map(|target| async move { TcpStream::connect(target).await.map_err(connect_error(target)) }));
        match timeout(delay, attempts.next()).await {
            Ok(Some(Ok(stream))) => return Ok(stream),
            Ok(Some(Err(problem))) => last = problem,
            Ok(None) => return Err(last),
            Err(_) => {}
        }
    }
}

async fn send_datagram(address: &str, limit: Duration) -> Result<(), String> {
    let Some(target) = resolve(address).await?.first().copied() else { return Ok(()) };
    let any = if target.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).await.map_err(connect_error(target))?;
    socket.connect(target).await.map_err(connect_error(target))?;
    socket.send(&[]).await.map_err(connect_error(target))?;
    let mut answer = [0; 512];
    match timeout(UDP_ERROR_TIME_MAX.min(limit / 2), socket.recv(&mut answer)).await {
        Ok(Err(problem)) => Err(connect_error(target)(problem)),
        Ok(Ok(_)) | Err(_) => Ok(()),
    }
}
