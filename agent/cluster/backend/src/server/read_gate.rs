//! The one gate before this server's own state, for reads, streams and tokens.
//!
//! The gate gathers the evidence that `freshness` judges. Its task wakes the blocking queries when the staleness
//! changes, and the feeds of subscriptions when the server loses touch with the leader.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::Store;
use shared_events::Role;
use shared_time::{Moment, backoff, millis};
use tokio::sync::watch;
use tokio::time::sleep;

use super::LocalServer;
use super::freshness::{Evidence, Freshness, Leader, Staleness};
use super::role::knows_leader;
use crate::requests::{Error, is_in_touch};

/// How often the gate's task checks the staleness. It has to poll, because a state ages without any event.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The first pause of a request that polls until this server's state may be read. The pauses grow up to `POLL_MAX`.
const POLL_FIRST: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(100);

pub(super) struct ReadGate {
    started_at: Moment,
    /// The age of the state that the server has started with. None if it has started without one.
    age_at_start: Option<Duration>,
    /// Whether the state was current and in touch with the leader at the last check.
    is_in_touch: watch::Sender<bool>,
}

impl ReadGate {
    /// Creates the gate at the server's start. `restored` is the state from this server's disk.
    pub(super) fn new(restored: Option<&Store>) -> Self {
        let started_at = clock::now();
        let age_at_start = restored.map(|state| Duration::from_micros(clock::wall().micros_since(state.time())));
        Self { started_at, age_at_start, is_in_touch: watch::Sender::new(false) }
    }
}

impl Staleness {
    pub(crate) fn defers_to_leader(self) -> bool {
        matches!(self, Self::Behind | Self::Unusable)
    }
}

impl LocalServer {
    /// Whether a leader is known, and the age of the state in milliseconds: Consul's `KnownLeader` and `LastContact`.
    pub fn contact(&self) -> (bool, u64) {
        let Freshness { knows_leader, age, .. } = self.freshness();
        (knows_leader, millis(age))
    }

    /// Returns once this server knows no leader or its state is a second old, at most half a second late.
    pub async fn until_out_of_touch(&self) {
        let _ = self.gate.is_in_touch.subscribe().wait_for(|is_in_touch| !is_in_touch).await;
    }

    pub(crate) fn freshness(&self) -> Freshness {
        let evidence = Evidence {
            leader: self.leader(),
            lag: self.raft.lag(),
            started_at: self.gate.started_at,
            age_at_start: self.gate.age_at_start.unwrap_or_default(),
        };
        let freshness = evidence.judge(clock::now());
        if self.is_unusable() { Freshness { staleness: Staleness::Unusable, ..freshness } } else { freshness }
    }

    /// Whether no read of any consistency may be answered from the state. Every reason for that belongs here.
    pub(super) fn is_unusable(&self) -> bool {
        self.awaits_first_state() || self.raft.is_quarantined()
    }

    /// Whether this server has no usable state while another server may have one. False for servers that start from a
    /// snapshot file, since all of them wait for the same election.
    pub(crate) fn leaves_stale_reads_to_others(&self) -> bool {
        self.is_unusable() && !self.raft.has_only_seed()
    }

    /// Whether this server resolves tokens by its own state. It also does so before it is part of a cluster, since
    /// there is no leader to ask.
    pub(crate) fn resolves_tokens(&self) -> bool {
        let Freshness { staleness, knows_leader, .. } = self.freshness();
        !staleness.defers_to_leader() || (self.awaits_first_state() && !knows_leader)
    }

    /// Polls until `is_met` returns true. Fails with `NoLeader` at the deadline `until`.
    pub(crate) async fn hold(&self, until: Moment, is_met: &(dyn Fn(&Self) -> bool + Sync)) -> Result<(), Error> {
        let mut polls = 0;
        while !is_met(self) {
            if clock::now() >= until {
                return Err(Error::NoLeader);
            }
            sleep(backoff(POLL_FIRST, POLL_MAX, polls)).await;
            polls += 1;
        }
        Ok(())
    }

    pub(super) fn start_read_gate(self: Arc<Self>, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("read gate", async move {
            end.run_until_cancelled(self.watch_staleness()).await;
        });
    }

    /// Whether this server is new and has not caught up yet. Its state then passes through the empty state and the
    /// whole history, and must not be read. Consul, in contrast, answers stale reads from such states.
    fn awaits_first_state(&self) -> bool {
        let is_new = self.gate.age_at_start.is_none() && self.raft.lag().current_at.is_none();
        self.raft.has_only_seed() || (is_new && self.leader() != Leader::ThisServer)
    }

    fn leader(&self) -> Leader {
        let state = self.state.borrow();
        if state.role == Role::Leader && knows_leader(&state) {
            Leader::ThisServer
        } else if knows_leader(&state) {
            Leader::Other
        } else {
            Leader::LostAt(self.raft.last_contact().unwrap_or(self.gate.started_at))
        }
    }

    async fn watch_staleness(&self) {
        let mut before = self.freshness().staleness;
        let mut has_warned = false;
        loop {
            sleep(CHECK_INTERVAL).await;
            let Freshness { staleness, knows_leader, age } = self.freshness();
            let is_in_touch = staleness == Staleness::Current && is_in_touch(knows_leader, millis(age));
            self.gate.is_in_touch.send_if_modified(|last| std::mem::replace(last, is_in_touch) != is_in_touch);
            if staleness == std::mem::replace(&mut before, staleness) {
                continue;
            }
            self.watches.wake_all();
            if staleness == Staleness::Behind {
                has_warned = true;
                metrics::counter!("quorate.raft.fell_behind").increment(1);
                tracing::warn!(
                    target: "agent.server", ?age,
                    "this server's state lags the leader's, which answers in its place: if that lasts, check this \
                     server's disk and network"
                );
            } else if staleness == Staleness::Current && std::mem::take(&mut has_warned) {
                tracing::info!(target: "agent.server", "this server's state is current again");
            }
        }
    }
}
