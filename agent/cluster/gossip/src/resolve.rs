//! Resolves the addresses of a join, and turns network errors into Go's texts, which scripts and people search for.

use std::io;
use std::net::SocketAddr;

use agent_runtime::resolver::{self, LookupError};

use super::tcp::StreamFailure;

#[derive(Debug, thiserror::Error)]
pub(super) enum ResolveError {
    #[error("missing ']' in address")]
    Bracket,
    #[error("strconv.ParseUint: parsing \"{text}\": {reason}")]
    Port { text: String, reason: &'static str },
    #[error("lookup {host}{server}: {cause}")]
    Lookup { host: String, server: String, cause: LookupError },
}

/// Resolves the address of a join. `text` is `host`, `host:port`, `[v6]:port` or a bare IPv6 address, with or without
/// `node/` before it.
pub(super) async fn resolve(text: &str, default_port: u16) -> Result<Vec<SocketAddr>, ResolveError> {
    let (host, port) = split(text, default_port)?;
    if host.is_empty() {
        // Go reports an empty host without a lookup.
        return Err(ResolveError::Lookup {
            host: String::new(),
            server: String::new(),
            cause: LookupError::NoSuchHost,
        });
    }
    let found = match resolver::lookup_all(host, port).await {
        Ok(found) => found,
        Err(cause) => return Err(ResolveError::Lookup { host: host.to_owned(), server: name_server().await, cause }),
    };
    let mut addresses = Vec::new();
    for address in found {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Ok(addresses)
}

fn split(text: &str, default_port: u16) -> Result<(&str, u16), ResolveError> {
    // A leading `node/` is dropped: memberlist uses that name only for routing through mesh gateways.
    let text = text.split_once('/').map_or(text, |(_, address)| address);
    if let Some(rest) = text.strip_prefix('[') {
        let (host, port) = rest.split_once(']').ok_or(ResolveError::Bracket)?;
        return Ok((host, port.strip_prefix(':').map_or(Ok(default_port), to_port)?));
    }
    match text.split_once(':') {
        None => Ok((text, default_port)),
        Some((_, port)) if port.contains(':') => Ok((text, default_port)),
        Some((host, port)) => Ok((host, to_port(port)?)),
    }
}

fn to_port(text: &str) -> Result<u16, ResolveError> {
    text.parse().map_err(|error: std::num::ParseIntError| {
        let reason = match error.kind() {
            std::num::IntErrorKind::PosOverflow => "value out of range",
            _ => "invalid syntax",
        };
        ResolveError::Port { text: text.to_owned(), reason }
    })
}

/// The first name server as Go prints it, such as ` on 10.0.0.2:53`.
async fn name_server() -> String {
    resolver::name_servers().await.first().map(|server| format!(" on {server}")).unwrap_or_default()
}

/// Go's text for a failed stream.
pub(super) fn dial_text(to: SocketAddr, failure: &StreamFailure) -> String {
    match failure {
        StreamFailure::TimedOut => format!("dial tcp {to}: i/o timeout"),
        StreamFailure::Connect(error) => format!("dial tcp {to}: connect: {}", errno_text(error)),
        StreamFailure::Exchange(error) if error.kind() == io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        StreamFailure::Encryption(refused) => refused.to_string(),
        StreamFailure::Exchange(error) => format!("read tcp {to}: {}", errno_text(error)),
    }
}

fn errno_text(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        io::ErrorKind::ConnectionReset => "connection reset by peer".to_owned(),
        io::ErrorKind::HostUnreachable => "no route to host".to_owned(),
        io::ErrorKind::NetworkUnreachable => "network is unreachable".to_owned(),
        io::ErrorKind::TimedOut => "connection timed out".to_owned(),
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Result<(&str, u16), &str>) {
        assert_eq!(split(text, 8301).map_err(|error| error.to_string()), expected.map_err(str::to_owned));
    }

    #[test]
    fn port_defaults_to_the_pools_own() {
        check("172.20.20.10", Ok(("172.20.20.10", 8301)));
        check("node-b:9000", Ok(("node-b", 9000)));
        check("[::1]:9000", Ok(("::1", 9000)));
        check("one.dc1/10.0.0.1:9000", Ok(("10.0.0.1", 9000)));
        check("[::1]", Ok(("::1", 8301)));
        check("fd00::7", Ok(("fd00::7", 8301)));
        check("a:foo", Err("strconv.ParseUint: parsing \"foo\": invalid syntax"));
        check("a:70000", Err("strconv.ParseUint: parsing \"70000\": value out of range"));
    }
}
