//! Serf's user events and queries: how the rest of the agent sends them, and how it receives them.

use agent_swim::query::{QueryParams, QueryRefusal, QueryResult, ReceivedQuery};
use agent_swim::user_event::{FireEventRefusal, UserEvent};
use tokio::sync::{mpsc, oneshot};

use super::Gossip;
use super::log_lines::{self, Scope};
use super::request::Request;

/// A user event or query from the pool, including this agent's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SerfEvent {
    User(UserEvent),
    /// A query, which no part of this agent answers.
    Query(ReceivedQuery),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    #[error("{0}")]
    Refused(#[from] QueryRefusal),
    #[error("the agent is stopping")]
    Stopping,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FireError {
    #[error("{0}")]
    Refused(#[from] FireEventRefusal),
    #[error("the agent is stopping")]
    Stopping,
}

/// User event that a server fires when it becomes the leader. The payload is its name.
pub const NEW_LEADER: &str = "consul:new-leader";

impl Gossip {
    /// Fires a user event. On return it is queued for the pool and delivered to this agent.
    pub async fn fire(&self, name: String, payload: Vec<u8>) -> Result<(), FireError> {
        let (reply, outcome) = oneshot::channel();
        let sent = self.requests.send(Request::FireEvent { name, payload, reply }).await;
        sent.map_err(|_| FireError::Stopping)?;
        Ok(outcome.await.map_err(|_| FireError::Stopping)??)
    }

    /// Sends a query to the pool and returns when its timeout has passed.
    pub async fn query(&self, params: QueryParams) -> Result<QueryResult, QueryError> {
        let (reply, outcome) = oneshot::channel();
        let sent = self.requests.send(Request::Query { params, reply }).await;
        sent.map_err(|_| QueryError::Stopping)?;
        Ok(outcome.await.map_err(|_| QueryError::Stopping)??)
    }
}

/// Passes events to their reader. Drops and counts them while the reader is slow: the pool's task must not wait.
pub(super) struct SerfEventSender {
    scope: Scope,
    events: mpsc::Sender<SerfEvent>,
}

impl SerfEventSender {
    pub(super) fn new(scope: Scope, events: mpsc::Sender<SerfEvent>) -> Self {
        Self { scope, events }
    }

    pub(super) fn send(&self, event: SerfEvent) {
        if self.events.try_send(event).is_err() && !self.events.is_closed() {
            metrics::counter!("quorate.gossip.user_events_dropped").increment(1);
            log_lines::user_event_dropped(self.scope);
        }
    }
}
