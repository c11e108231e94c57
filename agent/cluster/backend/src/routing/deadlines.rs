//! PURE: the deadlines of one request, and the probes of a blocking query. `execute` reports the end of each attempt.
//!
//! A *probe* is an attempt with a short wait. It follows the loss of a server: the next one may have an older state,
//! whose index would never pass that of the query. If the probe finds the index that the caller has seen, the query
//! waits on.

use std::time::Duration;

use shared_time::Moment;

use crate::requests::Options;

/// The wait of a blocking query that is to return at once. 0 would mean the default.
pub const PROBE_WAIT: Duration = Duration::from_millis(1);

/// The deadlines of one request. Each method takes the `wait` of the next attempt, which only a blocking query has, and
/// may change it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadlines {
    /// The deadline for finding a leader. No retry begins after it, and no attempt waits longer for a leader.
    pub(super) hold_until: Moment,
    /// The end of the caller's wait. For a request that does not block, its start.
    pub(super) wait_until: Moment,
    is_probe: bool,
    /// Whether the request is for another datacenter. The reply to a probe, an attempt with a shortened wait, is then
    /// returned to the caller instead of resuming the wait.
    is_remote: bool,
}

impl Deadlines {
    /// Starts the deadlines of a request. `probe_wait` returns a short wait for the first attempt if the index of a
    /// blocking query may be from a state that no longer exists.
    pub(super) fn new(
        now: Moment,
        options: &Options,
        wait: Option<&mut Duration>,
        probe_wait: impl FnOnce() -> Option<Duration>,
        is_remote: bool,
    ) -> Self {
        let hold_until = now + options.rpc_hold_timeout;
        let Some(wait) = wait else { return Self { hold_until, wait_until: now, is_probe: false, is_remote } };
        let whole_wait = options.wait(*wait);
        let probe_wait = probe_wait().filter(|limit| !is_remote && *limit < whole_wait);
        *wait = probe_wait.unwrap_or(*wait);
        Self { hold_until, wait_until: now + whole_wait, is_probe: probe_wait.is_some(), is_remote }
    }

    /// Called after a reply whose index is the one that the caller has already seen. Returns true if that reply only
    /// ended a probe, an attempt with a shortened wait, so that the query has to go on waiting.
    pub(super) fn resume(&mut self, now: impl FnOnce() -> Moment, wait: Option<&mut Duration>) -> bool {
        let was_probe = std::mem::take(&mut self.is_probe);
        if !was_probe {
            return false;
        }
        let Some(wait) = wait else { return false };
        *wait = self.wait_until.since(now()).max(PROBE_WAIT);
        *wait > PROBE_WAIT
    }

    /// Called after a failed attempt. The server that held a blocking query is gone, so the time for finding a leader
    /// starts again, at the latest at the end of the caller's wait, as in Consul.
    pub(super) fn fail(&mut self, now: Moment, options: &Options, wait: Option<&mut Duration>) {
        let Some(wait) = wait else { return };
        *wait = PROBE_WAIT;
        self.is_probe = !self.is_remote;
        self.hold_until = self.hold_until.max(self.wait_until.min(now) + options.rpc_hold_timeout);
    }

    /// The start of a request that does not block.
    pub(super) fn start(&self) -> Moment {
        self.wait_until
    }

    /// Called when this server's staleness has changed while it held a blocking query. The query is then routed again
    /// with a new deadline, however long it has waited.
    pub(super) fn interrupt(&mut self, now: Moment, options: &Options, wait: Option<&mut Duration>) {
        self.hold_until = now + options.rpc_hold_timeout;
        self.fail(now, options, wait);
    }
}

#[cfg(test)]
mod tests {
    use shared_time::millis;

    use super::*;

    /// The end of an attempt, in milliseconds since the start.
    #[derive(Clone, Copy, Debug)]
    enum End {
        Unchanged(u64),
        Failed(u64),
        Interrupted(u64),
    }
    use End::{Failed, Interrupted, Unchanged};

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Asked {
        Here,
        AfterLoss,
        Remotely,
    }
    use Asked::{AfterLoss, Here, Remotely};

    fn at(ms: u64) -> Moment {
        Moment::from_micros(ms * 1_000)
    }

    /// The wait and the hold deadline of the attempt after `ends`. None: the caller gets the reply.
    fn next_attempt(asked: Asked, wait_ms: Option<u64>, ends: &[End]) -> Option<(Option<u64>, u64)> {
        let options = Options::default();
        let mut wait = wait_ms.map(Duration::from_millis);
        let probe_wait = || (asked != Here).then_some(Duration::from_secs(1));
        let mut deadlines = Deadlines::new(at(0), &options, wait.as_mut(), probe_wait, asked == Remotely);
        for end in ends {
            match *end {
                Unchanged(ms) => deadlines.resume(|| at(ms), wait.as_mut()).then_some(())?,
                Failed(ms) => deadlines.fail(at(ms), &options, wait.as_mut()),
                Interrupted(ms) => deadlines.interrupt(at(ms), &options, wait.as_mut()),
            }
        }
        Some((wait.map(millis), millis(deadlines.hold_until.since(at(0)))))
    }

    #[test]
    fn a_plain_request_has_one_hold_timeout_and_no_probe() {
        assert_eq!(next_attempt(AfterLoss, None, &[]), Some((None, 7_000)));
        assert_eq!(next_attempt(Here, None, &[Failed(5_000), Failed(9_000)]), Some((None, 7_000)));
        assert_eq!(next_attempt(Here, None, &[Failed(5_000), Unchanged(5_100)]), None);
    }

    #[test]
    fn a_blocking_query_probes_after_a_loss_and_then_waits_for_the_rest_of_its_time() {
        let check = |asked, wait_ms, ends: &[End], expected: Option<(u64, u64)>| {
            let expected = expected.map(|(wait, hold)| (Some(wait), hold));
            assert_eq!(next_attempt(asked, Some(wait_ms), ends), expected, "{asked:?}, {wait_ms} ms, {ends:?}");
        };
        check(Here, 60_000, &[], Some((60_000, 7_000)));
        check(Here, 60_000, &[Unchanged(30_000)], None);
        check(AfterLoss, 60_000, &[], Some((1_000, 7_000)));
        check(AfterLoss, 500, &[], Some((500, 7_000)));
        check(AfterLoss, 60_000, &[Unchanged(1_000)], Some((59_000, 7_000)));
        check(AfterLoss, 60_000, &[Unchanged(1_000), Unchanged(2_000)], None);
        check(AfterLoss, 0, &[Unchanged(1_000)], Some((299_000, 7_000)));
        check(Here, 60_000, &[Failed(20_000)], Some((1, 27_000)));
        check(Here, 60_000, &[Failed(20_000), Unchanged(21_000)], Some((39_000, 27_000)));
        check(Here, 60_000, &[Failed(58_000)], Some((1, 65_000)));
        check(Here, 60_000, &[Failed(61_000), Failed(66_000)], Some((1, 67_000)));
        check(Here, 60_000, &[Failed(58_000), Unchanged(60_000)], None);
        check(Here, 2_000, &[Failed(1_000)], Some((1, 8_000)));
        check(Here, 60_000, &[Interrupted(58_000)], Some((1, 65_000)));
        check(Here, 60_000, &[Interrupted(20_000), Unchanged(20_100)], Some((39_900, 27_000)));
        check(Remotely, 60_000, &[], Some((60_000, 7_000)));
        check(Remotely, 60_000, &[Failed(20_000)], Some((1, 27_000)));
        check(Remotely, 60_000, &[Failed(20_000), Unchanged(20_100)], None);
    }
}
