//! Resolves host names for all parts of the agent with `getaddrinfo`, so that search domains and NSS apply.
//!
//! That call cannot be cancelled, and blocks for many seconds while the name servers are silent. So it runs on threads
//! that no other work shares, once at a time for each name. Names that hung the last time have fewer threads, so a dead
//! zone does not delay the others.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType};
use lru::LruCache;
use parking_lot::Mutex;
use shared_api::conditions::Kind;
use shared_time::Moment;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::timeout;

use crate::scope::{self, PerAgent};
use crate::{clock, conditions};

/// The most lookups at a time. Further ones wait.
const THREADS_MAX: usize = 64;
/// The most lookups at a time of names that hung the last time. Further ones fail at once.
const RETRY_THREADS_MAX: usize = 16;
const HUNG_NAMES_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("not zero");
/// A lookup that fails after this time has met a silent name server. It is the shortest timeout of `resolv.conf`.
const SILENCE_MIN: Duration = Duration::from_secs(1);
/// Above the 30 seconds that glibc by default gives three name servers.
const WAIT_MAX: Duration = Duration::from_secs(60);
const HOSTS_FILE: &str = "/etc/hosts";

static RESOLVER: PerAgent<Arc<Resolver>> = PerAgent::new(|| Resolver::new(getaddrinfo));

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

/// At least one address, in the order of the system.
type Answer = Result<Vec<SocketAddr>, LookupError>;

pub async fn lookup(host: &str, port: u16) -> Answer {
    if let Ok(ip) = host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, port)]);
    }
    with_port(timeout(WAIT_MAX, RESOLVER.resolve(host)).await.unwrap_or(Err(LookupError::Timeout)), port)
}

/// Like [`lookup`], for a caller that has a thread of its own.
pub fn lookup_blocking(host: &str, port: u16) -> Answer {
    with_port(RESOLVER.ask(host), port)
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

struct Resolver {
    system: fn(&str) -> Answer,
    threads: Arc<Semaphore>,
    retry_threads: Arc<Semaphore>,
    in_flight: Mutex<HashMap<String, Flight>>,
    hung_names: Mutex<LruCache<String, ()>>,
}

#[derive(Clone)]
struct Flight {
    began: Moment,
    answer: watch::Receiver<Option<Answer>>,
}

impl Resolver {
    fn new(system: fn(&str) -> Answer) -> Arc<Self> {
        let mut hung_names = LruCache::unbounded();
        hung_names.resize(HUNG_NAMES_MAX);
        Arc::new(Self {
            system,
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            retry_threads: Arc::new(Semaphore::new(RETRY_THREADS_MAX)),
            in_flight: Mutex::default(),
            hung_names: Mutex::new(hung_names),
        })
    }

    async fn resolve(self: &Arc<Self>, host: &str) -> Answer {
        let running = self.in_flight.lock().get(host).cloned();
        let Flight { began, mut answer } = match running {
            Some(flight) => flight,
            None => self.start(host, self.admit(host).await?),
        };
        // A module of NSS may never return.
        if clock::now().since(began) > WAIT_MAX {
            report(host, LookupError::Timeout);
        }
        // The sender is dropped early only if no thread could be started.
        let answer = answer.wait_for(Option::is_some).await.ok().and_then(|answer| answer.clone());
        answer.unwrap_or(Err(LookupError::ServerFailure))
    }

    /// Waits for a thread. A name in the hosts file needs no permit, since no name server is asked for it.
    async fn admit(&self, host: &str) -> Result<Option<OwnedSemaphorePermit>, LookupError> {
        let has_hung = self.hung_names.lock().contains(host);
        let threads = if has_hung { &self.retry_threads } else { &self.threads };
        if let Ok(permit) = Arc::clone(threads).try_acquire_owned() {
            return Ok(Some(permit));
        }
        if tokio::fs::read_to_string(HOSTS_FILE).await.is_ok_and(|text| lists(&text, host)) {
            return Ok(None);
        }
        metrics::counter!("quorate.resolver.over_limit").increment(1);
        if has_hung {
            return Err(LookupError::Timeout);
        }
        Ok(Arc::clone(threads).acquire_owned().await.ok())
    }

    /// Starts a lookup, unless another caller has done so meanwhile.
    fn start(self: &Arc<Self>, host: &str, permit: Option<OwnedSemaphorePermit>) -> Flight {
        let mut in_flight = self.in_flight.lock();
        if let Some(flight) = in_flight.get(host) {
            return flight.clone();
        }
        let (sender, answer) = watch::channel(None);
        let flight = Flight { began: clock::now(), answer };
        let resolver = Arc::clone(self);
        let name = host.to_owned();
        let look_up = move || {
            let answer = resolver.ask(&name);
            resolver.in_flight.lock().remove(&name);
            drop(permit);
            sender.send_replace(Some(answer));
        };
        if scope::spawn_thread("resolver", look_up).is_ok() {
            in_flight.insert(host.to_owned(), flight.clone());
        }
        flight
    }

    fn ask(&self, host: &str) -> Answer {
        let answer = (self.system)(host);
        if answer == Err(LookupError::Timeout) {
            self.hung_names.lock().put(host.to_owned(), ());
        } else {
            self.hung_names.lock().pop(host);
        }
        answer.inspect_err(|error| report(host, *error))
    }
}

fn report(host: &str, error: LookupError) {
    if error != LookupError::NoSuchHost {
        conditions::recur(Kind::NameServer, "", || format!("lookup {host}: {error}"));
    }
}

/// Whether the text of a hosts file has this name.
fn lists(hosts: &str, host: &str) -> bool {
    let entries = hosts.lines().filter_map(|line| line.split('#').next());
    entries.flat_map(|entry| entry.split_whitespace().skip(1)).any(|name| name.eq_ignore_ascii_case(host))
}

fn getaddrinfo(host: &str) -> Answer {
    let began = clock::now();
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found: Vec<_> = match dns_lookup::getaddrinfo(Some(host), None, Some(hints)) {
        Ok(found) => found.flatten().map(|it| it.sockaddr).collect(),
        Err(error) if matches!(error.kind(), LookupErrorKind::Again | LookupErrorKind::Fail) => {
            let is_silent = clock::now().since(began) >= SILENCE_MIN;
            return Err(if is_silent { LookupError::Timeout } else { LookupError::ServerFailure });
        }
        Err(_) => Vec::new(),
    };
    if found.is_empty() { Err(LookupError::NoSuchHost) } else { Ok(found) }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use parking_lot::RwLock;

    use super::*;

    /// Held for writing while the name servers of the zone `dead` are silent.
    static DEAD_ZONE: RwLock<()> = RwLock::new(());

    fn system(host: &str) -> Answer {
        if host.ends_with(".dead") {
            drop(DEAD_ZONE.read());
            return Err(LookupError::Timeout);
        }
        Ok(vec![([127, 0, 0, 1], 0).into()])
    }

    #[test]
    fn a_dead_zone_takes_a_limited_number_of_threads_and_delays_no_other_name() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let _context = runtime.enter();
        let resolver = Resolver::new(system);
        let names: Vec<_> = (0..200).map(|number| format!("n{number}.dead")).collect();
        let ask_all_twice = || join_all(names.iter().chain(&names).map(|name| resolver.resolve(name)));
        for (threads, other) in [(THREADS_MAX, "localhost"), (RETRY_THREADS_MAX, "db.example")] {
            let silence = DEAD_ZONE.write();
            let mut lookups = ask_all_twice();
            assert_eq!((&mut lookups).now_or_never(), None);
            assert_eq!(resolver.in_flight.lock().len(), threads);
            assert_eq!(runtime.block_on(resolver.resolve(other)), system(other));
            drop(silence);
            assert!(runtime.block_on(lookups).iter().all(|answer| *answer == Err(LookupError::Timeout)));
        }
    }

    #[test]
    fn the_hosts_file_lists_names_and_aliases_in_any_case() {
        let hosts = "127.0.0.1 localhost\n10.0.0.1\tDB db.example # old\n# 10.0.0.2 cache\n";
        let is_listed = |host| lists(hosts, host);
        assert!(["localhost", "db", "db.example"].into_iter().all(is_listed));
        assert!(!["old", "cache", "10.0.0.1", "local"].into_iter().any(is_listed));
    }
}
