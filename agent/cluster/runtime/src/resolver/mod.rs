//! Resolves host names for all parts of the agent.
//!
//! As in Go, the agent reads `nsswitch.conf`, `hosts` and `resolv.conf` itself, so that a lookup that waits for a name
//! server holds no thread. The C library is called only where these files ask for something else.

mod address_order;
mod c_library;
mod name_servers;
mod silent_servers;
mod system_files;

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use shared_api::conditions::Kind;
use tokio::sync::watch;
use tokio::time::timeout;

pub use self::name_servers::{NameServers, QueryError};
pub use self::silent_servers::SilentServers;
use self::system_files::{Source, SystemFiles};
use crate::conditions;
use crate::scope::PerAgent;
use crate::tasks::Tasks;

/// Above the 30 seconds that three silent name servers take by default.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The answer to each lookup in progress, which all callers with that name share.
static FLIGHTS: PerAgent<Mutex<HashMap<String, watch::Receiver<Option<Answer>>>>> = PerAgent::new(Mutex::default);
/// A lookup outlives its callers. If those give up before a name server's time is over, nobody else would notice that
/// it is silent.
static LOOKUPS: PerAgent<Tasks> = PerAgent::new(Tasks::new);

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
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    let mut flight = join_flight(host);
    match timeout(WAIT_MAX, flight.wait_for(Option::is_some)).await {
        Ok(landed) => with_port(landed.ok().and_then(|it| it.clone()).unwrap_or(Err(LookupError::ServerFailure)), port),
        Err(_) => {
            report(|| format!("lookup {host}: {}", LookupError::Timeout));
            Err(LookupError::Timeout)
        }
    }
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

/// Ends the sharing of a lookup when dropped, also with its runtime.
struct Flight {
    host: String,
}

impl Drop for Flight {
    fn drop(&mut self) {
        FLIGHTS.lock().remove(&self.host);
    }
}

fn join_flight(host: &str) -> watch::Receiver<Option<Answer>> {
    let mut flights = FLIGHTS.lock();
    if let Some(answer) = flights.get(host) {
        return answer.clone();
    }
    let (sender, answer) = watch::channel(None);
    flights.insert(host.to_owned(), answer.clone());
    drop(flights);
    let flight = Flight { host: host.to_owned() };
    LOOKUPS.spawn("lookup", async move {
        let answer = resolve(&flight.host).await;
        drop(flight);
        sender.send_replace(Some(answer));
    });
    answer
}

async fn resolve(host: &str) -> Answer {
    if !c_library::is_required() {
        let files = SystemFiles::current().await;
        if let Some(sources) = files.sources_for(host) {
            return ask_in_turn(&files, &sources, host).await;
        }
    }
    c_library::lookup(host).await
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
