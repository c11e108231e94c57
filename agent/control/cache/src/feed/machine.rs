//! PURE: every decision of a feed. Its task turns events into [`Input`]s, and performs the [`Effect`]s.
//!
//! ```text
//! Pausing ─┬─► Subscribing ─► Streaming    a server is left to ask for a view
//!    ▲     ├─► Reading                     none is, and the token is a reader
//!    │     └─► Resting ─► Ended            none is, and only blocking queries use the feed
//!    └──────── after each read, and at the end of each subscription
//! ```
//!
//! A reader's feed *at rest* is `Streaming` or `Reading` and has no deadline, so nothing runs for it.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use agent_backend::{Error, PROBE_WAIT, RETRY_PAUSE, RateLimit, TokenBucket};
use rand::RngExt;
use rand::rngs::SmallRng;
use shared_time::{Moment, backoff};

use super::state::State;
use crate::{Answer, Cached};

/// The pause after a blocking query has failed.
pub(crate) const FAILURE_PAUSE: Duration = Duration::from_secs(1);
/// A feed that is unused for this long ends if it has no reader, or if others need its slot.
pub(super) const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// After no server has accepted a view, none is asked again for this long. The pause doubles while servers with a
/// leader refuse, as those without `rpc.enable_streaming` always do.
const VIEW_PAUSE: Duration = Duration::from_secs(10);
pub(super) const VIEW_PAUSE_MAX: Duration = Duration::from_secs(300);
/// A reply of a server that is out of touch with the leader is read again this soon, since its return wakes nothing.
pub(super) const CONTACT_PAUSE: Duration = Duration::from_secs(5);
/// How often a refresh that `cache.entry_fetch_rate` holds back asks again, since a reload may change the rate.
const RATE_LIMIT_PAUSE: Duration = Duration::from_millis(100);
/// The pause between two subscriptions. It is random, since all clients of a server lose that server together.
const RESUBSCRIBE_PAUSE_MS: Range<u64> = 20..200;
/// This long after a server was lost or has joined, a view moves to the first server of the rotation, so that each
/// server gets its share of the views again.
const REBALANCE_DELAY_MS: Range<u64> = 600_000..1_200_000;

/// The surroundings of a feed at one step.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) now: Moment,
    /// The servers that could stream this query, in the order of the rotation.
    pub(super) view_servers: Vec<SocketAddr>,
    pub(super) has_reader: bool,
    /// The last read, or the end of the last blocking query.
    pub(super) used_until: Moment,
    /// Whether a new feed like this one would get a slot.
    pub(super) has_room: bool,
    pub(super) token_ttl: Option<Duration>,
    pub(super) is_remote: bool,
    /// `cache.entry_fetch_rate`. As in Consul, it does not apply to the updates of a view.
    pub(super) refresh_rate: RateLimit,
}

pub(super) enum Input {
    /// The time of [`Machine::deadline`] may have come.
    Deadline,
    /// An update of the view, or the reply of the read.
    Answer(Cached<Answer>),
    ViewEnded(ViewEnd),
    /// `survives`: the last result may still be served.
    ReadFailed {
        error: Error,
        survives: bool,
    },
    /// The token has other permissions, or could not be resolved.
    TokenChanged,
    ServerArrived,
    /// A query has found no slot for its feed.
    Crowded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ViewEnd {
    /// Another server may take the subscription, or this one later.
    Declined,
    /// The server's state is not current.
    Outdated,
    /// The server is unreachable or silent.
    Lost,
    /// No other server may be asked.
    Final,
}

pub(super) enum Effect {
    Publish(State),
    /// Cancels the feed's work, and begins this.
    Begin(Work),
    Demote(SocketAddr),
    LeaveOutdated(SocketAddr),
    /// No server takes the view.
    CloseView,
    CountFailure,
    DropReader,
    End,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Nothing,
    Subscribe(SocketAddr),
    Read,
    /// A blocking query for a change of the current answer. A `wait` of zero is the default.
    Block {
        wait: Duration,
    },
}

pub(super) struct Machine {
    phase: Phase,
    status: Status,
    /// The servers that have not taken the view since its last snapshot.
    tried: Vec<SocketAddr>,
    /// How often in a row servers with a leader have all refused the view.
    refusals: u32,
    next_view_at: Moment,
    rebalance_at: Option<Moment>,
    /// The time at which polled rows are read once more. A change of permissions wakes no blocking query, and the agent
    /// misses one that is undone within the TTL of tokens.
    confirm_at: Option<Moment>,
    /// The time at which a reply without contact to the leader is read again.
    recheck_at: Option<Moment>,
    /// Whether the token has changed since the last answer or failure.
    is_token_due: bool,
    /// The time at which a feed without a reader ends, unless it is used again.
    idle_at: Option<Moment>,
    /// Whether the next read counts against the rate limit. One that follows a time-out does not.
    is_refresh: bool,
    bucket: TokenBucket,
    rng: SmallRng,
    effects: Vec<Effect>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Pausing {
        until: Moment,
    },
    Subscribing(SocketAddr),
    Streaming(SocketAddr),
    Reading,
    /// Blocking queries go to the servers themselves, and start no other view.
    Resting {
        until: Moment,
    },
    Ended,
}

/// The last published [`State`], without its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Starting,
    Current(Summary),
    Moving,
    Down,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Summary {
    index: u64,
    /// The ID of the answer, and whether ACLs have filtered it.
    rows: (u64, bool),
    is_streamed: bool,
    since: Moment,
}

impl Machine {
    /// Returns a machine whose deadline has come.
    pub(super) fn new(now: Moment, rng: SmallRng) -> Self {
        Self {
            phase: Phase::Pausing { until: now },
            status: Status::Starting,
            tried: Vec::new(),
            refusals: 0,
            next_view_at: now,
            rebalance_at: None,
            confirm_at: None,
            recheck_at: None,
            is_token_due: false,
            idle_at: None,
            is_refresh: false,
            bucket: TokenBucket::new(RateLimit::default(), now),
            rng,
            effects: Vec::new(),
        }
    }

    /// The time of the next [`Input::Deadline`].
    pub(super) fn deadline(&self) -> Option<Moment> {
        self.end_of_phase().into_iter().chain(self.idle_at).min()
    }

    /// Returns the effects in their order. Answers and failures must come from the last [`Effect::Begin`].
    pub(super) fn step(&mut self, input: Input, facts: &Facts) -> Vec<Effect> {
        let idle_at = facts.used_until + IDLE_PERIOD;
        let is_idle = facts.now >= idle_at;
        self.idle_at = (!facts.has_reader).then_some(idle_at);
        match input {
            _ if is_idle && !facts.has_reader => self.end(),
            Input::Crowded if is_idle && !facts.has_room => self.end(),
            Input::Crowded => {}
            Input::Deadline => self.on_deadline(facts),
            Input::Answer(cached) => self.on_answer(cached, facts),
            Input::ViewEnded(end) => self.on_view_end(end, facts),
            Input::ReadFailed { error, survives } => self.on_failure(error, survives, facts),
            Input::TokenChanged => self.on_token_change(facts),
            Input::ServerArrived => self.plan_rebalance(facts),
        }
        if cfg!(debug_assertions) {
            self.assert_invariants();
        }
        std::mem::take(&mut self.effects)
    }

    fn assert_invariants(&self) {
        let Self { phase, status, tried, .. } = self;
        let is_streamed = self.current().is_some_and(|it| it.is_streamed);
        let fits_phase = match phase {
            Phase::Pausing { .. } => !is_streamed,
            Phase::Subscribing(_) => !is_streamed && *status != Status::Down,
            Phase::Streaming(_) => is_streamed,
            Phase::Reading => !is_streamed && *status != Status::Moving,
            Phase::Resting { .. } => *status == Status::Down,
            Phase::Ended => return,
        };
        assert!(fits_phase, "a feed that is {phase:?} has published {status:?}");
        match phase {
            Phase::Subscribing(server) => assert!(!tried.contains(server), "a server is asked twice for one view"),
            Phase::Pausing { .. } => {}
            _ => assert!(tried.is_empty(), "a feed that is {phase:?} still looks for a server"),
        }
        let awaits_read = self.is_token_due || self.confirm_at.is_some();
        assert!(!is_streamed || !awaits_read, "a view awaits a read");
    }

    fn current(&self) -> Option<Summary> {
        if let Status::Current(summary) = self.status { Some(summary) } else { None }
    }

    fn end_of_phase(&self) -> Option<Moment> {
        match self.phase {
            Phase::Pausing { until } | Phase::Resting { until } => Some(until),
            Phase::Streaming(_) => self.rebalance_at,
            Phase::Subscribing(_) | Phase::Reading | Phase::Ended => None,
        }
    }

    fn on_deadline(&mut self, facts: &Facts) {
        if self.end_of_phase().is_none_or(|end| facts.now < end) {
            return;
        }
        match self.phase {
            Phase::Streaming(server) => {
                self.rebalance_at = None;
                if facts.view_servers.first() != Some(&server) {
                    self.publish(State::Moving);
                    self.pause(facts, Duration::ZERO);
                }
            }
            Phase::Resting { .. } => self.end(),
            _ => self.proceed(facts),
        }
    }

    fn on_answer(&mut self, cached: Cached<Answer>, facts: &Facts) {
        let before = self.current();
        let is_in_touch = cached.reply.is_in_touch();
        self.publish(State::Current(cached, before.map_or(facts.now, |it| it.since)));
        let after = self.current();
        self.is_token_due = false;
        self.is_refresh = before.map(|it| it.index) != after.map(|it| it.index);
        if let Phase::Subscribing(server) | Phase::Streaming(server) = self.phase {
            self.phase = Phase::Streaming(server);
            self.tried.clear();
            self.refusals = 0;
            self.confirm_at = None;
            return;
        }
        self.confirm_at = if before.map(|it| it.rows) == after.map(|it| it.rows) {
            self.confirm_at.filter(|at| facts.now < *at)
        } else {
            facts.token_ttl.map(|ttl| facts.now + ttl)
        };
        self.recheck_at = (!is_in_touch).then(|| facts.now + CONTACT_PAUSE);
        if !is_in_touch {
            self.refusals = 0;
        }
        self.pause(facts, RETRY_PAUSE);
    }

    fn on_view_end(&mut self, end: ViewEnd, facts: &Facts) {
        let (server, pause_ms) = match self.phase {
            Phase::Streaming(server) => {
                self.publish(State::Moving);
                (server, self.rng.random_range(RESUBSCRIBE_PAUSE_MS))
            }
            Phase::Subscribing(server) => {
                self.tried.push(server);
                (server, 0)
            }
            phase => unreachable!("a feed that is {phase:?} has no view"),
        };
        match end {
            ViewEnd::Final => {
                self.close_view(facts);
                return self.proceed(facts);
            }
            ViewEnd::Declined => {}
            ViewEnd::Outdated => self.effects.push(Effect::LeaveOutdated(server)),
            ViewEnd::Lost => self.effects.push(Effect::Demote(server)),
        }
        if end != ViewEnd::Declined {
            self.plan_rebalance(facts);
        }
        self.pause(facts, Duration::from_millis(pause_ms));
    }

    fn on_failure(&mut self, error: Error, survives: bool, facts: &Facts) {
        let before = self.status;
        // If a Consul server refuses a blocking query by its rate limit, the readers revalidate the answer instead.
        let is_limit_on_waiting = error.is_too_many_requests() && !matches!(error, Error::RateExceeded);
        let may_not_block = is_limit_on_waiting && self.current().is_some();
        self.publish(State::Down(Some(error)));
        if !survives {
            self.effects.push(Effect::DropReader);
            return self.end();
        }
        // The reader that has started the feed gets the error.
        if before == Status::Starting {
            return self.end();
        }
        self.effects.push(Effect::CountFailure);
        if may_not_block {
            return self.end();
        }
        self.is_refresh = true;
        self.is_token_due = false;
        self.confirm_at = None;
        self.refusals = 0;
        self.pause(facts, FAILURE_PAUSE);
    }

    /// Has polled rows read again. A view needs nothing, since its server follows the token.
    fn on_token_change(&mut self, facts: &Facts) {
        if matches!(self.phase, Phase::Streaming(_)) {
            return;
        }
        self.is_token_due = true;
        if self.phase == Phase::Reading && self.current().is_some() {
            self.proceed(facts);
        }
    }

    fn plan_rebalance(&mut self, facts: &Facts) {
        self.rebalance_at = Some(facts.now + Duration::from_millis(self.rng.random_range(REBALANCE_DELAY_MS)));
    }

    /// Chooses the next work: a view if a server is left to ask, or else a read.
    fn proceed(&mut self, facts: &Facts) {
        let may_stream = self.status != Status::Down && facts.now >= self.next_view_at;
        if may_stream && let Some(&server) = facts.view_servers.iter().find(|it| !self.tried.contains(it)) {
            return self.begin(Phase::Subscribing(server), Work::Subscribe(server));
        }
        if !self.tried.is_empty() || self.status == Status::Moving {
            self.close_view(facts);
        }
        if !facts.has_reader {
            self.publish(State::Down(None));
            return self.begin(Phase::Resting { until: facts.now + VIEW_PAUSE }, Work::Nothing);
        }
        if !self.admit_read(facts) {
            return self.pause(facts, RATE_LIMIT_PAUSE);
        }
        // A failed blocking query is followed by a read that does not block, since the next server may have another
        // history in which the same index stands for another reply.
        let work = if self.current().is_some() { Work::Block { wait: self.wait(facts) } } else { Work::Read };
        self.begin(Phase::Reading, work);
    }

    /// Counts the next read against the rate limit. Returns false if it has to wait.
    fn admit_read(&mut self, facts: &Facts) -> bool {
        if self.bucket.limit() != facts.refresh_rate {
            self.bucket = TokenBucket::new(facts.refresh_rate, facts.now);
        }
        // Only a reply shows that a remote datacenter still accepts the token, so the rate limit yields to that.
        let is_due = self.is_token_due || self.confirm_at.is_some_and(|at| facts.now >= at);
        let is_limited = self.is_refresh && !(facts.is_remote && is_due);
        if is_limited && !self.bucket.take(facts.now) {
            return false;
        }
        self.is_refresh = false;
        true
    }

    /// The wait of a blocking query, which ends for a confirmation, a recheck or the next try of a view.
    fn wait(&self, facts: &Facts) -> Duration {
        if self.is_token_due {
            return PROBE_WAIT;
        }
        let next_view_at = (!facts.view_servers.is_empty()).then_some(self.next_view_at);
        let until = [self.confirm_at, self.recheck_at, next_view_at].into_iter().flatten().min();
        until.map_or(Duration::ZERO, |until| until.since(facts.now).max(PROBE_WAIT))
    }

    fn close_view(&mut self, facts: &Facts) {
        self.tried.clear();
        self.next_view_at = facts.now + backoff(VIEW_PAUSE, VIEW_PAUSE_MAX, self.refusals);
        self.refusals = self.refusals.saturating_add(1);
        self.effects.push(Effect::CloseView);
        if self.status == Status::Moving {
            self.publish(State::Down(None));
        }
    }

    fn publish(&mut self, state: State) {
        self.status = match &state {
            State::Starting => Status::Starting,
            State::Current(Cached { reply, is_streamed, .. }, since) => Status::Current(Summary {
                index: reply.index,
                rows: (reply.answer.id, reply.is_filtered),
                is_streamed: *is_streamed,
                since: *since,
            }),
            State::Moving => Status::Moving,
            State::Down(_) => Status::Down,
        };
        self.effects.push(Effect::Publish(state));
    }

    fn pause(&mut self, facts: &Facts, time: Duration) {
        self.begin(Phase::Pausing { until: facts.now + time }, Work::Nothing);
    }

    fn begin(&mut self, phase: Phase, work: Work) {
        self.phase = phase;
        self.effects.push(Effect::Begin(work));
    }

    fn end(&mut self) {
        self.phase = Phase::Ended;
        self.effects.push(Effect::End);
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    #[should_panic(expected = "has published Moving")]
    fn a_stream_without_a_current_answer_breaks_an_invariant() {
        let phase = Phase::Streaming(SocketAddr::from(([127, 0, 0, 1], 1)));
        let new = Machine::new(Moment::default(), SmallRng::seed_from_u64(0));
        Machine { phase, status: Status::Moving, ..new }.assert_invariants();
    }
}
