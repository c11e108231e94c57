//! Resolves host names for all parts of the agent.
//!
//! As in Go, the agent reads `nsswitch.conf`, `hosts` and `resolv.conf` itself, so that a lookup that waits for a name
//! server holds no thread. The C library is called only where these files ask for something else.
//! `assets/conformance/lookups` compares the results with those of Go.

mod address_order;
mod c_library;
mod coalescing;
mod exchange;
mod ip_literal;
mod name_servers;
mod resolv_conf;
mod silent_servers;
mod system_files;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use shared_api::conditions::Kind;
use tokio::time::timeout;

pub use self::exchange::Response;
pub use self::name_servers::{NameServers, QueryError};
pub use self::silent_servers::SilentServers;
use self::system_files::{Source, SystemFiles};
use crate::conditions;

/// Above the 30 seconds that three silent name servers take by default.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Consul: the time after which a join stops waiting for a name server's TCP port.
const TCP_WAIT_MAX: Duration = Duration::from_secs(2);

/// Why a name has no address, in Go's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    #[error("no such host")]
    NoSuchHost,
    /// The name servers are silent.
    #[error("i/o timeout")]
    Timeout,
    /// The name servers answer with an error, or refuse the query.
    #[error("server misbehaving")]
    ServerFailure,
}

impl From<LookupError> for io::Error {
    fn from(error: LookupError) -> Self {
        let is_unknown = error == LookupError::NoSuchHost;
        Self::new(if is_unknown { io::ErrorKind::NotFound } else { io::ErrorKind::NetworkDown }, error)
    }
}

/// At least one address, the preferred one first.
type Answer = Result<Vec<SocketAddr>, LookupError>;

pub async fn lookup(host: &str, port: u16) -> Answer {
    if let Some(address) = ip_literal::parse(host, port) {
        return Ok(vec![address]);
    }
    let Ok(answer) = timeout(WAIT_MAX, coalescing::lookup(host, resolve)).await else {
        report(|| format!("lookup {host}: {}", LookupError::Timeout));
        return Err(LookupError::Timeout);
    };
    with_port(answer, port)
}

/// Like [`lookup`], for a caller that needs every address. Tries TCP first, since name servers such as Consul's trim
/// their answers over UDP without marking them as truncated.
pub fn lookup_all(host: &str, port: u16) -> BoxFuture<'_, Answer> {
    Box::pin(async move {
        match addresses_over_tcp(host).await {
            Some(found) => with_port(Ok(address_order::sorted(found)), port),
            None => lookup(host, port).await,
        }
    })
}

async fn addresses_over_tcp(host: &str) -> Option<Vec<SocketAddr>> {
    if c_library::is_required() || ip_literal::parse(host, 0).is_some() {
        return None;
    }
    let files = SystemFiles::current().await;
    if !files.is_left_to_dns(host) {
        return None;
    }
    timeout(TCP_WAIT_MAX, files.name_servers.addresses_over_tcp(host)).await.ok()?
}

/// Like [`lookup`], for a caller that has a thread of its own.
pub fn lookup_blocking(host: &str, port: u16) -> Answer {
    with_port(c_library::getaddrinfo(host), port)
}

/// The name servers of `resolv.conf`.
pub async fn name_servers() -> NameServers {
    SystemFiles::current().await.name_servers.clone()
}

fn with_port(mut answer: Answer, port: u16) -> Answer {
    answer.iter_mut().flatten().for_each(|address| address.set_port(port));
    answer
}

/// Begins an HTTP client that resolves its names here.
pub fn http_client() -> reqwest::ClientBuilder {
    struct ForHttp;
    impl reqwest::dns::Resolve for ForHttp {
        fn resolve(&self, name: reqwest::dns::Name) -> reqwest::dns::Resolving {
            Box::pin(async move {
                let found = lookup(name.as_str(), 0).await.map_err(io::Error::from)?;
                Ok(Box::new(found.into_iter()) as reqwest::dns::Addrs)
            })
        }
    }
    reqwest::Client::builder().dns_resolver(Arc::new(ForHttp))
}

fn resolve(host: &str) -> BoxFuture<'_, Answer> {
    Box::pin(async move {
        if !c_library::is_required() {
            let files = SystemFiles::current().await;
            if let Some(sources) = files.sources_for(host) {
                return ask_in_turn(&files, &sources, host).await;
            }
        }
        c_library::lookup(host).await
    })
}

async fn ask_in_turn(files: &SystemFiles, sources: &[Source], host: &str) -> Answer {
    let mut failure = LookupError::NoSuchHost;
    for source in sources {
        let found = match source {
            Source::Files => Ok(files.listed_addresses(host)),
            Source::Dns => files.name_servers.addresses(host).await,
        };
        match found {
            Ok(found) if found.is_empty() => {}
            Ok(found) => return Ok(address_order::sorted(found)),
            Err(error) if error.is_timeout() => failure = LookupError::Timeout,
            Err(_) => failure = LookupError::ServerFailure,
        }
    }
    Err(failure)
}

fn report(evidence: impl Fn() -> String) {
    conditions::recur(Kind::NameServer, "", evidence);
}
