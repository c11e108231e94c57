//! Simulates many Consul clients against Consul or Quorate servers, each client with its own loopback address and
//! connection. `assets/bench/record.py` and `watchers.py` drive it.
//!
//! A client registers its node with checked instances, compares them with the catalog, and sends coordinates. It
//! watches two services: a small one that all clients watch, and one of a hundred instances. Alternatively a client
//! only watches one large service, which it can also do by Quorate's own subscription.

mod client;
mod connection;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use shared_time::Moment;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::client::{Client, Order};
use self::connection::{Calls, Program, with_connection};

pub const INSTANCES_PER_NODE: u32 = 20;
const INSTANCES_PER_SERVICE: u32 = 100;
/// The name of the service that all clients watch, and the number of its instances.
const COMMON: &str = "database";
const COMMON_INSTANCES: u32 = 3;
/// The name of the service with an instance on each of many nodes, and how many of those nodes register at once.
const LARGE: &str = "large";
const WRITERS: usize = 32;
const POLL: Duration = Duration::from_millis(100);
/// A step is complete when no reply has arrived for this long.
const QUIET: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Call(#[from] io::Error),
    #[error("{got} of {wanted} {what} within {limit:?}; the last failure: {failure}")]
    Incomplete { what: &'static str, got: usize, wanted: usize, limit: Duration, failure: String },
}

struct Shared {
    count: u32,
    servers: Vec<SocketAddr>,
    speed: f64,
    step_time_max: Duration,
    is_watching: watch::Sender<bool>,
    seen: Mutex<Seen>,
}

/// The time of an event for each client and service. The key is the client's number, and whether the service is the one
/// that all watch.
type Moments = HashMap<(u32, bool), Moment>;

/// The replies and failures since the last step began.
#[derive(Default)]
struct Seen {
    /// The time at which each client had all its records acknowledged.
    syncs: Moments,
    /// The time at which each watcher last got a new state.
    arrivals: Moments,
    /// The number of replies to blocking queries, whether or not the state had changed.
    replies: usize,
    failures: usize,
    last_failure: String,
}

impl Shared {
    fn server(&self, turn: u32) -> SocketAddr {
        self.servers[turn as usize % self.servers.len()]
    }

    fn synced(&self, client: u32) {
        self.seen.lock().syncs.insert((client, false), clock::now());
    }

    fn arrived(&self, client: u32, is_common: bool) {
        self.seen.lock().arrivals.insert((client, is_common), clock::now());
    }

    fn failed(&self, client: u32, result: io::Result<()>) {
        let mut seen = self.seen.lock();
        seen.arrivals.remove(&(client, false));
        seen.arrivals.remove(&(client, true));
        seen.failures += 1;
        seen.last_failure = result.err().map(|error| error.to_string()).unwrap_or_default();
    }
}

/// The result of a step.
#[derive(Clone, Copy, Debug)]
pub struct StepResult {
    /// The time until the last client had its reply.
    pub last: Duration,
    /// Connections that failed, and were opened again.
    pub failures: usize,
}

/// The simulated clients, which stop when this value is dropped. Must be used in a tokio runtime.
pub struct Swarm {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    orders: Vec<mpsc::Sender<Order>>,
    began: Moment,
    /// The service that all clients watch.
    watched: &'static str,
    is_failing: bool,
}

impl Swarm {
    /// `servers` must not be empty. Idle clients send their calls `speed` times as often as Consul's clients.
    pub fn new(count: u32, servers: Vec<SocketAddr>, speed: f64, step_time_max: Duration) -> Self {
        let shared = Shared {
            count,
            servers,
            speed,
            step_time_max,
            is_watching: watch::Sender::new(false),
            seen: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
            tasks: JoinSet::new(),
            orders: Vec::new(),
            began: clock::now(),
            watched: COMMON,
            is_failing: false,
        }
    }

    /// All clients connect and register at once.
    pub async fn register(&mut self) -> Result<StepResult, Error> {
        for number in 0..COMMON_INSTANCES {
            self.write(number, COMMON, "passing").await?;
        }
        self.begin();
        for number in 0..self.shared.count {
            let (sender, orders) = mpsc::channel(1);
            self.orders.push(sender);
            self.tasks.spawn(Client::new(number, &self.shared).run(orders));
        }
        self.until("clients in sync", self.shared.count, |seen| &seen.syncs).await
    }

    /// All clients begin to watch.
    pub async fn watch(&mut self) -> Result<StepResult, Error> {
        self.begin();
        self.shared.is_watching.send_replace(true);
        self.until_watching().await
    }

    /// An alternative to `register` and `watch`: each client only subscribes to one service of a hundred instances.
    pub async fn subscribe(&mut self) -> Result<StepResult, Error> {
        self.follow("service-0-1", Some(Program::Consul)).await
    }

    /// An alternative to `register` and `watch`: registers one large service, to which each client subscribes as a
    /// Quorate client does.
    pub async fn view(&mut self, instances: u32) -> Result<StepResult, Error> {
        self.register_large(instances).await?;
        self.follow(LARGE, Some(Program::Quorate)).await
    }

    /// Like [`Self::view`], with blocking queries.
    pub async fn poll(&mut self, instances: u32) -> Result<StepResult, Error> {
        self.register_large(instances).await?;
        self.follow(LARGE, None).await
    }

    /// Changes an instance of the service that all clients watch, or subscribe to.
    pub async fn change(&mut self) -> Result<StepResult, Error> {
        self.is_failing = !self.is_failing;
        self.begin();
        self.write(0, self.watched, if self.is_failing { "warning" } else { "passing" }).await?;
        self.until("watchers", self.shared.count, |seen| &seen.arrivals).await
    }

    /// Up to a thousand clients set the status of an instance within a second. Waits for the writes and the watchers.
    pub async fn flap(&mut self, status: &'static str) -> Result<StepResult, Error> {
        let count = self.shared.count.min(1_000);
        self.begin();
        for (number, orders) in (0..count).zip(self.orders.iter().step_by((self.shared.count / count) as usize)) {
            sleep((self.began + Duration::from_secs(1) * number / count).since(clock::now())).await;
            let _ = orders.try_send(status);
        }
        self.until("writes", count, |seen| &seen.syncs).await?;
        // Wait only for every 19th client, because only those watch a service whose instances have changed.
        self.until("watchers", self.shared.count / (INSTANCES_PER_NODE - 1), |seen| &seen.arrivals).await
    }

    /// Changes nothing for some time. Returns the numbers of blocking queries that returned and of failed connections.
    pub async fn rest(&mut self, span: Duration) -> (usize, usize) {
        self.begin();
        sleep(span).await;
        let seen = self.shared.seen.lock();
        (seen.replies, seen.failures)
    }

    /// Discards the recorded replies and failures and starts a new measurement, for example before the servers restart.
    pub fn begin(&mut self) {
        (*self.shared.seen.lock(), self.began) = (Seen::default(), clock::now());
    }

    /// Waits until each client has the first replies to both of its queries.
    pub async fn until_watching(&self) -> Result<StepResult, Error> {
        self.until("first replies", 2 * self.shared.count, |seen| &seen.arrivals).await
    }

    async fn register_large(&self, instances: u32) -> io::Result<()> {
        let writes = stream::iter(0..instances).map(|number| self.write(number, LARGE, "passing"));
        writes.buffer_unordered(WRITERS).try_collect::<Vec<_>>().await.map(drop)
    }

    async fn follow(&mut self, service: &'static str, subscription: Option<Program>) -> Result<StepResult, Error> {
        self.watched = service;
        self.begin();
        for number in 0..self.shared.count {
            self.tasks.spawn(Client::new(number, &self.shared).follow(service, subscription));
        }
        self.until("snapshots", self.shared.count, |seen| &seen.arrivals).await
    }

    async fn write(&self, number: u32, service: &str, status: &str) -> io::Result<u64> {
        let client = Client::new(number, &self.shared);
        let call = client.registration(Some((service, status)));
        let work = async |control| Calls::open(&control).await?.call("Catalog.Register", &call).await;
        timeout(self.shared.step_time_max, with_connection(client.address(), self.shared.server(0), work)).await?
    }

    /// Waits until `of` has recorded `wanted` times, and then until no more arrive for [`QUIET`].
    async fn until(&self, what: &'static str, wanted: u32, of: fn(&Seen) -> &Moments) -> Result<StepResult, Error> {
        loop {
            sleep(POLL).await;
            let seen = self.shared.seen.lock();
            let moments = of(&seen);
            let wanted = wanted as usize;
            let last = moments.values().max().filter(|last| clock::now().since(**last) > QUIET);
            if moments.len() >= wanted
                && let Some(last) = last
            {
                return Ok(StepResult { last: last.since(self.began), failures: seen.failures });
            }
            let limit = self.shared.step_time_max;
            if clock::now().since(self.began) > limit {
                let failure = seen.last_failure.clone();
                return Err(Error::Incomplete { what, got: moments.len(), wanted, limit, failure });
            }
        }
    }
}
