//! Views: copies of a service's health on a client, which a subscription keeps current (`use_streaming_backend`).
//!
//! `agent-cache` subscribes, and `agent-consul-rpc` is the server's end. A view has no errors: where it cannot answer,
//! its reader asks the servers as it would without one.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::backend::Backend;
use crate::requests::STATE_AGE_MAX;

pub use crate::requests::calls::health::HealthQuery;
pub use crate::requests::wire::views::{Edit, MessageError, SUBSCRIBE_VIEW, ViewRequest, ViewUpdate};

/// The greatest age that a view's state can have. A view does not learn the age of its server's state, but leaves a
/// server before that state is this old.
pub const VIEW_AGE_MAX: Duration = STATE_AGE_MAX.saturating_add(Duration::from_secs(2));

impl Backend {
    /// The servers to subscribe at, in the order of the rotation.
    pub fn view_servers(&self) -> Vec<SocketAddr> {
        self.servers().quorate_addresses()
    }

    /// Signals each server that joins or returns, which should get its share of the views.
    pub fn server_arrivals(&self) -> watch::Receiver<()> {
        self.servers().arrivals()
    }

    /// Returns once this agent is a follower that trails its leader. Views answer blocking queries that are not stale,
    /// so they must then move to another server.
    pub async fn until_trailing(&self) {
        match self.local_server() {
            Some(server) => server.until_trailing().await,
            None => std::future::pending().await,
        }
    }

    /// Returns when a request of this client has got no answer from any server. A blocking query does not show that,
    /// since it is retried for the whole of its wait.
    pub async fn until_unanswered(&self) {
        self.servers().until_unanswered().await;
    }

    /// Moves a server to the end of the rotation, so that requests try the other servers first.
    pub fn demote_server(&self, address: SocketAddr) {
        self.servers().demote(address);
    }

    /// Moves requests from a server whose state is not current to one with a better state, if there is one.
    pub fn leave_outdated_server(&self, address: SocketAddr) -> BoxFuture<'_, ()> {
        self.servers().leave_for_better(address).boxed()
    }
}
