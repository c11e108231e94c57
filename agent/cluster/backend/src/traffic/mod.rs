//! Finds the heaviest writers and readers of this agent, and in `misses` the requests that get nothing.
//!
//! A request is counted where it arrives: at HTTP, DNS, or the RPC of clients. `sampler` picks a few requests, `sketch`
//! keeps them in bounded memory, and `report` folds them into rows when somebody asks.

mod grouping;
mod misses;
mod report;
pub(crate) mod rpc;
mod sampler;
mod sketch;
mod subject;
#[cfg(test)]
mod tests;
pub(crate) mod top;

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr};

use agent_runtime::clock;
use agent_store::command::Command;
use parking_lot::Mutex;
use rand::rngs::SmallRng;

use self::misses::Misses;
use self::sampler::Sampler;
use self::sketch::{Amount, Entry, Label, Sketch};
use crate::requests::wire::sent_change::of_command;
use crate::routing::router::Router;

pub use self::misses::{Attempt, Ending, Target};
pub use self::report::{ROWS_MAX, Selection, merge};
pub use self::subject::{Subject, SubjectKind};

/// A request weighs as much as this many bytes of a body.
const REQUEST_WEIGHT: f64 = 4096.0;
/// Secrets are cut to this length for counting. A cut secret matches no token.
const SECRET_BYTES_MAX: usize = 128;

thread_local! {
    static RNG: RefCell<SmallRng> = RefCell::new(rand::make_rng::<SmallRng>());
}

tokio::task_local! {
    static LAST_CHANGE: Cell<Option<Change>>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Read,
    Write,
}

/// Counts the requests of one backend under its token, and reports on those of the whole agent.
#[derive(Clone, Copy)]
pub struct Traffic<'a> {
    pub(crate) counts: &'a Counts,
    pub(crate) router: &'a Router,
}

/// The sampled requests of this agent. Reads and writes are counted apart, so that a flood of one kind does not blur
/// the figures of the other.
#[derive(Default)]
pub(crate) struct Counts {
    samplers: [Sampler; 2],
    sketches: [Mutex<Sketch>; 2],
    miss_sampler: Sampler,
    misses: Mutex<Misses>,
}

/// The decision to count a request.
#[derive(Clone, Copy)]
pub struct Sample {
    direction: Direction,
    /// The number of requests that this sample stands for.
    requests: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A caller of HTTP or DNS.
    Program(IpAddr),
    /// A caller of RPC, which forwards for its own callers.
    Agent(IpAddr),
}

/// The description of a sampled request.
pub struct Counted<'a> {
    /// The name of the operation, from a fixed set of texts. A caller never chooses it.
    pub operation: &'a str,
    pub subject: Option<Subject>,
    pub source: Source,
    pub bytes: usize,
}

/// The facts about a command that the traffic statistics need: its method, its subject and its size.
pub struct Change {
    method: &'static str,
    pub subject: Option<Subject>,
    pub bytes: usize,
}

impl Change {
    fn of(command: &Command) -> Option<Self> {
        let call = of_command(command)?;
        let subject = Subject::in_consul_call(call.method, &call.arguments);
        Some(Self { method: call.method, subject, bytes: call.arguments.len() })
    }

    /// Runs `work`, and also returns the last change that it has attempted.
    pub async fn during<T>(work: impl Future<Output = T>) -> (T, Option<Self>) {
        LAST_CHANGE.scope(Cell::new(None), async { (work.await, LAST_CHANGE.with(Cell::take)) }).await
    }

    pub(crate) fn note(command: &Command) {
        // `try_with` fails outside `Change::during`, where nobody wants the change.
        let _ = LAST_CHANGE.try_with(|last| last.set(Self::of(command)));
    }
}

impl Traffic<'_> {
    /// Decides whether a request is counted, without a lock or an allocation. `bytes` raise its chance.
    pub fn sample(&self, direction: Direction, bytes: usize) -> Option<Sample> {
        let sampler = &self.counts.samplers[direction as usize];
        let requests = RNG.with_borrow_mut(|rng| sampler.draw(bytes, clock::now(), rng))?;
        Some(Sample { direction, requests })
    }

    /// Counts a request that has the backend's token.
    pub fn count(&self, sample: Sample, request: Counted<'_>) {
        self.add_to_sketch(sample, request, self.counted_secret());
    }

    fn counted_secret(&self) -> Option<Box<str>> {
        self.router.access().settings().map(|_| cut(&self.router.secret(), SECRET_BYTES_MAX).into())
    }

    /// Counts a request that was refused before its token was read.
    pub fn count_without_token(&self, sample: Sample, request: Counted<'_>) {
        self.add_to_sketch(sample, request, None);
    }

    fn add_to_sketch(&self, Sample { direction, requests }: Sample, request: Counted<'_>, secret: Option<Box<str>>) {
        let Counted { operation, subject, source, bytes } = request;
        let label = Label { source, operation: operation.into(), secret, subject };
        let entry = Entry { label, amount: Amount { requests, bytes: requests * bytes as f64 } };
        let sketch = &self.counts.sketches[direction as usize];
        let has_evicted = RNG.with_borrow_mut(|rng| sketch.lock().add(entry, clock::now(), rng));
        if has_evicted {
            metrics::counter!("quorate.top.evicted").increment(1);
        }
    }

    /// Counts a write of this agent's own anti-entropy.
    pub fn count_sync(&self, command: &Command) {
        if let Some(sample) = self.sample(Direction::Write, 0)
            && let Some(Change { method, subject, bytes }) = Change::of(command)
        {
            let source = Source::Program(Ipv4Addr::LOCALHOST.into());
            self.count(sample, Counted { operation: method, subject, source, bytes });
        }
    }
}

fn cut(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
