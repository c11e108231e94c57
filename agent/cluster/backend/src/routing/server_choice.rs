//! Moves a client from a server with an outdated state, or without a leader, to the one with the most recent state.
//!
//! A client moves only to a server that has answered: without a leader, its own server may be the last one that has the
//! state.

use std::net::SocketAddr;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use shared_time::Moment;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::acl::resolver::ANONYMOUS_SECRET;
use crate::requests::calls::acl::ResolveToken;
use crate::requests::{NETWORK_TIME_MAX, Options, ReadOptions, Reply};
use crate::routing::exchange::Exchange;
use crate::routing::reading::Reading;
use crate::routing::route::Origin;
use crate::routing::server_pool::ServerPool;

/// The shortest time between two surveys from one server, and the time limit of each.
const SURVEY_INTERVAL: Duration = NETWORK_TIME_MAX;
/// An outdated reply is held back for at most this long after the start of a survey, in case that finds a better
/// server. The time is far below the time-out of DNS resolvers.
const REPLY_DELAY_MAX: Duration = Duration::from_millis(250);
/// A client moves only to a server whose state is newer by at least this much. The states of servers that have lost the
/// same leader differ by less.
const GAIN_MIN: Duration = Duration::from_secs(2);

/// Asks all servers for the age of their states.
pub(super) struct Surveys {
    latest: Mutex<Option<Survey>>,
    tasks: Tasks,
}

#[derive(Clone)]
struct Survey {
    /// The server that the client used when the survey began.
    own: SocketAddr,
    began_at: Moment,
    ended: CancellationToken,
}

impl Surveys {
    pub(super) fn new(tasks: &Tasks) -> Self {
        Self { latest: Mutex::default(), tasks: tasks.clone() }
    }

    /// Looks for a server with a more recent state than `own`, the server that this client has used, unless the client
    /// has already moved to another server. The search may go on after this function returns.
    pub(super) async fn find_better(&self, servers: &ServerPool, own: SocketAddr) {
        if servers.first().is_none_or(|first| first.address != own) {
            return;
        }
        let now = clock::now();
        let survey = {
            let mut latest = self.latest.lock();
            let is_over = |survey: &mut Survey| survey.own != own || now.since(survey.began_at) >= SURVEY_INTERVAL;
            if let Some(earlier) = latest.take_if(is_over) {
                earlier.ended.cancel();
            }
            latest.get_or_insert_with(|| self.begin(servers.clone(), own)).clone()
        };
        let left = (survey.began_at + REPLY_DELAY_MAX).since(now);
        if !left.is_zero() {
            let _ = timeout(left, survey.ended.cancelled()).await;
        }
    }

    fn begin(&self, servers: ServerPool, own: SocketAddr) -> Survey {
        let ended = self.tasks.token().child_token();
        let survey = Survey { own, began_at: clock::now(), ended: ended.clone() };
        self.tasks.spawn("survey the servers", async move {
            ended.run_until_cancelled(timeout(SURVEY_INTERVAL, prefer_most_recent(&servers, own))).await;
            ended.cancel();
        });
        survey
    }
}

/// Whether the server follows a leader, and keeps up with it.
pub(super) async fn is_current(servers: &ServerPool, address: SocketAddr) -> bool {
    let reply = timeout(NETWORK_TIME_MAX, ask(servers, address)).await;
    reply.ok().flatten().is_some_and(|reply| has_current_state(&reply))
}

async fn prefer_most_recent(servers: &ServerPool, own: SocketAddr) {
    // The wait for the client's current server is limited, so that time remains to ask the others.
    let own_reply = timeout(SURVEY_INTERVAL / 2, ask(servers, own)).await.ok().flatten();
    let mut best = own_reply.as_ref().map_or(Duration::MAX, age);
    let others = servers.quorate_addresses().into_iter().filter(|address| *address != own);
    let mut replies: FuturesUnordered<_> =
        others.map(|address| async move { (address, ask(servers, address).await) }).collect();
    while let Some((address, reply)) = replies.next().await {
        let Some(reply) = reply else { continue };
        if has_current_state(&reply) {
            return servers.prefer(address);
        }
        if age(&reply) + GAIN_MIN < best {
            servers.prefer(address);
            best = age(&reply);
        }
    }
}

pub(super) fn has_current_state(reply: &Reply<()>) -> bool {
    reply.known_leader && !reply.is_outdated()
}

fn age(reply: &Reply<()>) -> Duration {
    Duration::from_millis(reply.last_contact_ms)
}

/// Sends a server a cheap stale read, only to learn the age of its state from the reply. This read needs no token, and
/// no rate limit counts it.
pub(super) async fn ask(servers: &ServerPool, address: SocketAddr) -> Option<Reply<()>> {
    let call = ResolveToken { secret: ANONYMOUS_SECRET.into(), datacenter: servers.datacenter().to_owned() };
    let mut reading = Reading::new(&call, ReadOptions::STALE);
    let request = reading.request();
    servers.send(address, Origin::Client, request, &mut reading, None, &Options::default()).await.ok()?;
    Some(reading.into_reply().map(drop))
}
