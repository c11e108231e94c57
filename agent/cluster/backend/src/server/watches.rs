//! The registry of watches: a write wakes the blocking queries whose topic it changed, and no others.
//!
//! Topics and key prefixes are hashed into 64 shards, so that a write costs a few look-ups however many queries
//! wait. The watched prefixes of a changed key are found by the lengths of all watched prefixes.
//!
//! Watches have no limit: each is smaller than its request, which the listener has admitted under its own limits.

use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use agent_raft::OnApplied;
use agent_store::{Changes, Topic};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};

use super::recent_changes::ChangeRecorder;

const SHARDS: usize = 64;

/// Consul's gauge of blocking queries.
const BLOCKING: &str = "consul.rpc.queries_blocking";

/// The registry of the watches of blocking queries. Clones share it.
#[derive(Clone, Default)]
pub struct Watches(Arc<Registry>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchCounts {
    /// The number of blocking queries that wait now.
    pub waiting: usize,
    pub woken_total: u64,
}

struct Registry {
    hasher: RandomState,
    shards: [Mutex<Shard>; SHARDS],
    /// How many watched prefixes have each length in bytes.
    prefix_lengths: Mutex<BTreeMap<usize, usize>>,
    waiting: AtomicUsize,
    woken: AtomicU64,
    observers: Mutex<Vec<OnApplied>>,
    acl_changes: watch::Sender<()>,
    /// Records recent changes. It is no ordinary observer, because it must exist before Raft replays its log.
    change_recorder: ChangeRecorder,
}

#[derive(Default)]
struct Shard {
    exact: HashMap<Topic, Waiters>,
    prefixes: HashMap<String, Waiters>,
}

/// The watches of one topic.
#[derive(Default)]
struct Waiters {
    notify: Arc<Notify>,
    count: usize,
}

/// A registered watch of one topic; removed when dropped.
pub struct Watch {
    registry: Arc<Registry>,
    topic: Topic,
    notify: Arc<Notify>,
}

impl Watches {
    pub fn new() -> Self {
        Self::default()
    }

    /// The callback for Raft, to be called after a batch is applied and its view published.
    pub fn on_applied(&self) -> OnApplied {
        let registry = Arc::clone(&self.0);
        Arc::new(move |store, changes| {
            registry.observers.lock().iter().for_each(|observer| observer(store, changes));
            registry.change_recorder.record(store, changes);
            if changes.restores_dropped > 0 {
                metrics::counter!("quorate.snapshot.restores_dropped").increment(changes.restores_dropped.into());
                tracing::warn!(target: "agent.server.snapshot", "dropped an unfinished restore of a snapshot");
            }
            if changes.everything || changes.topics.contains(&Topic::Acl) {
                registry.acl_changes.send_replace(());
            }
            registry.wake(changes);
        })
    }

    pub(super) fn change_recorder(&self) -> ChangeRecorder {
        self.0.change_recorder.clone()
    }

    pub(crate) fn observe(&self, observer: OnApplied) {
        self.0.observers.lock().push(observer);
    }

    /// Signals changes of ACLs, and restores. A receiver does not count as a blocking query.
    pub(crate) fn acl_changes(&self) -> watch::Receiver<()> {
        self.0.acl_changes.subscribe()
    }

    /// Wakes all blocking queries and watchers of ACLs, so that they check their conditions again.
    pub(crate) fn wake_all(&self) {
        self.0.acl_changes.send_replace(());
        self.0.wake(&Changes::everything());
    }

    pub fn counts(&self) -> WatchCounts {
        WatchCounts {
            waiting: self.0.waiting.load(Ordering::Relaxed),
            woken_total: self.0.woken.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn watch(&self, topic: Topic) -> Watch {
        let registry = &self.0;
        registry.waiting.fetch_add(1, Ordering::Relaxed);
        metrics::gauge!(BLOCKING).increment(1.0);
        let mut shard = registry.shard(&topic);
        let waiters = shard.waiters(&topic);
        waiters.count += 1;
        let notify = Arc::clone(&waiters.notify);
        if let Topic::KvPrefix(prefix) = &topic
            && waiters.count == 1
        {
            *lock(&registry.prefix_lengths).entry(prefix.len()).or_default() += 1;
        }
        drop(shard);
        Watch { registry: Arc::clone(registry), topic, notify }
    }
}

impl Watch {
    /// Completes at the first change after this call, even one before the first poll.
    pub fn changed(&self) -> Notified<'_> {
        self.notify.notified()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut shard = self.registry.shard(&self.topic);
        let waiters = shard.waiters(&self.topic);
        waiters.count = waiters.count.saturating_sub(1);
        if waiters.count == 0 {
            shard.forget(&self.topic);
            if let Topic::KvPrefix(prefix) = &self.topic {
                let mut lengths = lock(&self.registry.prefix_lengths);
                if let Some(count) = lengths.get_mut(&prefix.len()) {
                    *count = count.saturating_sub(1);
                    if *count == 0 {
                        lengths.remove(&prefix.len());
                    }
                }
            }
        }
        drop(shard);
        metrics::gauge!(BLOCKING).decrement(1.0);
        self.registry.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Default for Registry {
    fn default() -> Self {
        Self {
            hasher: RandomState::new(),
            shards: std::array::from_fn(|_| Mutex::default()),
            prefix_lengths: Mutex::default(),
            waiting: AtomicUsize::new(0),
            woken: AtomicU64::new(0),
            observers: Mutex::default(),
            acl_changes: watch::Sender::default(),
            change_recorder: ChangeRecorder::default(),
        }
    }
}

impl Registry {
    fn wake(&self, changes: &Changes) {
        if self.waiting.load(Ordering::Acquire) == 0 {
            return;
        }
        if changes.everything {
            for shard in &self.shards {
                let shard = lock(shard);
                shard.exact.values().chain(shard.prefixes.values()).for_each(|waiters| self.notify(waiters));
            }
            return;
        }
        for topic in &changes.topics {
            if let Some(waiters) = self.shard(topic).exact.get(topic) {
                self.notify(waiters);
            }
            match topic {
                Topic::KvKey(key) => self.wake_prefixes(key),
                Topic::KvPrefix(prefix) => self.wake_tree(prefix),
                _ => {}
            }
        }
    }

    /// Wakes the watches that may match any key below `tree`. Visits all watches, but only a large change needs it.
    fn wake_tree(&self, tree: &str) {
        let is_key_below = |topic: &Topic| matches!(topic, Topic::KvKey(key) if key.starts_with(tree));
        let overlaps = |prefix: &str| prefix.starts_with(tree) || tree.starts_with(prefix);
        for shard in &self.shards {
            let shard = lock(shard);
            shard.exact.iter().filter(|(topic, _)| is_key_below(topic)).for_each(|(_, waiters)| self.notify(waiters));
            shard.prefixes.iter().filter(|(prefix, _)| overlaps(prefix)).for_each(|(_, waiters)| self.notify(waiters));
        }
    }

    fn wake_prefixes(&self, key: &str) {
        let lengths: Vec<usize> = lock(&self.prefix_lengths).range(..=key.len()).map(|(len, _)| *len).collect();
        for prefix in lengths.into_iter().filter_map(|len| key.get(..len)) {
            if let Some(waiters) = lock(&self.shards[self.slot(prefix)]).prefixes.get(prefix) {
                self.notify(waiters);
            }
        }
    }

    fn notify(&self, waiters: &Waiters) {
        self.woken.fetch_add(waiters.count as u64, Ordering::Relaxed);
        waiters.notify.notify_waiters();
    }

    fn shard(&self, topic: &Topic) -> MutexGuard<'_, Shard> {
        let slot = match topic {
            Topic::KvPrefix(prefix) => self.slot(prefix.as_str()),
            topic => self.slot(topic),
        };
        lock(&self.shards[slot])
    }

    fn slot<T: Hash + ?Sized>(&self, what: &T) -> usize {
        usize::try_from(self.hasher.hash_one(what) % SHARDS as u64).unwrap_or(0)
    }
}

impl Shard {
    fn waiters(&mut self, topic: &Topic) -> &mut Waiters {
        match topic {
            Topic::KvPrefix(prefix) => self.prefixes.entry(prefix.clone()).or_default(),
            topic => self.exact.entry(topic.clone()).or_default(),
        }
    }

    fn forget(&mut self, topic: &Topic) {
        match topic {
            Topic::KvPrefix(prefix) => self.prefixes.remove(prefix),
            topic => self.exact.remove(topic),
        };
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[track_caller]
    fn check(watched: Topic, changed: &[Topic], is_woken: bool) {
        let watches = Watches::new();
        let watch = watches.watch(watched);
        let notified = watch.changed();
        let changes = Changes { topics: changed.iter().cloned().collect(), ..Changes::default() };
        watches.0.wake(&changes);
        assert_eq!(notified.now_or_never().is_some(), is_woken);
        assert_eq!(watches.counts().woken_total, u64::from(is_woken));
        drop(watch);
        assert_eq!(watches.counts().waiting, 0);
        assert!(watches.0.shards.iter().all(|s| lock(s).exact.is_empty() && lock(s).prefixes.is_empty()));
        assert!(lock(&watches.0.prefix_lengths).is_empty());
    }

    fn key(name: &str) -> Topic {
        Topic::KvKey(name.to_owned())
    }

    fn prefix(name: &str) -> Topic {
        Topic::KvPrefix(name.to_owned())
    }

    #[test]
    fn a_change_wakes_the_watches_of_its_topic_alone() {
        check(Topic::Nodes, &[Topic::Nodes], true);
        check(Topic::Nodes, &[Topic::Services, key("a")], false);
        check(Topic::Node("a".into()), &[Topic::Node("b".into()), Topic::NodeChecks("a".into())], false);
        check(key("a/b"), &[key("a/b")], true);
        check(key("a/b"), &[key("a"), key("a/b/c")], false);
        check(prefix("a/"), &[key("a/b")], true);
        check(prefix("a/b"), &[key("a/b")], true);
        check(prefix("a/b/"), &[key("a/b")], false);
        check(prefix("b"), &[key("a/b")], false);
        check(prefix(""), &[key("anything")], true);
        check(prefix(""), &[Topic::Nodes], false);
        check(prefix("é"), &[key("éa")], true);
        check(prefix("a"), &[key("é")], false);
    }

    #[test]
    fn a_change_of_a_tree_wakes_the_watches_in_it_and_around_it() {
        for watched in [key("a/b/"), key("a/b/c"), prefix(""), prefix("a/b"), prefix("a/b/"), prefix("a/b/c/")] {
            check(watched, &[prefix("a/b/")], true);
        }
        for watched in [key("a/b"), key("a/c"), prefix("a/bb"), prefix("b"), Topic::Nodes] {
            check(watched, &[prefix("a/b/")], false);
        }
    }

    #[test]
    fn a_replaced_state_wakes_every_watch() {
        let watches = Watches::new();
        let all: Vec<_> = [Topic::Nodes, key("k"), prefix("p")].map(|t| watches.watch(t)).into_iter().collect();
        let notified: Vec<_> = all.iter().map(Watch::changed).collect();
        watches.0.wake(&Changes::everything());
        assert!(notified.into_iter().all(|n| n.now_or_never().is_some()));
    }
}
