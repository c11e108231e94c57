//! Views: copies of a service's health on a client, which a subscription keeps current (`use_streaming_backend`).
//!
//! `agent-cache` subscribes, and `agent-consul-rpc` is the server's end. A view has no errors: where it cannot answer,
//! its reader asks the servers as it would without one.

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

/// The greatest age that a view's state can have. A view does not learn the age of its server's state, but leaves a
/// server before that state is this old.
pub const VIEW_AGE_MAX: Duration = STATE_AGE_MAX.saturating_add(Duration::from_secs(2));

/// The views of an agent.
pub trait ViewSource: Send + Sync {
    /// Returns the view for the token of `backend`, and subscribes if there is none.
    fn open(&self, backend: &Backend, query: HealthQuery) -> Option<View>;
}

/// The functions by which a read is answered from a view, a client's streamed copy of a service's instances.
pub struct FromView<R: Read> {
    pub query: fn(&R) -> HealthQuery,
    pub answer: fn(&R, Vec<InstanceHealth>) -> R::Reply,
}

impl<R: Read> FromView<R> {
    pub fn reply(&self, call: &R, state: &ViewState) -> Reply<R::Reply> {
        state.clone().map(|instances| (self.answer)(call, instances))
    }
}

/// The content of a view between two updates. Each state has a tag of its own.
pub type ViewState = Reply<Vec<InstanceHealth>>;

/// A reader's handle of a view, which keeps the view from expiring. The handle has no state while no server confirms
/// one, and closes when the view ends.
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
            // The view's server may be a follower that lags behind the index that the caller has from the leader. The
            // servers are asked in that case.
            Some(state) if state.known_leader && state.index >= options.min_index => Viewed::Answer(state),
            _ => Viewed::AskServers { wait: PROBE_WAIT },
        }
    }

    /// Waits until the view has passed `min_index`. None if the view has ended, or may never reach that index.
    async fn until_changed(&mut self, backend: &Backend, min_index: u64) -> Option<()> {
        let first = self.current().await?.index;
        if first < min_index && backend.older_state_wait().is_some() {
            return None;
        }
        // The index goes back when servers with an older state take over.
        let unchanged = first..=min_index;
        while unchanged.contains(&self.current().await?.index) {
            self.0.changed().await.ok()?;
        }
        Some(())
    }
}

impl Backend {
    /// Sets the source of views, which lets this client stream the health of services. Further calls have no effect.
    pub fn set_view_source(&self, source: Box<dyn ViewSource>) {
        let _ = self.servers.view_source().set(source);
    }

    /// Returns the view for a query and the token of this backend. None if there is no view, so that the caller sends a
    /// blocking query instead.
    pub fn view(&self, query: HealthQuery) -> Option<View> {
        // Other datacenters have no views: whole replies would cross the WAN anyway, and nothing signals the change of
        // a token there.
        if self.is_remote() {
            return None;
        }
        self.servers.view_source().get()?.open(self, query)
    }

    /// The servers to subscribe at, in the order of the rotation.
    pub fn view_servers(&self) -> Vec<SocketAddr> {
        self.servers.addresses_for(VIEW_FORMAT)
    }

    /// Moves a server to the end of the rotation, so that requests try the other servers first.
    pub fn demote_server(&self, address: SocketAddr) {
        self.servers.demote(address);
    }

    /// Moves requests from a server whose state is not current to one with a better state, if there is one.
    pub fn leave_outdated_server(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        self.servers.leave_for_better(address).boxed()
    }
}
