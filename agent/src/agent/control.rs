//! Lets the HTTP API ask the agent to leave or to reload. The API holds a [`Control`];
//! the agent's main loop receives each [`Request`] and answers after it was carried out.

use tokio::sync::{mpsc, oneshot, watch};

use super::error::ReloadError;
use super::quorum::LeaveImpact;

/// A request with the channel for its answer.
pub(super) enum Request {
    /// Leave the cluster and stop. `lose_quorum` permits it even if the other servers lose their quorum.
    Leave { lose_quorum: bool, answer: oneshot::Sender<Result<(), Refused>> },
    /// Reload the configuration, as SIGHUP does.
    Reload { answer: oneshot::Sender<Result<(), Refused>> },
}

/// Why a request was not carried out.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refused {
    #[error("the agent is stopping")]
    Stopping,
    /// Leaving would cost the cluster its quorum, so the agent stays a member.
    #[error("leave refused: {0}; ?lose-quorum=yes insists")]
    LosesQuorum(LeaveImpact),
    #[error(transparent)]
    Reload(#[from] ReloadError),
}

/// The handle for sending requests.
#[derive(Clone)]
pub(super) struct Control {
    requests: mpsc::Sender<Request>,
    pub(super) started_over: watch::Sender<()>,
}

impl Control {
    pub(super) fn new(started_over: watch::Sender<()>) -> (Self, mpsc::Receiver<Request>) {
        let (requests, rx) = mpsc::channel(1);
        (Self { requests, started_over }, rx)
    }

    /// Asks the agent to leave. Returns after it has left the cluster; it stops right after that.
    pub(super) async fn leave(&self, lose_quorum: bool) -> Result<(), Refused> {
        self.send(|answer| Request::Leave { lose_quorum, answer }).await
    }

    /// Returns after the new configuration was applied.
    pub(super) async fn reload(&self) -> Result<(), Refused> {
        self.send(|answer| Request::Reload { answer }).await
    }

    async fn send(&self, make: impl FnOnce(oneshot::Sender<Result<(), Refused>>) -> Request) -> Result<(), Refused> {
        let (answer, answered) = oneshot::channel();
        self.requests.send(make(answer)).await.map_err(|_| Refused::Stopping)?;
        answered.await.unwrap_or(Err(Refused::Stopping))
    }
}
