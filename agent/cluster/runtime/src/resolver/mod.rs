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
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, select};
use shared_api::conditions::Kind;
use tokio::time::timeout;

pub use self::exchange::Response;
pub use self::name_servers::{NameServers, QueryError};
pub use self::silent_servers::SilentServers;
use self::system_files::{Source, SystemFiles};
use crate::{clock, conditions};

/// Above the 30 seconds that three silent name servers take by default.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The time that [`lookup_all`] gives TCP beyond twice that of UDP. It is short, since many firewalls drop that port.
const TCP_GRACE: Duration = Duration::from_millis(300);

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

/// Like [`lookup`], for a caller that needs every address. Prefers TCP, since name servers such as Consul's trim
/// their answers over UDP without marking them as truncated.
pub fn lookup_all(host: &str, port: u16) -> BoxFuture<'_, Answer> {
    Box::pin(async move {
        let began = clock::now();
        let over_tcp = pin!(addresses_over_tcp(host));
        let ordinary = pin!(lookup(host, port));
        let ordered = |found| with_port(Ok(address_order::sorted(found)), port);
        match select(over_tcp, ordinary).await {
            Either::Left((Some(found), _)) => ordered(found),
            Either::Left((None, ordinary)) => ordinary.await,
            Either::Right((answer, over_tcp)) => {
                let patience = clock::now().since(began) + TCP_GRACE;
                timeout(patience, over_tcp).await.ok().flatten().map_or(answer, ordered)
            }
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
    files.name_servers.addresses_over_tcp(host).await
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
        if c_library::is_required() {
            return c_library::lookup(host).await;
        }
        loop {
            let files = SystemFiles::current().await;
            let Some(sources) = files.sources_for(host) else { break };
            // A lookup starts over when `resolv.conf` changes, since its former servers may never answer.
            tokio::select! {
                biased;
                answer = ask_in_turn(&files, &sources, host) => return answer,
                () = files.resolv_conf_changed() => {}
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
