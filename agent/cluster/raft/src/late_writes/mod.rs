//! Keeps a write that has waited from replacing one that arrived later.
//!
//! The entry of a caller's write says how long it had waited, so every server learns when each object's last write
//! [arrived](agent_runtime::arrival). That is no part of the replicated state: the leader alone acts on it, before it
//! proposes a write. `node` asks, and the state machine records.

mod log_clock;
mod order;
mod recent;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_runtime::arrival::Arrival;
use agent_runtime::clock;
use agent_store::command::{EncodedCommand, Outcome};
use parking_lot::Mutex;
use shared_time::WallTime;

use self::log_clock::Now;
pub(crate) use self::order::Applied;
use self::order::{CONCURRENT_WITHIN, Order, Verdict};
use crate::WriteError;
use crate::storage::state_machine::PublishedStore;
use crate::types::{LogId, Proposal, consul_index_of};

/// The pause of a late write whose verdict depends on entries in flight.
const POLL: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct LateWrites {
    order: Mutex<Order>,
    /// Held from the verdict on a late write until it is queued, so that the log has them in the order of the verdicts.
    turn: tokio::sync::Mutex<()>,
    proposals_total: AtomicU64,
}

pub(crate) enum Admission<'a> {
    /// The write may be proposed. A late one has a turn, which it must keep until it is in the queue of proposals.
    Admitted(Option<InFlight<'a>>, Option<tokio::sync::MutexGuard<'a, ()>>),
    /// The write has this index and outcome without being proposed.
    Answered(u64, Outcome),
}

/// A caller's write from its admission to its outcome.
pub(crate) struct InFlight<'a> {
    published: &'a PublishedStore,
    number: u64,
    has_outcome: bool,
}

impl LateWrites {
    /// Decides about a write. `leading_term` returns this server's term while it leads, and so limits the wait.
    pub(crate) async fn admit<'a>(
        published: &'a PublishedStore,
        command: &EncodedCommand,
        arrival: Option<Arrival>,
        leading_term: impl Fn() -> Option<u64>,
    ) -> Result<Admission<'a>, WriteError> {
        let late_writes = &published.late_writes;
        let Some(arrival) = arrival else { return Ok(Admission::Admitted(None, None)) };
        let begin = |order: &mut Order| {
            let number = late_writes.proposals_total.fetch_add(1, Ordering::Relaxed);
            order.in_flight.insert(number, (arrival, command.clone()));
            Some(InFlight { published, number, has_outcome: false })
        };
        if Arrival::now().since(arrival) <= CONCURRENT_WITHIN {
            return Ok(Admission::Admitted(begin(&mut late_writes.order.lock()), None));
        }
        loop {
            {
                let turn = late_writes.turn.lock().await;
                let term = leading_term().ok_or(WriteError::NotLeader)?;
                let mut order = late_writes.order.lock();
                let overtaken_total = || metrics::counter!("quorate.raft.overtaken_writes");
                match order.judge(command, arrival, term, &published.store()) {
                    Verdict::Propose => return Ok(Admission::Admitted(begin(&mut order), Some(turn))),
                    Verdict::Wait => {}
                    Verdict::Answer(outcome) => {
                        overtaken_total().increment(1);
                        return Ok(Admission::Answered(consul_index_of(order.last_applied.as_ref()), outcome));
                    }
                    Verdict::Refuse => {
                        overtaken_total().increment(1);
                        return Err(WriteError::Overtaken);
                    }
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Makes the proposal of a command in a term that this server leads.
    pub(crate) fn propose(
        &self,
        term: u64,
        at: WallTime,
        command: EncodedCommand,
        arrival: Option<Arrival>,
    ) -> Proposal {
        let now = Arrival::now();
        self.order.lock().clock.note_proposal(term, at, now);
        let waited_ms = arrival.map(|arrival| now.since(arrival).as_millis().try_into().unwrap_or(u32::MAX));
        Proposal { at, waited_ms, command }
    }

    /// Records a batch of entries, once its state is published.
    pub(crate) fn record(&self, entries: impl Iterator<Item = Applied>, last: Option<LogId>) {
        let now = now();
        let mut order = self.order.lock();
        entries.for_each(|entry| order.record(entry, now));
        order.last_applied = last;
    }

    /// Records that a snapshot has taken the place of the entries up to this time.
    pub(crate) fn record_snapshot(&self, at: WallTime, last: Option<LogId>) {
        let mut order = self.order.lock();
        order.recent.forget_until(now().by_wall_clock(at));
        order.last_applied = last;
    }
}

fn now() -> Now {
    Now { monotonic: Arrival::now(), wall: clock::wall() }
}

impl InFlight<'_> {
    /// Ends a write that Raft has applied, or will not apply in this term.
    pub(crate) fn finish(mut self) {
        self.has_outcome = true;
    }
}

impl Drop for InFlight<'_> {
    /// A write whose sender has stopped waiting may apply all the same, and counts as written.
    fn drop(&mut self) {
        let mut order = self.published.late_writes.order.lock();
        if let Some((arrival, command)) = order.in_flight.remove(&self.number)
            && !self.has_outcome
        {
            for extent in self.published.store().claims(&command) {
                order.recent.insert(extent, arrival, false);
            }
        }
    }
}
