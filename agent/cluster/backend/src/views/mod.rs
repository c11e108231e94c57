//! Views: copies of a service's health on a client, which a subscription keeps current (`use_streaming_backend`).
//!
//! `agent-views` subscribes, and `agent-consul-rpc` is the server's end. A view has no errors: where it cannot answer, its
//! reader asks the servers as it would without one.

mod message;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_store::query::InstanceHealth;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::calls::Read;
use crate::routing::deadlines::PROBE_WAIT;
use crate::{Backend, JITTER_FRACTION, ReadOptions, Reply, STATE_AGE_MAX};

pub use self::message::{Edit, HealthQuery, MessageError, SUBSCRIBE_VIEW, ViewRequest, ViewUpdate};

/// Servers that read this format of the state serve [`SUBSCRIBE_VIEW`].
const VIEW_FORMAT: u32 = 5;

/// A view leaves its server before it is this old. Until then it does not learn the age of that server's state.
pub const VIEW_AGE_MAX: Duration = STATE_AGE_MAX.saturating_add(Duration::from_secs(2));

/// The views of an agent.
pub trait ViewSource: Send + Sync {
    /// Returns the view for the token of `backend`, and subscribes if there is none.
    fn open(&self, backend: &Backend, query: HealthQuery) -> Option<View>;
}

/// How a view answers a read.
pub struct FromView<R: Read> {
    pub query: fn(&R) -> HealthQuery,
    pub answer: fn(&R, Vec<InstanceHealth>) -> R::Reply,
}

/// The content of a view between two updates.
pub struct ViewState {
    /// Unique among all views of this agent, and growing. The index is not: tokens get different answers at one index.
    pub version: u64,
    pub reply: Reply<Vec<InstanceHealth>>,
}

impl ViewState {
    pub fn reply_to<R: Read>(&self, call: &R, from_view: &FromView<R>) -> Reply<R::Reply> {
        self.reply.clone().map(|instances| (from_view.answer)(call, instances))
    }
}

/// A reader's handle, which keeps the view from expiring. It has no state while no server confirms one, and closes when
/// the view ends.
pub struct View(pub watch::Receiver<Option<Arc<ViewState>>>);

/// The outcome of a blocking query on a view.
pub enum Viewed {
    Answer(Arc<ViewState>),
    /// The query goes to the servers, with the rest of its wait.
    AskServers {
        wait: Duration,
    },
}

impl View {
    /// Waits for a state. None: the view has ended.
    pub async fn current(&mut self) -> Option<Arc<ViewState>> {
        self.0.wait_for(Option::is_some).await.ok()?.clone()
    }

    pub async fn block(mut self, backend: &Backend, options: ReadOptions) -> Viewed {
        let wait = backend.options().wait(options.wait);
        let until = clock::now() + wait;
        let jitter = (wait / JITTER_FRACTION).mul_f64(SmallRng::from_os_rng().random());
        if timeout(wait + jitter, self.until_changed(backend, options.min_index)).await == Ok(None) {
            return Viewed::AskServers { wait: until.since(clock::now()).max(PROBE_WAIT) };
        }
        match self.0.borrow().clone() {
            // A follower may lag behind the index that the caller has from the leader.
            Some(state) if state.reply.known_leader && state.reply.index >= options.min_index => Viewed::Answer(state),
            _ => Viewed::AskServers { wait: PROBE_WAIT },
        }
    }

    /// None: the view has ended, or may never reach the index.
    async fn until_changed(&mut self, backend: &Backend, min_index: u64) -> Option<()> {
        let first = self.current().await?.reply.index;
        if first < min_index && backend.older_state_wait().is_some() {
            return None;
        }
        // The index goes back when servers with an older state take over.
        let unchanged = first..=min_index;
        while unchanged.contains(&self.current().await?.reply.index) {
            self.0.changed().await.ok()?;
        }
        Some(())
    }
}

impl Backend {
    /// Lets this client stream. Further calls have no effect.
    pub fn set_view_source(&self, source: Box<dyn ViewSource>) {
        let _ = self.servers.view_source().set(source);
    }

    /// None: a blocking query has to watch.
    pub fn view(&self, query: HealthQuery) -> Option<View> {
        // Whole replies would cross the WAN all the same, and nothing signals the change of a token there.
        self.servers.view_source().get().filter(|_| !self.is_remote())?.open(self, query)
    }

    /// The servers to subscribe at, in the order of the rotation.
    pub fn view_servers(&self) -> Vec<SocketAddr> {
        self.servers.addresses_for(VIEW_FORMAT)
    }

    /// Lets requests try the other servers first.
    pub fn demote_server(&self, address: SocketAddr) {
        self.servers.demote(address);
    }

    /// Moves requests from a server whose state is not current to one with a better state, if there is one.
    pub fn leave_outdated_server(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        self.servers.leave_for_better(address).boxed()
    }
}
