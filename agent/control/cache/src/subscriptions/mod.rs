//! The table of subscriptions: one for each request and token, for `?cached`, blocking queries and DNS alike.
//!
//! `feed` keeps the answer of a subscription current: by a `view` where the servers stream it, and otherwise by
//! blocking queries. Once the table is full, a request gets in if it is read much more often than the one it replaces.

mod connection;
mod feed;
mod view;

use std::time::Duration;

use agent_backend::{Error, Reply};
use agent_runtime::clock;
use agent_runtime::limits::SUBSCRIPTIONS;
use lru::LruCache;
use parking_lot::Mutex;
use shared_time::Moment;
use tokio::sync::watch;

use self::connection::Connections;
use crate::store::Key;
use crate::{Answer, Cached};

/// How many times as often as the least recently read subscription a request must be read to replace it. Without that
/// margin, requests that are equally frequent would replace each other, at the cost of several reads each time.
const REPLACEMENT_FACTOR: f64 = 4.0;
/// The time after which a read counts half.
const HALF_LIFE: Duration = Duration::from_secs(60);
/// The pause after a blocking query has failed.
pub(crate) const FAILURE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) enum State {
    Starting,
    Current(Cached<Answer>),
    /// The view is moving to another server.
    Moving,
    /// Nothing keeps the answer current. Has the error of the last read, if one was tried.
    Down(Option<Error>),
}

impl State {
    pub(crate) fn streamed(&self) -> Option<&Reply<Answer>> {
        match self {
            Self::Current(Cached { reply, is_streamed: true, .. }) => Some(reply),
            _ => None,
        }
    }
}

/// A reader's handle of a subscription. The subscription ends when neither the table nor a reader has one.
pub(crate) type States = watch::Receiver<State>;

/// A number of reads, in which older ones count less.
#[derive(Clone, Copy, Default)]
pub(crate) struct Frequency {
    reads: f64,
    pub(crate) last_at: Moment,
}

impl Frequency {
    pub(crate) fn count(&mut self) {
        *self = Self { reads: self.recent() + 1.0, last_at: clock::now() };
    }

    fn recent(self) -> f64 {
        self.reads / clock::now().since(self.last_at).div_duration_f64(HALF_LIFE).exp2()
    }
}

pub(crate) struct Subscriptions {
    table: Mutex<LruCache<Key, (States, Frequency)>>,
    connections: Connections,
}

impl Default for Subscriptions {
    fn default() -> Self {
        Self { table: Mutex::new(LruCache::unbounded()), connections: Connections::default() }
    }
}

impl Subscriptions {
    /// Returns a subscription, and counts that as a read.
    pub(crate) fn find(&self, key: &Key) -> Option<States> {
        let mut table = self.table.lock();
        let (states, reads) = table.get_mut(key)?;
        reads.count();
        Some(states.clone())
    }

    pub(crate) fn remove(&self, key: &Key) {
        self.table.lock().pop(key);
    }

    /// Returns the subscription of a request that is read this often, with its sender if it is new. None: no room.
    fn admit(&self, key: &Key, reads: Frequency) -> Option<(States, Option<watch::Sender<State>>)> {
        let mut table = self.table.lock();
        if let Some((states, reads)) = table.get_mut(key) {
            reads.count();
            return Some((states.clone(), None));
        }
        if table.len() >= SUBSCRIPTIONS.max() {
            let (_, (_, oldest)) = table.peek_lru()?;
            if reads.recent() <= REPLACEMENT_FACTOR * oldest.recent() {
                return None;
            }
            table.pop_lru();
        }
        let (sender, states) = watch::channel(State::Starting);
        table.put(key.clone(), (states.clone(), reads));
        Some((states, Some(sender)))
    }

    /// The time since a subscription was read. A reader that waits for it counts as reading.
    fn idle_time(&self, key: &Key, sender: &watch::Sender<State>) -> Duration {
        // One receiver belongs to the table.
        if sender.receiver_count() > 1 {
            self.find(key);
        }
        self.table.lock().peek(key).map_or(Duration::ZERO, |(_, reads)| clock::now().since(reads.last_at))
    }

    fn is_listed(&self, key: &Key, sender: &watch::Sender<State>) -> bool {
        self.table.lock().peek(key).is_some_and(|(states, _)| states.same_channel(&sender.subscribe()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_takes_a_frequent_request_and_no_equally_rare_one() {
        let subscriptions = Subscriptions::default();
        let admits = |number: usize, reads: usize| {
            let mut frequency = Frequency::default();
            (0..reads).for_each(|_| frequency.count());
            subscriptions.admit(&Key::numbered(number, 0), frequency).is_some()
        };
        assert!((0..SUBSCRIPTIONS.max()).all(|number| admits(number, 1)));
        assert_eq!([1, 2, 5].map(|reads| admits(SUBSCRIPTIONS.max(), reads)), [false, false, true]);
        assert_eq!([0, 1].map(|number| subscriptions.find(&Key::numbered(number, 0)).is_some()), [false, true]);
        subscriptions.table.lock().iter_mut().for_each(|(_, (_, frequency))| frequency.reads /= 8.0);
        assert!(admits(SUBSCRIPTIONS.max() + 1, 1), "nobody has read the others for three half-lives");
        assert_eq!(subscriptions.table.lock().len(), SUBSCRIPTIONS.max());
    }
}
