//! The network between simulated servers. It delays, duplicates, reorders and loses messages, and reports votes and
//! leaders to the judge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Call, DialError, Error, Handler, HandlerResult, Priority, Service, SimulatedNetwork, Unsent, payload};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shared_time::Moment;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::disk::{CrashDisk, held};
use super::judge::Judge;
use crate::transport::message::{AppendResponseRecord, Message, Request, Response};
use crate::types::{Config, ServerId};

/// Time-out of a connection attempt to a silent machine.
const DIAL_MAX: Duration = Duration::from_secs(2);
/// Time until a connection to a vanished machine fails.
const DEAD_AFTER: Duration = Duration::from_secs(5);
/// Maximum delay of a late message.
const LATE_MS_MAX: u64 = 400;

/// The faults of the network.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct NetworkFaults {
    pub(crate) loss: f64,
    pub(crate) twice: f64,
    /// Probability that a message is late.
    pub(crate) late: f64,
    pub(crate) delay_ms_max: u64,
}

impl NetworkFaults {
    pub(crate) const FAIR: Self = Self { loss: 0.0, twice: 0.0, late: 0.0, delay_ms_max: 2 };
}

/// A TCP connection over a slow link: a lost packet is sent again.
#[derive(Clone, Copy, Default)]
pub(crate) struct SlowLink {
    pub(crate) round_trip: Duration,
    pub(crate) loss: f64,
}

impl SlowLink {
    fn one_way(self, rng: &mut SmallRng) -> Duration {
        let mut takes = self.round_trip / 2;
        let mut retransmission_timeout = self.round_trip + Duration::from_millis(200);
        while self.loss > 0.0 && rng.random_bool(self.loss) {
            takes += retransmission_timeout;
            retransmission_timeout *= 2;
        }
        takes
    }
}

struct Host {
    handler: Handler,
    disk: Arc<CrashDisk>,
    tasks: Tasks,
}

struct Inner {
    rng: SmallRng,
    weather: NetworkFaults,
    /// The servers by address.
    hosts: BTreeMap<SocketAddr, Host>,
    /// Machines without power. They refuse no connections.
    dark: BTreeSet<SocketAddr>,
    /// Blocked directions.
    cuts: BTreeSet<(SocketAddr, SocketAddr)>,
    slow: BTreeMap<(SocketAddr, SocketAddr), SlowLink>,
    /// Until when connections are refused, although the server runs.
    resets: BTreeMap<(SocketAddr, SocketAddr), Moment>,
    links: Vec<(SocketAddr, SocketAddr, CancellationToken)>,
}

#[derive(Clone)]
pub(crate) struct Net {
    inner: Arc<Mutex<Inner>>,
    judge: Arc<Mutex<Judge>>,
}

impl Net {
    pub(crate) fn new(seed: u64, judge: &Arc<Mutex<Judge>>) -> Self {
        let inner = Inner {
            rng: SmallRng::seed_from_u64(seed),
            weather: NetworkFaults::FAIR,
            hosts: BTreeMap::new(),
            dark: BTreeSet::new(),
            cuts: BTreeSet::new(),
            slow: BTreeMap::new(),
            resets: BTreeMap::new(),
            links: Vec::new(),
        };
        Self { inner: Arc::new(Mutex::new(inner)), judge: Arc::clone(judge) }
    }

    /// Returns the connection of a server to the network. It works as long as the server owns its disk.
    pub(crate) fn port(&self, at: SocketAddr, disk: &Arc<CrashDisk>) -> Arc<dyn SimulatedNetwork> {
        Arc::new(Port { net: self.clone(), at, disk: Arc::clone(disk) })
    }

    pub(crate) fn serve(&self, at: SocketAddr, handler: Handler, disk: &Arc<CrashDisk>, tasks: &Tasks) {
        let mut inner = held(&self.inner);
        inner.dark.remove(&at);
        inner.hosts.insert(at, Host { handler, disk: Arc::clone(disk), tasks: tasks.clone() });
    }

    /// Removes a server. After the end of a process, connections are closed and refused; a machine without power is
    /// silent.
    pub(crate) fn gone(&self, at: SocketAddr, is_dark: bool) {
        let mut inner = held(&self.inner);
        inner.hosts.remove(&at);
        inner.links.retain(|(from, _, _)| *from != at);
        if is_dark {
            inner.dark.insert(at);
            return;
        }
        inner.dark.remove(&at);
        let Inner { links, cuts, .. } = &mut *inner;
        links.retain(|(from, to, closed)| {
            let closes = *to == at && !cuts.contains(&(*to, *from));
            if closes {
                closed.cancel();
            }
            !closes
        });
    }

    pub(crate) fn cut(&self, from: SocketAddr, to: SocketAddr) {
        held(&self.inner).cuts.insert((from, to));
    }

    pub(crate) fn slow_down(&self, one: SocketAddr, other: SocketAddr, link: SlowLink) {
        held(&self.inner).slow.extend([((one, other), link), ((other, one), link)]);
    }

    /// Closes the connections between two servers, and refuses new ones for a while.
    pub(crate) fn reset(&self, one: SocketAddr, other: SocketAddr, lasting: Duration) {
        let mut inner = held(&self.inner);
        let ways = [(one, other), (other, one)];
        inner.resets.extend(ways.map(|way| (way, clock::now() + lasting)));
        for (.., closed) in inner.links.extract_if(.., |(from, to, _)| ways.contains(&(*from, *to))) {
            closed.cancel();
        }
    }

    pub(crate) fn heal(&self) {
        let mut inner = held(&self.inner);
        inner.cuts.clear();
        inner.slow.clear();
    }

    pub(crate) fn weather(&self, weather: NetworkFaults) {
        held(&self.inner).weather = weather;
    }

    /// Returns the delay of a message, or none if it is lost.
    fn way(&self, from: SocketAddr, to: SocketAddr) -> Option<Duration> {
        let mut inner = held(&self.inner);
        let NetworkFaults { loss, late, delay_ms_max, .. } = inner.weather;
        let is_lost = inner.rng.random_bool(loss);
        let is_late = inner.rng.random_bool(late);
        let takes = inner.rng.random_range(0..=if is_late { LATE_MS_MAX } else { delay_ms_max });
        let link = inner.slow.get(&(from, to)).copied().unwrap_or_default();
        let takes = Duration::from_millis(takes) + link.one_way(&mut inner.rng);
        (!is_lost && !inner.cuts.contains(&(from, to))).then_some(takes)
    }

    fn host(&self, at: SocketAddr) -> Option<(Handler, Tasks)> {
        let inner = held(&self.inner);
        let host = inner.hosts.get(&at).filter(|host| !host.disk.is_gone())?;
        Some((Arc::clone(&host.handler), host.tasks.clone()))
    }

    /// Returns whether a connection attempt is refused; none if there is no response.
    fn refuses(&self, from: SocketAddr, at: SocketAddr) -> Option<bool> {
        let inner = held(&self.inner);
        let is_cut = inner.cuts.contains(&(from, at)) || inner.cuts.contains(&(at, from));
        let answers = !is_cut && !inner.dark.contains(&at);
        let listens = inner.hosts.get(&at).is_some_and(|host| !host.disk.is_gone());
        let is_reset = inner.resets.get(&(from, at)).is_some_and(|until| clock::now() < *until);
        answers.then_some(!listens || is_reset)
    }

    /// Delivers a request and its response.
    fn deliver(
        &self,
        from: SocketAddr,
        to: SocketAddr,
        call: (Service, Bytes, Duration),
        answer: Option<oneshot::Sender<HandlerResult>>,
    ) {
        let Some(takes) = self.way(from, to) else { return };
        let Some((_, tasks)) = self.host(to) else { return };
        let net = self.clone();
        let (service, payload, within) = call;
        // When the machine stops, its pending responses are dropped.
        let on = tasks.token();
        let answering = async move {
            sleep(takes).await;
            // The server at this address may have changed.
            let Some((handler, _)) = net.host(to) else { return };
            held(&net.judge).asked(&payload);
            let deadline = clock::now() + within;
            let call = Call {
                service,
                priority: Priority::Bulk,
                peer: from,
                may_be_server: true,
                deadline,
                payload: payload.clone(),
            };
            let Ok(reply) = timeout(within, handler(call)).await else { return };
            // A response after the power failure is not sent.
            if net.host(to).is_none() {
                return;
            }
            net.report_votes(&payload, &reply);
            let Some(takes) = net.way(to, from) else { return };
            sleep(takes).await;
            if let Some(answer) = answer {
                let _ = answer.send(reply);
            }
        };
        tasks.spawn("simulated call", async move {
            on.run_until_cancelled(answering).await;
        });
    }

    /// Reports the votes and terms in a response to the judge.
    fn report_votes(&self, asked: &Bytes, reply: &HandlerResult) {
        let (Ok(asked), Ok(reply)) = (payload::decode::<Request>(asked), reply) else { return };
        let Ok(response_data) = payload::decode::<Response>(reply) else { return };
        let at = ServerId(u128::from_be_bytes(asked.to));
        let mut judge = held(&self.judge);
        match (asked.message, response_data) {
            (
                Message::Vote(asked) | Message::RequestVote { request: asked, is_pre_vote: false },
                Response::Vote(response_data) | Response::VoteWithObjection { response: response_data, .. },
            ) => {
                let request = VoteRequest::<Config>::from(asked);
                let response = VoteResponse::<Config>::from(response_data);
                if response.vote_granted {
                    judge.granted(at, request.vote.leader_id.term, request.vote.leader_id.voted_for);
                }
                judge.observe_term(at, response.vote.leader_id.term);
            }
            (
                Message::Append(record) | Message::PipelinedAppend(record),
                Response::Append(AppendResponseRecord::Success),
            ) => {
                if let Ok(request) = record.into_request() {
                    judge.observe_term(at, request.vote.leader_id.term);
                }
            }
            _ => {}
        }
    }
}

struct Port {
    net: Net,
    at: SocketAddr,
    disk: Arc<CrashDisk>,
}

impl SimulatedNetwork for Port {
    fn call(
        &self,
        address: SocketAddr,
        service: Service,
        payload: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, Error>> {
        let net = self.net.clone();
        let at = self.at;
        let disk = Arc::clone(&self.disk);
        Box::pin(async move {
            let never = |why| Error::NeverSent { address, reason: Unsent::Dial(why) };
            if disk.is_gone() {
                return Err(never(DialError::Stopping));
            }
            match net.refuses(at, address) {
                Some(true) => {
                    sleep(Duration::from_millis(1)).await;
                    return Err(never(DialError::Refused));
                }
                Some(false) => {}
                None => {
                    sleep(within).await;
                    return Err(Error::TimedOut(address));
                }
            }
            let (send, answer) = oneshot::channel();
            let is_twice = {
                let mut inner = held(&net.inner);
                let twice = inner.weather.twice;
                inner.rng.random_bool(twice)
            };
            net.deliver(at, address, (service, payload.clone(), within), Some(send));
            if is_twice {
                net.deliver(at, address, (service, payload, within), None);
            }
            let start = clock::now();
            match timeout(within, answer).await {
                Ok(Ok(Ok(reply))) => Ok(reply),
                Ok(Ok(Err(refusal))) => Err(Error::Refused { address, refusal }),
                // The message is lost. The connection fails after a while.
                Ok(Err(_)) => {
                    let is_refused = net.refuses(at, address) == Some(true);
                    let left = within.saturating_sub(clock::now().since(start));
                    sleep(if is_refused { Duration::ZERO } else { left.min(DEAD_AFTER) }).await;
                    Err(if is_refused || left > DEAD_AFTER { Error::Closed(address) } else { Error::TimedOut(address) })
                }
                Err(_) => Err(Error::TimedOut(address)),
            }
        })
    }

    fn open(&self, address: SocketAddr) -> BoxFuture<'static, Result<CancellationToken, DialError>> {
        let net = self.net.clone();
        let at = self.at;
        let disk = Arc::clone(&self.disk);
        Box::pin(async move {
            let link = held(&net.inner).slow.get(&(at, address)).copied().unwrap_or_default();
            sleep(Duration::from_millis(1) + link.round_trip).await;
            if disk.is_gone() {
                return Err(DialError::Stopping);
            }
            match net.refuses(at, address) {
                Some(true) => Err(DialError::Refused),
                Some(false) => {
                    let closed = CancellationToken::new();
                    held(&net.inner).links.push((at, address, closed.clone()));
                    Ok(closed)
                }
                None => {
                    sleep(DIAL_MAX).await;
                    Err(DialError::TimedOut(DIAL_MAX))
                }
            }
        })
    }
}
