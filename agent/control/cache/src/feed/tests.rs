//! Plays seeded histories of servers, tokens and readers to the machine, and judges its effects from outside.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use agent_backend::rows::RowKey;
use agent_backend::{Error, PROBE_WAIT, RateLimit, Reply};
use proptest::prelude::*;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use shared_time::Moment;

use super::machine::{CONTACT_PAUSE, Effect, Facts, IDLE_PERIOD, Input, Machine, VIEW_PAUSE_MAX, ViewEnd, Work};
use super::state::{Standing, State};
use crate::{Answer, Cached, Row};

const KEY: RowKey = RowKey(0, 0);
const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const FAULTY_STEPS: usize = 120;
/// A feed comes to rest within this many steps after the last fault. Most are those of a rate limit.
const SETTLING_STEPS_MAX: usize = 200;

/// A feed, and all that its task and its readers have seen of it.
struct World {
    machine: Machine,
    facts: Facts,
    rng: SmallRng,
    /// The index and the one row that the servers have for the token.
    truth: (u64, u8),
    has_leader: bool,
    work: Work,
    state: State,
    /// The servers that were asked since the last snapshot or read.
    asked: BTreeSet<SocketAddr>,
    /// The time at which the current rows were first read, until a reply after the TTL of tokens confirms them.
    unconfirmed_since: Option<Moment>,
    /// Whether the token has changed since the last read began.
    is_token_news: bool,
    has_ended: bool,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let now = Moment::from_micros(1);
        let is_remote = rng.random_bool(0.2);
        let servers = if is_remote { 0 } else { rng.random_range(0..4) };
        let facts = Facts {
            now,
            view_servers: (0..servers).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect(),
            has_reader: rng.random_bool(0.85),
            used_until: now,
            has_room: true,
            token_ttl: rng.random_bool(0.7).then(|| Duration::from_secs(rng.random_range(1..60))),
            is_remote,
            refresh_rate: RateLimit { per_second: rng.random_bool(0.2).then_some(0.5), burst: 1 },
        };
        Self {
            machine: Machine::new(now, SmallRng::seed_from_u64(seed)),
            facts,
            rng,
            truth: (1, 0),
            has_leader: true,
            work: Work::Nothing,
            state: State::Starting,
            asked: BTreeSet::new(),
            unconfirmed_since: None,
            is_token_news: false,
            has_ended: false,
        }
    }

    fn answer(&self) -> Input {
        let (index, row) = self.truth;
        let reply = Reply { index, ..Reply::without_index(Answer::new(KEY, vec![Row::new(KEY, &[row])], true)) };
        let reply = Reply { known_leader: self.has_leader, ..reply };
        Input::Answer(Cached { reply, age: None, is_streamed: matches!(self.work, Work::Subscribe(_)) })
    }

    fn failure(&mut self) -> Input {
        let kind = self.rng.random_range(0..20);
        if matches!(self.work, Work::Subscribe(_)) {
            return Input::ViewEnded([ViewEnd::Declined, ViewEnd::Outdated, ViewEnd::Lost, ViewEnd::Final][kind % 4]);
        }
        let error = match kind {
            0 => Error::UNKNOWN_TOKEN,
            1 => Error::TooManyWaiting(1),
            2..6 => Error::RateExceeded,
            _ => Error::NoServers,
        };
        Input::ReadFailed { error, survives: kind > 0 }
    }

    /// Draws the next event, and lets time pass up to it.
    fn any_input(&mut self) -> Input {
        let scale_ms = [1, 1_000, 40_000, 700_000][self.rng.random_range(0..4)];
        let at = self.facts.now + Duration::from_millis(self.rng.random_range(0..scale_ms));
        let deadline = self.machine.deadline().filter(|deadline| *deadline <= at);
        self.facts.now = self.facts.now.max(deadline.unwrap_or(at));
        if self.rng.random_bool(0.9) {
            self.facts.used_until = self.facts.now;
        }
        self.has_leader = self.rng.random_bool(0.9);
        self.facts.has_room = self.rng.random_bool(0.8);
        self.facts.has_reader |= self.rng.random_bool(0.02);
        if self.rng.random_bool(0.1) {
            self.facts.view_servers.reverse();
        }
        match self.rng.random_range(0..12) {
            _ if deadline.is_some() => Input::Deadline,
            0 => Input::TokenChanged,
            1 => Input::ServerArrived,
            2 => Input::Crowded,
            _ if self.work == Work::Nothing => Input::Deadline,
            3..6 => self.failure(),
            kind => {
                // Other permissions change the rows, but not the index.
                self.truth.0 += u64::from(kind < 8);
                self.truth.1 ^= u8::from(kind % 2 == 0 && kind < 10);
                self.answer()
            }
        }
    }

    /// The next event while nothing fails or changes. None: nothing happens any more, or only after the default wait.
    fn quiet_input(&mut self, takes_views: bool) -> Option<Input> {
        match self.work {
            Work::Subscribe(_) if self.state.streamed().is_none() && !takes_views => {
                Some(Input::ViewEnded(ViewEnd::Declined))
            }
            Work::Subscribe(_) if self.state.streamed().is_none() => Some(self.answer()),
            Work::Read => Some(self.answer()),
            Work::Block { wait } if !wait.is_zero() && wait < VIEW_PAUSE_MAX => {
                self.facts.now = self.facts.now + wait;
                Some(self.answer())
            }
            _ => {
                self.facts.now = self.facts.now.max(self.machine.deadline()?);
                Some(Input::Deadline)
            }
        }
    }

    fn step(&mut self, input: Input) {
        let is_refusal = matches!(input, Input::ReadFailed { survives: false, .. });
        let is_final = matches!(input, Input::ViewEnded(ViewEnd::Final));
        let was_streamed = self.state.streamed().is_some();
        let loses_answer =
            matches!(input, Input::ReadFailed { .. }) || (was_streamed && matches!(input, Input::ViewEnded(_)));
        let may_end = matches!(input, Input::ReadFailed { .. })
            || !self.facts.has_reader
            || (matches!(input, Input::Crowded) && self.is_idle() && !self.facts.has_room)
            || (self.work == Work::Nothing && matches!(self.state, State::Down(None)));
        self.is_token_news |= matches!(input, Input::TokenChanged) && !was_streamed;
        let effects = self.machine.step(input, &self.facts);
        let drops_reader = effects.iter().any(|effect| matches!(effect, Effect::DropReader));
        effects.into_iter().for_each(|effect| self.perform(effect));
        assert_eq!(drops_reader, is_refusal, "a refusal, and nothing else, drops the reader");
        if self.has_ended {
            return assert!(may_end, "a feed in use has ended");
        }
        assert!(!is_refusal, "a refused token is still followed");
        assert!(self.facts.has_reader || !self.is_idle(), "an unused feed goes on");
        assert!(!is_final || !matches!(self.work, Work::Subscribe(_)), "a refused token is tried at another server");
        let is_current = matches!(Standing::of(Some(&self.state), None), Standing::Current(_));
        assert!(!loses_answer || !is_current, "an answer stays current after a failure");
        assert!(self.state.streamed().is_none() || matches!(self.work, Work::Subscribe(_)), "a view has no stream");
        assert!(self.work != Work::Nothing || self.machine.deadline().is_some(), "the feed is stuck");
        let ignores_token = self.is_token_news && matches!(self.work, Work::Block { .. });
        assert!(!ignores_token, "a blocking query from before the change of its token goes on");
    }

    fn is_idle(&self) -> bool {
        self.facts.now.since(self.facts.used_until) >= IDLE_PERIOD
    }

    fn perform(&mut self, effect: Effect) {
        assert!(!self.has_ended, "an effect follows the end");
        match effect {
            Effect::Publish(state) => self.publish(state),
            Effect::Begin(work) => self.begin(work),
            Effect::CloseView => self.asked.clear(),
            Effect::End => self.has_ended = true,
            Effect::Demote(_) | Effect::LeaveOutdated(_) | Effect::CountFailure | Effect::DropReader => {}
        }
    }

    fn publish(&mut self, next: State) {
        let now = self.facts.now;
        if let State::Current(cached, since) = &next {
            let unbroken_since = if let State::Current(_, since) = self.state { since } else { now };
            assert_eq!(*since, unbroken_since, "an answer hides a gap");
            let is_new = self.state.current().is_none_or(|before| before.reply.answer.id != cached.reply.answer.id);
            let is_recent = |at: &Moment| self.facts.token_ttl.is_some_and(|ttl| now.since(*at) < ttl);
            let first_read = if is_new { Some(now) } else { self.unconfirmed_since };
            self.unconfirmed_since = first_read.filter(is_recent);
            self.asked.clear();
            self.is_token_news = false;
        }
        self.state = next;
    }

    fn begin(&mut self, work: Work) {
        self.work = work;
        match work {
            Work::Nothing => {}
            Work::Subscribe(server) => assert!(self.asked.insert(server), "a server is asked again without a pause"),
            Work::Read => assert!(self.facts.has_reader, "a feed polls without a reader"),
            Work::Block { wait } => {
                assert!(self.state.current().is_some(), "a query blocks on an index from before a gap");
                let wait = if wait.is_zero() { DEFAULT_WAIT } else { wait };
                let is_in_touch = self.state.current().is_some_and(|it| it.reply.is_in_touch());
                assert!(is_in_touch || wait <= CONTACT_PAUSE, "a reply would go on reporting a lost leader");
                assert!(!self.is_token_news || wait == PROBE_WAIT, "the rows of a changed token are not read again");
                self.is_token_news = false;
                if let Some((since, ttl)) = self.unconfirmed_since.zip(self.facts.token_ttl) {
                    let time_left = (since + ttl).since(self.facts.now).max(PROBE_WAIT);
                    assert!(wait <= time_left, "the rows of a brief change of permissions would stay");
                }
            }
        }
    }
}

/// Plays faults, and then none. Returns whether the feed has outlived the faults.
fn play(seed: u64) -> bool {
    let mut world = World::new(seed);
    for _ in 0..world.rng.random_range(0..FAULTY_STEPS) {
        let input = world.any_input();
        world.step(input);
        if world.has_ended {
            return false;
        }
    }
    world.has_leader = true;
    let takes_views = world.rng.random_bool(0.7);
    for _ in 0..SETTLING_STEPS_MAX {
        let Some(input) = world.quiet_input(takes_views) else {
            assert!(world.facts.has_reader, "a feed without a reader stays for ever");
            assert!(world.state.current().is_some(), "a feed rests without an answer");
            return true;
        };
        world.step(input);
        if world.has_ended {
            return true;
        }
    }
    panic!("the feed never comes to rest");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn a_feed_keeps_its_promises_under_faults_and_then_comes_to_rest(seed: u64) {
        play(seed);
    }
}

#[test]
fn many_drawn_feeds_outlive_their_faults() {
    let survivors = (0..200).filter(|seed| play(*seed)).count();
    assert!((50..200).contains(&survivors), "{survivors}");
}
