//! Moves a client from a server with an outdated state to the one with the most recent state.
//!
//! It leaves only for a server that has answered: without a leader, its own may be the last one that it reaches.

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

use crate::calls::acl::ResolveToken;
use crate::calls::reading::Reading;
use crate::routing::exchange::Exchange;
use crate::routing::route::Origin;
use crate::routing::server_pool::NETWORK_TIME_MAX;
use crate::wire::CALL_FORMAT;
use crate::{ANONYMOUS_SECRET, Options, ReadOptions, STATE_AGE_MAX, ServerPool};

/// The shortest time between two surveys.
const SURVEY_INTERVAL: Duration = NETWORK_TIME_MAX;
/// Outdated replies wait for a survey until it has run for this long. Far below the time-out of resolvers.
const REPLY_DELAY_MAX: Duration = Duration::from_millis(250);
/// Servers that lost the same leader differ by less, and a client stays with its own.
const GAIN_MIN: Duration = Duration::from_secs(2);

/// Asks all servers for the age of their states.
pub(super) struct Surveys {
    latest: Mutex<Option<Survey>>,
    tasks: Tasks,
}

#[derive(Clone)]
struct Survey {
    began_at: Moment,
    ended: CancellationToken,
}

impl Surveys {
    pub(super) fn new(tasks: &Tasks) -> Self {
        Self { latest: Mutex::default(), tasks: tasks.clone() }
    }

    /// Looks for a server with a state of less than this `age`. The search may go on after the return.
    pub(super) async fn find_better(&self, servers: &ServerPool, age: Duration) {
        let now = clock::now();
        let survey = {
            let mut latest = self.latest.lock();
            latest.take_if(|survey| now.since(survey.began_at) >= SURVEY_INTERVAL);
            latest.get_or_insert_with(|| self.begin(servers.clone(), age)).clone()
        };
        let left = (survey.began_at + REPLY_DELAY_MAX).since(now);
        if !left.is_zero() {
            let _ = timeout(left, survey.ended.cancelled()).await;
        }
    }

    fn begin(&self, servers: ServerPool, age: Duration) -> Survey {
        let ended = self.tasks.token().child_token();
        let survey = Survey { began_at: clock::now(), ended: ended.clone() };
        self.tasks.spawn("survey the servers", async move {
            ended.run_until_cancelled(timeout(SURVEY_INTERVAL, prefer_most_recent(&servers, age))).await;
            ended.cancel();
        });
        survey
    }
}

async fn prefer_most_recent(servers: &ServerPool, mut best: Duration) {
    let ask = |address| async move { (address, state_age(servers, address).await) };
    let mut answers: FuturesUnordered<_> = servers.addresses_for(CALL_FORMAT).into_iter().map(ask).collect();
    while best > STATE_AGE_MAX
        && let Some((address, age)) = answers.next().await
    {
        if let Some(age) = age.filter(|age| *age + GAIN_MIN < best) {
            servers.prefer(address);
            best = age;
        }
    }
}

/// Any reply has the age. This read needs no token, and no rate limit counts it.
async fn state_age(servers: &ServerPool, address: SocketAddr) -> Option<Duration> {
    let call = ResolveToken { secret: ANONYMOUS_SECRET.into(), datacenter: servers.datacenter().to_owned() };
    let mut reading = Reading::new(&call, ReadOptions::STALE, None);
    let request = reading.request(CALL_FORMAT);
    servers.send(address, Origin::Client, request, &mut reading, None, &Options::default()).await.ok()?;
    Some(reading.state_age())
}
