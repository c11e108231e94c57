//! Records how far each kind of request has come, and derives time limits from the active faults.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::faults::Fault;

/// The time limit of a response: longer than any response of a quick cluster, except from a server that waits for a
/// leader.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_200);
/// The exchanges between servers that one response may take: a write is forwarded, waits for the batch before it, and
/// is replicated. The fourth is spare.
const EXCHANGES_PER_ANSWER: u32 = 4;
/// The time limit for progress. It covers an election and a client's change of server; a stalled cluster exceeds any
/// limit.
const PROGRESS_WITHIN: Duration = Duration::from_secs(30);
/// The exchanges between servers that progress may take: four elections of three exchanges each, and three requests.
const EXCHANGES_PER_PROGRESS: u32 = 4 * 3 + 3 * EXCHANGES_PER_ANSWER;
/// The delay allowed for each percent of packet loss. TCP repeats a lost packet after at least 200 ms, and a lost SYN
/// after a second.
const DELAY_PER_LOSS_PERCENT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Write,
    Read,
    Transaction,
    Registration,
    /// A registration that has reached a watcher at the client agent.
    HealthStream,
}

impl Request {
    const ALL: [Self; 5] = [Self::Write, Self::Read, Self::Transaction, Self::Registration, Self::HealthStream];
}

/// The start of the latest successful request of each kind, in microseconds since the run began.
#[derive(Default)]
pub(super) struct Progress([AtomicU64; Request::ALL.len()]);

impl Progress {
    pub(super) fn record(&self, request: Request, began: u64) {
        self.0[request as usize].fetch_max(began, Ordering::SeqCst);
    }

    /// Returns the kinds without a successful request that began after `since`.
    pub(super) fn missing(&self, since: u64) -> Vec<Request> {
        let is_missing = |request: &Request| self.0[*request as usize].load(Ordering::SeqCst) <= since;
        Request::ALL.into_iter().filter(is_missing).collect()
    }
}

/// The time that faults add to an exchange between servers: a round trip and a sync.
#[derive(Clone, Copy, Default)]
pub(super) struct Slowness(Duration);

impl Slowness {
    pub(super) fn of(faults: impl Iterator<Item = Fault>) -> Self {
        let added = |fault| match fault {
            Fault::Delay { round_trip_ms: ms, .. } | Fault::SyncSlow { ms, .. } => Duration::from_millis(ms.into()),
            Fault::Loss { percent, .. } => DELAY_PER_LOSS_PERCENT * percent.into(),
            _ => Duration::ZERO,
        };
        Self(faults.map(added).sum())
    }

    pub(super) fn answer_limit(self) -> Duration {
        ANSWER_WITHIN + self.0 * EXCHANGES_PER_ANSWER
    }

    pub(super) fn progress_limit(self) -> Duration {
        PROGRESS_WITHIN + self.0 * EXCHANGES_PER_PROGRESS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_from_before_the_fault_is_no_progress() {
        let progress = Progress::default();
        for request in Request::ALL {
            progress.record(request, if request == Request::Transaction { 9 } else { 11 });
        }
        progress.record(Request::Write, 5);
        assert_eq!(progress.missing(10), [Request::Transaction]);
    }
}
