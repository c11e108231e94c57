//! A client's views of the health of services: one for each query and token, kept current by a subscription.
//!
//! The server applies the token. `agent_backend::views` has the messages, and the side of the readers.

mod connection;
mod subscriber;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::Backend;
use agent_backend::views::{HealthQuery, View, ViewRequest, ViewSource, ViewState};
use bytes::Bytes;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::time::sleep;

use self::connection::Connections;
use self::subscriber::Subscriber;

/// The most views of a client: twice the entries that the agent caches of HTTP and DNS can hold. Beyond it, queries go
/// to the servers.
const VIEWS_MAX: usize = 4_096;
/// A view expires after one whole period without a reader.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// After no server has accepted a view's subscription, the view's queries go directly to the servers for this long.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

type States = watch::Sender<Option<Arc<ViewState>>>;

/// The key of a view. It is a digest, because the request has the secret of a token.
type Key = [u8; 32];

/// The views of a client agent. Clones share them.
#[derive(Clone, Default)]
pub struct Views(Arc<Shared>);

#[derive(Default)]
struct Shared {
    entries: Mutex<HashMap<Key, Entry>>,
    connections: Connections,
}

struct Entry {
    /// The channel on which the view's states arrive. After a subscription has failed, it stays closed for
    /// [`FAILURE_PAUSE`].
    states: watch::Receiver<Option<Arc<ViewState>>>,
    /// Whether the view was read in the current [`IDLE_PERIOD`].
    was_read: bool,
}

impl ViewSource for Views {
    fn open(&self, backend: &Backend, query: HealthQuery) -> Option<View> {
        if backend.view_servers().is_empty() {
            return None;
        }
        let token = backend.secret().to_string();
        let request = ViewRequest { query, token, datacenter: backend.datacenter().to_owned() }.to_frame();
        let key = Sha256::digest(&request).into();
        self.find_or_start(key, |states| {
            let maintaining = self.clone().maintain(key, backend.clone(), request, states);
            let end = backend.tasks().token();
            backend.tasks().spawn("view", async move {
                end.run_until_cancelled(maintaining).await;
            });
        })
    }
}

impl Views {
    fn find_or_start(&self, key: Key, start: impl FnOnce(States)) -> Option<View> {
        let mut entries = self.0.entries.lock();
        if let Some(entry) = entries.get_mut(&key) {
            entry.was_read = true;
            let is_open = entry.states.has_changed().is_ok();
            return is_open.then(|| View(entry.states.clone()));
        }
        if entries.len() >= VIEWS_MAX {
            metrics::counter!("quorate.views.over_limit").increment(1);
            return None;
        }
        let (sender, states) = watch::channel(None);
        entries.insert(key, Entry { states: states.clone(), was_read: true });
        drop(entries);
        start(sender);
        Some(View(states))
    }

    async fn maintain(self, key: Key, backend: Backend, request: Bytes, states: States) {
        let open = metrics::gauge!("quorate.views.open");
        open.increment(1.0);
        let has_failed = tokio::select! {
            () = Subscriber::new(&self.0, backend, request, &states).run() => true,
            () = self.expire(&key, &states) => false,
        };
        open.decrement(1.0);
        drop(states);
        if has_failed {
            metrics::counter!("quorate.views.failed").increment(1);
            sleep(FAILURE_PAUSE).await;
            self.0.entries.lock().remove(&key);
        }
    }

    /// Removes the view once it is idle.
    async fn expire(&self, key: &Key, states: &States) {
        loop {
            sleep(IDLE_PERIOD).await;
            let mut entries = self.0.entries.lock();
            // One receiver belongs to the entry itself, and any further one to a reader.
            let has_readers = states.receiver_count() > 1;
            let was_read = entries.get_mut(key).is_some_and(|it| std::mem::replace(&mut it.was_read, has_readers));
            if !was_read {
                entries.remove(key);
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn views_are_shared_and_limited_and_expire_without_readers() {
        let views = Views::default();
        let key = |number: usize| -> Key { Sha256::digest(number.to_be_bytes()).into() };
        let mut started = Vec::new();
        for number in 0..=VIEWS_MAX {
            assert_eq!(views.find_or_start(key(number), |it| started.push(it)).is_some(), number < VIEWS_MAX);
        }
        let reader = views.find_or_start(key(0), |_| panic!("it exists")).expect("a view");
        assert!(timeout(10 * IDLE_PERIOD, views.expire(&key(0), &started[0])).await.is_err());
        drop(reader);
        assert!(timeout(3 * IDLE_PERIOD, views.expire(&key(0), &started[0])).await.is_ok());
        assert!(views.find_or_start(key(VIEWS_MAX), drop).is_some());
        assert!(views.find_or_start(key(VIEWS_MAX), drop).is_none(), "it has failed");
    }
}
