//! Reads a node once for all alias checks that follow it, so that a change costs one reading and a lookup for each alias.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_backend::{Backend, Error};
use agent_runtime::tasks::Tasks;
use agent_store::command::{CheckStatus, Secret};
use agent_store::is_same_name;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::debug;

use super::probes::alias::{self, Ranking};
use super::{CheckTask, LocalChecks};

/// The shortest pause after a failure to read another node from the catalog. A random time of up to the same length is
/// added.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The least time between two readings of a node, however often it changes. Only a new alias shortens it.
const READING_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The running feeds. Each lives as long as an alias follows it.
#[derive(Default)]
pub(super) struct Feeds(Mutex<HashMap<Source, Weak<Feed>>>);

#[derive(Clone, PartialEq, Eq, Hash)]
enum Source {
    Local,
    /// Only aliases with the same token share a feed, because the token decides what the catalog shows.
    Catalog {
        node: String,
        token: Secret,
    },
}

struct Feed {
    /// Counts the aliases that have joined.
    joins: watch::Sender<u64>,
    readings: watch::Receiver<Option<Reading>>,
}

#[derive(Clone)]
struct Reading {
    /// The count of joins when the reading began. Later aliases ignore it, since it may lack their service.
    joins: u64,
    outcome: Arc<Result<Ranking, Error>>,
}

/// The ends of a [`Feed`] that its task has.
struct Publisher {
    joins: watch::Receiver<u64>,
    readings: watch::Sender<Option<Reading>>,
}

/// One alias's view of a feed.
struct Follower {
    _feed: Arc<Feed>,
    /// The count of joins with this one.
    joins: u64,
    readings: watch::Receiver<Option<Reading>>,
}

/// Reports each new status of the alias of `service` on `node`. An empty `node` means this node.
pub(super) async fn follow(node: &str, service: &str, token: &Secret, task: &CheckTask) {
    let inner = &task.inner;
    let mut follower = if node.is_empty() {
        let read = |publisher| read_local(inner.settings.local.clone(), publisher).boxed();
        inner.feeds.join(Source::Local, &inner.tasks, read)
    } else {
        let backend = inner.settings.backend.with_token(token.as_str());
        let read = |publisher| read_catalog(node.to_owned(), backend, publisher).boxed();
        inner.feeds.join(Source::Catalog { node: node.to_owned(), token: token.clone() }, &inner.tasks, read)
    };
    let mut last = None;
    while let Some(outcome) = follower.next().await {
        let result = match &*outcome {
            Ok(ranking) if !ranking.is_probed(service) => continue,
            Ok(ranking) => ranking.status(&task.id, service),
            Err(problem) => (CheckStatus::Critical, format!("Failure checking aliased node or service: {problem}")),
        };
        if last.as_ref() != Some(&result) {
            last = Some(result.clone());
            task.report(result.0, result.1);
        }
    }
}

impl Feeds {
    /// Joins the feed of `source`, and starts it with `read` if it does not run.
    fn join(&self, source: Source, tasks: &Tasks, read: impl FnOnce(Publisher) -> BoxFuture<'static, ()>) -> Follower {
        let mut feeds = self.0.lock();
        let feed = feeds.get(&source).and_then(Weak::upgrade).unwrap_or_else(|| {
            let feed = Arc::new(Feed::start(tasks, read));
            feeds.retain(|_, feed| feed.strong_count() > 0);
            feeds.insert(source, Arc::downgrade(&feed));
            feed
        });
        feed.joins.send_modify(|joins| *joins += 1);
        let joins = *feed.joins.borrow();
        Follower { joins, readings: feed.readings.clone(), _feed: feed }
    }
}

impl Feed {
    fn start(tasks: &Tasks, read: impl FnOnce(Publisher) -> BoxFuture<'static, ()>) -> Self {
        let joins = watch::Sender::new(0);
        let (sender, readings) = watch::channel(None);
        let reading = read(Publisher { joins: joins.subscribe(), readings: sender.clone() });
        tasks.spawn("alias-feed", async move {
            tokio::select! {
                () = reading => {}
                () = sender.closed() => {}
            }
        });
        Self { joins, readings }
    }
}

impl Follower {
    /// Waits for the next reading. `None` if the feed has stopped.
    async fn next(&mut self) -> Option<Arc<Result<Ranking, Error>>> {
        loop {
            self.readings.changed().await.ok()?;
            let reading = self.readings.borrow_and_update().clone();
            if let Some(reading) = reading.filter(|reading| reading.joins >= self.joins) {
                return Some(reading.outcome);
            }
        }
    }
}

impl Publisher {
    fn publish(&self, joins: u64, outcome: Result<Ranking, Error>) {
        self.readings.send_replace(Some(Reading { joins, outcome: Arc::new(outcome) }));
    }
}

async fn read_local(mut local: LocalChecks, mut publisher: Publisher) {
    loop {
        let joins = *publisher.joins.borrow_and_update();
        local.changes.mark_unchanged();
        if let Some(node) = (local.read)() {
            publisher.publish(joins, Ok(Ranking::new("", true, node)));
        }
        let change = sleep(READING_INTERVAL_MIN).then(|()| local.changes.changed());
        let woken = tokio::select! {
            changed = change => changed,
            joined = publisher.joins.changed() => joined,
        };
        if woken.is_err() {
            return;
        }
    }
}

async fn read_catalog(node: String, backend: Backend, mut publisher: Publisher) {
    let is_this_node = is_same_name(&node, backend.node_name());
    let mut rng: SmallRng = rand::make_rng();
    // The index that the next read waits beyond. With 0 it returns at once.
    let mut index = 0;
    let mut joins = 0;
    let mut has_failed = false;
    loop {
        let outcome = if index == 0 {
            joins = *publisher.joins.borrow_and_update();
            alias::read_node(&backend, &node, index).await
        } else {
            let change = sleep(READING_INTERVAL_MIN).then(|()| alias::read_node(&backend, &node, index));
            tokio::select! {
                outcome = change => outcome,
                Ok(()) = publisher.joins.changed() => {
                    index = 0;
                    continue;
                }
            }
        };
        match outcome {
            Ok((new_index, checks)) => {
                index = new_index.max(1);
                has_failed = false;
                publisher.publish(joins, Ok(Ranking::new(&node, is_this_node, checks)));
            }
            Err(problem) => {
                debug!(target: "agent", %node, error = %problem, "failed to read the aliased service, trying again");
                // Consul: the alias turns critical only at the second failed read in a row.
                if has_failed {
                    publisher.publish(joins, Err(problem));
                }
                has_failed = true;
                index = 0;
                sleep(RETRY_INTERVAL + RETRY_INTERVAL.mul_f64(rng.random())).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::NodeChecks;

    /// A node without checks that counts its readings.
    struct Node {
        feeds: Feeds,
        tasks: Tasks,
        services: Arc<Mutex<Vec<String>>>,
        changes: watch::Sender<u64>,
        reads: Arc<AtomicUsize>,
    }

    impl Node {
        fn new() -> Self {
            let changes = watch::Sender::new(0);
            Self {
                feeds: Feeds::default(),
                tasks: Tasks::new(),
                services: Arc::default(),
                changes,
                reads: Arc::default(),
            }
        }

        fn join(&self) -> Follower {
            let services = Arc::clone(&self.services);
            let reads = Arc::clone(&self.reads);
            let read = Arc::new(move || {
                reads.fetch_add(1, Ordering::Relaxed);
                Some(NodeChecks { services: services.lock().iter().cloned().collect(), ..NodeChecks::default() })
            });
            let local = LocalChecks { changes: self.changes.subscribe(), read };
            self.feeds.join(Source::Local, &self.tasks, |publisher| read_local(local, publisher).boxed())
        }

        fn register_web(&self) {
            self.services.lock().push("web".to_owned());
            self.changes.send_modify(|count| *count += 1);
        }
    }

    async fn next_status(follower: &mut Follower) -> CheckStatus {
        let outcome = follower.next().await.expect("a reading");
        Result::as_ref(&outcome).expect("a node").status("alias", "web").0
    }

    #[tokio::test]
    async fn one_change_is_read_once_for_all_aliases() {
        let node = Node::new();
        let mut followers: Vec<_> = (0..300).map(|_| node.join()).collect();
        for follower in &mut followers {
            assert_eq!(next_status(follower).await, CheckStatus::Critical);
        }
        node.register_web();
        for follower in &mut followers {
            assert_eq!(next_status(follower).await, CheckStatus::Passing);
        }
        assert_eq!(node.reads.load(Ordering::Relaxed), 2);
    }

    #[tokio::test]
    async fn a_new_alias_gets_no_reading_from_before_its_start() {
        let node = Node::new();
        let mut first = node.join();
        assert_eq!(next_status(&mut first).await, CheckStatus::Critical);
        node.register_web();
        assert_eq!(next_status(&mut node.join()).await, CheckStatus::Passing);
    }

    #[tokio::test]
    async fn a_feed_ends_with_its_last_alias_and_starts_again() {
        let node = Node::new();
        for _ in 0..2 {
            assert_eq!(next_status(&mut node.join()).await, CheckStatus::Critical);
            node.changes.closed().await;
        }
    }
}
