//! Moves a client away from a server that has fallen silent or is cut off from the leader, long before gossip or TCP
//! would tell.
//!
//! A request that is slow begins a probe. The client leaves its server only for one that does better, so it stays on a
//! slow link, during an election and while its own network is away.

use std::net::SocketAddr;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::requests::NETWORK_TIME_MAX;
use crate::routing::server_choice::{ask, has_current_state};
use crate::routing::server_pool::ServerPool;

/// The wait for a response before each next step: the probe, its ping, and its question to the other servers.
const PATIENCE: Duration = Duration::from_millis(250);

/// Watches whether the probe has moved the client. None until it has ended.
type Verdict = watch::Receiver<Option<bool>>;

/// The latest probe, which all requests to its server share.
pub(super) struct Probes {
    latest: Mutex<Option<(SocketAddr, Verdict)>>,
    tasks: Tasks,
}

impl Probes {
    pub(super) fn new(tasks: &Tasks) -> Self {
        Self { latest: Mutex::default(), tasks: tasks.clone() }
    }

    /// Probes `own` for as long as its response is overdue, after the `wait` of a blocking query. Returns once the
    /// client has left that server.
    pub(super) async fn until_left(&self, servers: &ServerPool, own: SocketAddr, wait: Duration) {
        let mut pause = wait + PATIENCE;
        loop {
            sleep(pause).await;
            if self.has_left(servers, own).boxed().await {
                return;
            }
            pause = PATIENCE;
        }
    }

    async fn has_left(&self, servers: &ServerPool, own: SocketAddr) -> bool {
        let mut verdict = self.join_or_begin(servers, own);
        verdict.wait_for(Option::is_some).await.is_ok_and(|has_left| *has_left == Some(true))
    }

    fn join_or_begin(&self, servers: &ServerPool, own: SocketAddr) -> Verdict {
        let mut latest = self.latest.lock();
        let is_valid = |(probed, verdict): &&(SocketAddr, Verdict)| *probed == own && verdict.has_changed().is_ok();
        if let Some((_, verdict)) = latest.as_ref().filter(is_valid) {
            return verdict.clone();
        }
        let (sender, verdict) = watch::channel(None);
        let servers = servers.clone();
        self.tasks.spawn_until_end("probe the server", async move {
            let has_left = timeout(NETWORK_TIME_MAX, probe(&servers, own)).await.unwrap_or(false);
            sender.send_replace(Some(has_left));
            // The verdict also holds for the requests that were sent just before it.
            sleep(PATIENCE).await;
        });
        *latest = Some((own, verdict.clone()));
        verdict
    }
}

/// Moves the client if another server does better than `own`, and returns whether it has.
async fn probe(servers: &ServerPool, own: SocketAddr) -> bool {
    match timeout(PATIENCE, ask(servers, own)).await {
        Ok(Some(reply)) if has_current_state(&reply) => false,
        Ok(_) => {
            servers.leave_for_better(own).await;
            servers.first().is_some_and(|first| first.address != own)
        }
        // The question may wait behind a large request, so the ping has a connection of its own.
        Err(_) => tokio::select! {
            biased;
            true = servers.answers_ping(own) => false,
            other = much_quicker_server(servers, own) => other.inspect(|other| servers.move_to(*other)).is_some(),
        },
    }
}

/// Returns the first other server that answers, once `own` has had more than twice its time. None if `own` is heard
/// meanwhile: its replies then fill the link, and the ping may be lost among them.
async fn much_quicker_server(servers: &ServerPool, own: SocketAddr) -> Option<SocketAddr> {
    let pinged_at = clock::now();
    sleep(PATIENCE).await;
    let start = clock::now();
    let others = servers.quorate_addresses().into_iter().filter(|address| *address != own);
    let mut answers: FuturesUnordered<_> =
        others.map(|address| async move { ask(servers, address).await.map(|_| address) }).collect();
    while let Some(answer) = answers.next().await {
        if answer.is_some() {
            sleep(clock::now().since(start)).await;
            return answer.filter(|_| !servers.connections().has_heard(own, clock::now().since(pinged_at)));
        }
    }
    None
}
