//! The one gate before this server's own state, for reads, streams and tokens.
//!
//! It gathers the evidence for `freshness`. Its task wakes the blocking queries when the standing changes.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::Store;
use shared_events::Role;
use shared_time::{Moment, backoff, millis};
use tokio::time::sleep;

use super::freshness::{Evidence, Freshness, Leader, Standing};
use super::{LocalServer, knows_leader};
use crate::{Backend, Error};

/// A state ages without any event, so the task looks at it this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pauses of a request that waits at the gate.
const POLL_FIRST: Duration = Duration::from_millis(1);
const POLL_MAX: Duration = Duration::from_millis(100);

pub(super) struct ReadGate {
    started_at: Moment,
    /// None: the server started without a state.
    age_at_start: Option<Duration>,
}

impl ReadGate {
    /// `restored` is the state from this server's disk.
    pub(super) fn new(restored: Option<&Store>) -> Self {
        let started_at = clock::now();
        let age_at_start = restored.map(|state| Duration::from_micros(clock::wall().micros_since(state.time())));
        Self { started_at, age_at_start }
    }
}

impl Backend {
    /// Whether this is a server that passes stale reads on, because it may not answer them from its own state.
    pub fn defers_to_leader(&self) -> bool {
        self.local.as_ref().is_some_and(|server| server.freshness().standing.defers_to_leader())
    }
}

impl Standing {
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

    pub(crate) fn freshness(&self) -> Freshness {
        let evidence = Evidence {
            leader: self.leader(),
            lag: self.raft.lag(),
            started_at: self.gate.started_at,
            age_at_start: self.gate.age_at_start.unwrap_or_default(),
        };
        let freshness = evidence.judge(clock::now());
        if self.is_unusable() { Freshness { standing: Standing::Unusable, ..freshness } } else { freshness }
    }

    /// Whether no read of any consistency may be answered from the state. Every reason for that belongs here.
    pub(super) fn is_unusable(&self) -> bool {
        self.awaits_first_state() || self.raft.is_quarantined()
    }

    /// Whether another server may have a usable state while this one has none. Servers that start from a snapshot file
    /// all wait for the same election.
    pub(crate) fn leaves_stale_reads_to_others(&self) -> bool {
        self.is_unusable() && !self.raft.has_only_seed() && self.servers.count() > 1
    }

    /// Whether tokens are resolved by this server's state. Before it is part of a cluster, there is no other.
    pub(crate) fn resolves_tokens(&self) -> bool {
        let Freshness { standing, knows_leader, .. } = self.freshness();
        !standing.defers_to_leader() || (self.awaits_first_state() && !knows_leader)
    }

    /// Returns once `is_met`, or fails at `until`.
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

    pub(crate) fn start_read_gate(self: Arc<Self>, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("read gate", async move {
            end.run_until_cancelled(self.watch_standing()).await;
        });
    }

    /// A new server passes through the empty state and the whole history. Consul answers stale reads from those.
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

    async fn watch_standing(&self) {
        let mut before = self.freshness().standing;
        let mut has_warned = false;
        loop {
            sleep(CHECK_INTERVAL).await;
            let Freshness { standing, age, .. } = self.freshness();
            if standing == std::mem::replace(&mut before, standing) {
                continue;
            }
            self.watches.wake_all();
            if standing == Standing::Behind {
                has_warned = true;
                metrics::counter!("quorate.raft.fell_behind").increment(1);
                tracing::warn!(
                    target: "agent.server", ?age,
                    "this server's state trails the leader's, which answers in its place: if that lasts, check this \
                     server's disk and network"
                );
            } else if standing == Standing::Current && std::mem::take(&mut has_warned) {
                tracing::info!(target: "agent.server", "this server's state is current again");
            }
        }
    }
}
