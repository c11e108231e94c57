//! Sends queries for names outside the domain to the configured recursors, one after the other. Equal queries share one
//! exchange, and a silent recursor is asked last.
//!
//! [`super::upstream`] encodes the queries and validates the responses. Each query has a socket of its own: a forged
//! response must guess its port and its ID, and the kernel drops packets from other addresses. The addresses of
//! these sockets reveal loops: a query that arrives from one of them is the agent's own.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::limits::{RECURSOR_QUERIES, RECURSOR_SOCKETS};
use agent_runtime::resolver::{self, LookupError, SilentServers};
use futures_util::FutureExt;
use hickory_proto::rr::RecordType;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use shared_api::conditions::Kind;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use super::counters::Counters;
use super::domain::Name;
use super::error::{ConfigError, RecursorError};
use super::record::Record;
use super::request::Request;
use super::upstream::{self, Verdict};
use super::wire::{TCP_SIZE_MAX, Transport};

/// The time-out that Consul's DNS library uses for 0.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(2);

/// The configured recursors.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Recursors {
    pub(super) addrs: Vec<SocketAddr>,
    pub(super) timeout: Duration,
    pub(super) is_random: bool,
}

/// Resolves the configured recursors to socket addresses. Hosts may be names.
pub async fn recursors(configured: &[String]) -> Result<Vec<SocketAddr>, ConfigError> {
    let mut found = Vec::new();
    for text in configured {
        found.push(resolve(text).await.map_err(ConfigError::Recursor)?);
    }
    Ok(found)
}

async fn resolve(text: &str) -> Result<SocketAddr, RecursorError> {
    let (host, port) = upstream::parse_address(text)?;
    // Like Go, prefer an IPv4 address if the host name has one.
    let first = |found: Vec<_>| found.into_iter().min_by_key(SocketAddr::is_ipv6).ok_or(LookupError::NoSuchHost);
    resolver::lookup(&host, port).await.and_then(first).map_err(|cause| RecursorError::Lookup { host, cause })
}

/// The queries in flight to recursors.
#[derive(Debug)]
pub(super) struct InFlight {
    state: Mutex<InFlightState>,
    silent: SilentServers,
    /// A permit for each socket that may still be opened.
    free_sockets: Semaphore,
}

impl Default for InFlight {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            silent: SilentServers::default(),
            free_sockets: Semaphore::new(RECURSOR_SOCKETS.max()),
        }
    }
}

#[derive(Debug, Default)]
struct InFlightState {
    total: usize,
    /// The response to each query, with the number of callers that wait for it.
    flights: HashMap<Query, (SharedResponse, usize)>,
    sockets: HashSet<SocketAddr>,
}

/// A query without its ID, and its transport. A query for an alias has none, since it may use both.
type Query = (Vec<u8>, Option<Transport>);

/// The first caller fills it. If that one is cancelled, the next takes over.
type SharedResponse = Arc<OnceCell<Option<Vec<u8>>>>;

/// Counts one query of a client as waiting for recursors until dropped.
pub(super) struct Permit<'a>(&'a InFlight);

/// Takes part in the exchange for one query until dropped.
struct Flight<'a> {
    in_flight: &'a InFlight,
    query: Query,
    response: SharedResponse,
}

/// Too many queries wait for recursors.
#[derive(Debug, thiserror::Error)]
#[error("{} queries wait for recursors already", RECURSOR_QUERIES.max())]
pub(super) struct Overloaded;

/// Registers the address of a query's socket until dropped.
struct RegisteredSocket<'a> {
    in_flight: &'a InFlight,
    addr: SocketAddr,
}

impl InFlight {
    fn with<T>(&self, change: impl FnOnce(&mut InFlightState) -> T) -> T {
        change(&mut self.state.lock())
    }

    /// Whether `client` is the address of a socket from which this agent queries a recursor.
    pub(super) fn is_own_socket(&self, client: SocketAddr) -> bool {
        self.with(|state| state.sockets.contains(&client))
    }

    fn flight(&self, request: &Request, transport: Option<Transport>) -> Flight<'_> {
        let query = (upstream::encode_query(request, 0), transport);
        let mut state = self.state.lock();
        let (response, callers) = state.flights.entry(query.clone()).or_default();
        *callers += 1;
        Flight { in_flight: self, query, response: Arc::clone(response) }
    }

    fn register_socket(&self, addr: SocketAddr) -> RegisteredSocket<'_> {
        self.with(|state| state.sockets.insert(addr));
        RegisteredSocket { in_flight: self, addr }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.0.with(|state| state.total -= 1);
    }
}

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        self.in_flight.with(|state| {
            // A response is shared only with the queries that came before it.
            let Some((response, callers)) = state.flights.get_mut(&self.query) else { return };
            if Arc::ptr_eq(response, &self.response) {
                *callers -= 1;
                if *callers == 0 || response.initialized() {
                    state.flights.remove(&self.query);
                }
            }
        });
    }
}

impl Drop for RegisteredSocket<'_> {
    fn drop(&mut self) {
        self.in_flight.with(|state| state.sockets.remove(&self.addr));
    }
}

/// Sends the queries of one request.
pub(super) struct RecursorClient<'a> {
    pub(super) recursors: &'a Recursors,
    pub(super) in_flight: &'a InFlight,
    pub(super) counters: &'a Counters,
}

impl RecursorClient<'_> {
    /// The response of the first recursor that answers with NOERROR or NXDOMAIN.
    pub(super) async fn forward(&self, request: &Request, transport: Transport) -> Option<Vec<u8>> {
        let _permit = self.acquire().ok()?;
        let flight = self.in_flight.flight(request, Some(transport));
        flight
            .response
            .get_or_init(|| self.ask(|recursors| self.ask_in_turn(recursors, request, transport)))
            .await
            .clone()
    }

    /// Passes the recursors to `ask_in_turn`, in the order in which they are asked for one query.
    async fn ask<F: Future<Output = Option<Vec<u8>>>>(
        &self,
        ask_in_turn: impl Fn(Vec<SocketAddr>) -> F,
    ) -> Option<Vec<u8>> {
        let mut addrs = self.recursors.addrs.clone();
        if self.recursors.is_random {
            addrs.shuffle(&mut rand::make_rng::<SmallRng>());
        }
        let ask_in_turn = |recursors| ask_in_turn(recursors).map(|response| response.ok_or(()));
        self.in_flight.silent.ask(addrs, ask_in_turn, |packet| upstream::is_nxdomain(packet)).await.ok()
    }

    async fn ask_in_turn(
        &self,
        recursors: Vec<SocketAddr>,
        request: &Request,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let question = question_text(request);
        for recursor in &recursors {
            let start = clock::now();
            let answer = self.exchange(*recursor, request, transport).await;
            let rtt = clock::now().since(start);
            match answer {
                Ok((Verdict::Answer { .. }, packet)) => {
                    tracing::debug!(target: "agent.dns", question, ?rtt, %recursor, "recurse succeeded for question");
                    if conditions::is_present(Kind::Recursor) {
                        conditions::clear(Kind::Recursor, &recursor.to_string());
                    }
                    return Some(packet);
                }
                Ok((verdict, _)) => {
                    let rcode = match verdict {
                        Verdict::Failure(code) => code_text(code),
                        _ => String::new(),
                    };
                    tracing::debug!(target: "agent.dns", question, ?rtt, %recursor, rcode, "recurse failed for question");
                    conditions::recur(Kind::Recursor, &recursor.to_string(), || {
                        format!("it answers {question} with {rcode}")
                    });
                }
                Err(error) => {
                    conditions::recur(Kind::Recursor, &recursor.to_string(), || format!("it does not answer: {error}"));
                    tracing::error!(name: EXPLAINED, target: "agent.dns", %error, %recursor, "recurse failed");
                }
            }
        }
        None
    }

    /// Asks the recursors for the records of a CNAME target outside the domain. Consul: the first response is used,
    /// even if it reports a failure. The caller holds a permit.
    pub(super) async fn resolve_alias(&self, name: &str) -> Vec<Record> {
        let Some(owner) = Name::from_parts(&[name]) else { return Vec::new() };
        let request = Request { recursion_desired: true, ..Request::internal(owner, RecordType::A) };
        let flight = self.in_flight.flight(&request, None);
        let response =
            flight.response.get_or_init(|| self.ask(|recursors| self.ask_for_alias(recursors, &request))).await;
        response.as_deref().map(upstream::alias_records).unwrap_or_default()
    }

    async fn ask_for_alias(&self, recursors: Vec<SocketAddr>, request: &Request) -> Option<Vec<u8>> {
        let name = request.name.to_string();
        for recursor in &recursors {
            let start = clock::now();
            let mut answer = self.exchange(*recursor, request, Transport::Udp).await;
            if let Ok((Verdict::Answer { is_truncated: true }, _)) = answer {
                answer = self.exchange(*recursor, request, Transport::Tcp).await;
            }
            match answer {
                Ok((_, packet)) => {
                    let rtt = clock::now().since(start);
                    tracing::debug!(target: "agent.dns", name, ?rtt, "cname recurse RTT for name");
                    return Some(packet);
                }
                Err(error) => {
                    conditions::recur(Kind::Recursor, &recursor.to_string(), || format!("it does not answer: {error}"));
                    tracing::error!(name: EXPLAINED, target: "agent.dns", name, %error, %recursor, "cname recurse failed for name");
                }
            }
        }
        tracing::error!(name: EXPLAINED, target: "agent.dns", name, "all resolvers failed for name");
        None
    }

    pub(super) fn acquire(&self) -> Result<Permit<'_>, Overloaded> {
        let is_admitted = self.in_flight.with(|state| {
            let has_room = state.total < RECURSOR_QUERIES.max();
            state.total += usize::from(has_room);
            has_room
        });
        if !is_admitted {
            self.counters.count(&self.counters.recursor_dropped, "quorate.dns.recursor_dropped");
            RECURSOR_QUERIES.reached();
            return Err(Overloaded);
        }
        self.counters.count(&self.counters.recursed, "quorate.dns.recursed");
        Ok(Permit(self.in_flight))
    }

    async fn exchange(
        &self,
        recursor: SocketAddr,
        request: &Request,
        transport: Transport,
    ) -> io::Result<(Verdict, Vec<u8>)> {
        let limit = match self.recursors.timeout {
            Duration::ZERO => TIMEOUT_DEFAULT,
            limit => limit,
        };
        // The ID is unpredictable, so that a forged response has to guess it.
        let id = rand::make_rng::<SmallRng>().random::<u16>();
        if self.in_flight.free_sockets.available_permits() == 0 {
            RECURSOR_SOCKETS.reached();
        }
        let permit = timeout(limit, self.in_flight.free_sockets.acquire()).await;
        let _permit = permit.map_err(|_| io::Error::other(format!("the limit is {RECURSOR_SOCKETS}")))?;
        let began = clock::now();
        let exchanged = match transport {
            Transport::Udp => timeout(limit, self.over_udp(recursor, request, id)).await,
            Transport::Tcp => timeout(limit, self.over_tcp(recursor, request, id)).await,
        };
        self.in_flight.silent.note_exchange(recursor, began, exchanged.is_err());
        exchanged.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "i/o timeout")))
    }

    async fn over_udp(&self, recursor: SocketAddr, request: &Request, id: u16) -> io::Result<(Verdict, Vec<u8>)> {
        let any = match recursor {
            SocketAddr::V4(_) => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            SocketAddr::V6(_) => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect(recursor).await?;
        let _registered = self.in_flight.register_socket(socket.local_addr()?);
        socket.send(&upstream::encode_query(request, id)).await?;
        // The buffer is large, so the queries to a silent recursor wait without one.
        socket.ready(Interest::READABLE | Interest::ERROR).await?;
        let mut packet = vec![0; TCP_SIZE_MAX];
        loop {
            let length = socket.recv(&mut packet).await?;
            match upstream::classify(request, id, &packet[..length]) {
                // Waits on after an unrelated packet, since the real response may still arrive.
                Verdict::Unrelated => {
                    self.counters.count(&self.counters.recursor_unrelated, "quorate.dns.recursor_noise")
                }
                verdict => {
                    packet.truncate(length);
                    return Ok((verdict, packet));
                }
            }
        }
    }

    async fn over_tcp(&self, recursor: SocketAddr, request: &Request, id: u16) -> io::Result<(Verdict, Vec<u8>)> {
        let mut stream = TcpStream::connect(recursor).await?;
        let _registered = self.in_flight.register_socket(stream.local_addr()?);
        let query = upstream::encode_query(request, id);
        let length = u16::try_from(query.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &query].concat()).await?;
        let mut packet = vec![0; usize::from(stream.read_u16().await?)];
        stream.read_exact(&mut packet).await?;
        match upstream::classify(request, id, &packet) {
            Verdict::Unrelated => {
                self.counters.count(&self.counters.recursor_unrelated, "quorate.dns.recursor_noise");
                Err(io::Error::new(io::ErrorKind::InvalidData, "the response does not match the query"))
            }
            verdict => Ok((verdict, packet)),
        }
    }
}

/// The question of a request in logs, as Go formats it: name, type and class.
pub(super) fn question_text(request: &Request) -> String {
    format!("{{{} {} {}}}", request.name, u16::from(request.record_type), u16::from(request.class))
}

/// The name of a response code in logs.
fn code_text(code: u16) -> String {
    let known = match code {
        1 => "FORMERR",
        2 => "SERVFAIL",
        4 => "NOTIMP",
        5 => "REFUSED",
        16 => "BADVERS",
        _ => return code.to_string(),
    };
    known.to_owned()
}
