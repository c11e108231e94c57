//! Lets a follower answer default and consistent reads from its own state (Raft thesis, 6.4).
//!
//! In a *round*, the follower asks the leader for one read index for all the reads that wait, and applies its log up to
//! there. If a round fails, its reads are forwarded. So is a lone read, for which a round would save no message.
//!
//! A follower that trails hands the blocking queries that it holds to the leader.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_runtime::clock;
use futures_util::FutureExt;
use parking_lot::Mutex;
use shared_time::Moment;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::requests::Consistency;
use crate::requests::operations::read_index::ReadIndex;
use crate::routing::exchange::Exchange;
use crate::routing::performing::Performing;
use crate::routing::route::Route;
use crate::routing::router::Router;
use crate::server::LocalServer;
use crate::server::freshness::Staleness;
use crate::server::role::LocalRole;

const MODES: [Consistency; 2] = [Consistency::Default, Consistency::Consistent];
/// Reads count as concurrent for this long after two have overlapped.
const CONCURRENCY_WINDOW: Duration = Duration::from_millis(100);
/// How long a round waits for the leader's answer, on a quick network.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a round waits for the log, unless the leader's answer took longer. It is a sync of an ordinary disk.
const CATCH_UP_TIME: Duration = Duration::from_millis(5);
/// After a failed round, reads are forwarded at once for this long.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct FollowerReads {
    load: Mutex<Load>,
    /// The rounds of each of [`MODES`].
    rounds: [Rounds; 2],
}

#[derive(Default)]
struct Load {
    /// The reads under way, without blocking queries.
    under_way: usize,
    concurrent_until: Moment,
    paused_until: Moment,
}

#[derive(Default)]
struct Rounds {
    begun: AtomicU64,
    /// The number of the last round that a read waits for.
    wanted: AtomicU64,
    is_wanted: Notify,
    /// The number of the last completed round, and whether it has succeeded.
    completed: watch::Sender<(u64, bool)>,
}

/// A read at a follower, from its arrival to its reply.
pub(super) struct FollowerRead<'a> {
    reads: &'a FollowerReads,
    is_counted: bool,
    joins_round: bool,
}

impl FollowerReads {
    /// A blocking query always joins a round, so that it waits here and not at the leader.
    fn begin(&self, is_blocking: bool) -> FollowerRead<'_> {
        let now = clock::now();
        let mut load = self.load.lock();
        if !is_blocking {
            if load.under_way > 0 {
                load.concurrent_until = now + CONCURRENCY_WINDOW;
            }
            load.under_way += 1;
        }
        let joins_round = (is_blocking || now < load.concurrent_until) && now >= load.paused_until;
        FollowerRead { reads: self, is_counted: !is_blocking, joins_round }
    }

    fn rounds(&self, consistency: Consistency) -> &Rounds {
        &self.rounds[usize::from(consistency == Consistency::Consistent)]
    }
}

impl FollowerRead<'_> {
    /// Whether this server's state has all that the leader's had at some moment after this call began.
    pub(super) async fn is_confirmed(&self, consistency: Consistency) -> bool {
        if !self.joins_round {
            return false;
        }
        let rounds = self.reads.rounds(consistency);
        let next = rounds.begun.load(Ordering::SeqCst) + 1;
        if rounds.wanted.fetch_max(next, Ordering::SeqCst) < next {
            rounds.is_wanted.notify_one();
        }
        rounds.completed.subscribe().wait_for(|(number, _)| *number >= next).await.is_ok_and(|round| round.1)
    }
}

impl Drop for FollowerRead<'_> {
    fn drop(&mut self) {
        if self.is_counted {
            self.reads.load.lock().under_way -= 1;
        }
    }
}

impl Router {
    /// Begins a read that this follower may answer in place of the leader. The agent's own reads are forwarded, since
    /// only the leader applies the agent's token to them.
    pub(super) fn begin_follower_read(
        &self,
        route: &Route,
        exchange: &mut dyn Exchange,
    ) -> Option<(FollowerRead<'_>, Consistency)> {
        let is_for_leader = matches!(route, Route::ToLeader(_)) && !self.is_agent();
        let consistency = exchange.consistency_for_follower().filter(|_| is_for_leader)?;
        Some((self.follower_reads().begin(exchange.wait().is_some()), consistency))
    }

    pub(super) fn start_follower_reads(&self) {
        let router = self.clone();
        self.access().tasks().spawn_until_end("watch for trailing", async move {
            if let Some(server) = router.local() {
                router.watch_for_trailing(server).await;
            }
        });
        for consistency in MODES {
            let router = self.clone();
            self.access().tasks().spawn("read index", async move {
                let Some(server) = router.local() else { return };
                router.access().tasks().token().run_until_cancelled(router.run_rounds(server, consistency)).await;
                router.follower_reads().rounds(consistency).completed.send_replace((u64::MAX, false));
            });
        }
    }

    async fn run_rounds(&self, server: &LocalServer, consistency: Consistency) {
        let rounds = self.follower_reads().rounds(consistency);
        loop {
            while rounds.wanted.load(Ordering::SeqCst) <= rounds.begun.load(Ordering::SeqCst) {
                rounds.is_wanted.notified().await;
            }
            // Yielding lets all reads that are ready share the round.
            tokio::task::yield_now().await;
            let number = rounds.begun.fetch_add(1, Ordering::SeqCst) + 1;
            let is_confirmed = self.catch_up(server, consistency).await.is_some();
            if is_confirmed {
                metrics::counter!("quorate.backend.read_rounds").increment(1);
            } else {
                metrics::counter!("quorate.backend.failed_read_rounds").increment(1);
                self.follower_reads().load.lock().paused_until = clock::now() + FAILURE_PAUSE;
            }
            rounds.completed.send_replace((number, is_confirmed));
        }
    }

    /// Asks the leader for a read index, and waits until that is applied. None if this server trails.
    async fn catch_up(&self, server: &LocalServer, consistency: Consistency) -> Option<()> {
        let leader = leader_of(server)?;
        let is_current = || server.freshness().staleness == Staleness::Current && !server.trails();
        if !is_current() {
            return None;
        }
        let start = clock::now();
        let index = self.ask_read_index(&leader, consistency).await?;
        let limit = clock::now().since(start).max(CATCH_UP_TIME);
        timeout(limit, server.raft().until_applied(index)).await.ok()?;
        is_current().then_some(())
    }

    async fn ask_read_index(&self, leader: &str, consistency: Consistency) -> Option<u64> {
        let mut asking = Performing { operation: ReadIndex(consistency), reply: None };
        let sending = self.send_to_leader(leader, &mut asking, None);
        timeout(self.servers().widen(ANSWER_TIME_MAX), sending).await.ok()?.ok()?;
        asking.reply
    }

    /// A follower trails if its state is still overdue a heartbeat after the leader has answered it. So a leader that
    /// dies or pauses, which makes all followers overdue, does not get all blocking queries of the cluster.
    async fn watch_for_trailing(&self, server: &LocalServer) {
        // Raft forgets the leader as soon as its connection is reset.
        let mut last_leader = None;
        loop {
            last_leader = leader_of(server).or(last_leader);
            match (server.time_until_overdue(), &last_leader) {
                (None, Some(leader)) => {
                    let has_answered = self.ask_read_index(leader, Consistency::Default).boxed().await.is_some();
                    sleep(server.heartbeat_interval()).await;
                    let trails = has_answered && server.time_until_overdue().is_none();
                    server.set_trailed_leader(trails.then(|| leader.clone()));
                }
                (time_until_overdue, _) => {
                    server.set_trailed_leader(None);
                    sleep(time_until_overdue.unwrap_or_else(|| server.heartbeat_interval())).await;
                }
            }
        }
    }
}

fn leader_of(server: &LocalServer) -> Option<String> {
    let LocalRole::Follower { leader } = server.role() else { return None };
    leader
}
