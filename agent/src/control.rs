//! Lets the HTTP API ask the agent to leave or to reload. The API holds a [`Control`]; the root receives each
//! [`Request`] and answers after it was carried out.

use tokio::sync::{mpsc, oneshot};

/// Waiting requests. Further ones are refused.
const QUEUE_LENGTH: usize = 8;

/// A request with the channel for its answer.
#[derive(Debug)]
pub(crate) enum Request {
    /// Leave the cluster and stop. `lose_quorum` permits it even if the other servers lose their quorum.
    Leave { lose_quorum: bool, answer: oneshot::Sender<Result<(), Refused>> },
    /// Reload the configuration, as SIGHUP does.
    Reload { answer: oneshot::Sender<Result<(), Refused>> },
}

/// The request was not carried out and nothing changed. The text gives the reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Refused(pub String);

/// The handle for sending requests.
#[derive(Clone, Debug)]
pub(crate) struct Control {
    requests: mpsc::Sender<Request>,
}

impl Control {
    pub(crate) fn new() -> (Self, mpsc::Receiver<Request>) {
        let (requests, rx) = mpsc::channel(QUEUE_LENGTH);
        (Self { requests }, rx)
    }

    /// Returns after the agent has left the cluster. It stops right after that.
    pub(crate) async fn leave(&self, lose_quorum: bool) -> Result<(), Refused> {
        self.send(|answer| Request::Leave { lose_quorum, answer }).await
    }

    /// Returns after the new configuration was applied.
    pub(crate) async fn reload(&self) -> Result<(), Refused> {
        self.send(|answer| Request::Reload { answer }).await
    }

    async fn send(&self, make: impl FnOnce(oneshot::Sender<Result<(), Refused>>) -> Request) -> Result<(), Refused> {
        let (answer, answered) = oneshot::channel();
        self.requests.try_send(make(answer)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Refused(format!("{QUEUE_LENGTH} requests are already waiting")),
            mpsc::error::TrySendError::Closed(_) => Refused("the agent is stopping".to_owned()),
        })?;
        answered.await.unwrap_or_else(|_| Err(Refused("the agent is stopping".to_owned())))
    }
}
