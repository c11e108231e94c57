//! Operations that operators, and servers that leave, request from the leader: their format between servers, and their
//! execution on the leader. `transport::forward` finds the leader.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::changes::{ChangeError, Reconfiguration};

/// A change that the leader is asked to make. The names of the variants are on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Removes the server with this ID from the configuration.
    Remove(u128),
    /// Transfers the leadership to this voter, or to the one with the longest log.
    Transfer(Option<u128>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum OperationResult {
    /// The operation succeeded. For a transfer, the text is the name of the new leader.
    Done(String),
    NotLeader,
    Busy,
    Refused(String),
    Unknown(String),
}

impl From<Result<String, ChangeError>> for OperationResult {
    fn from(result: Result<String, ChangeError>) -> Self {
        match result {
            Ok(name) => Self::Done(name),
            Err(ChangeError::NotLeader) => Self::NotLeader,
            Err(ChangeError::Busy) => Self::Busy,
            Err(ChangeError::Refused(text)) => Self::Refused(text),
            Err(ChangeError::Unknown(text)) => Self::Unknown(text),
        }
    }
}

impl From<OperationResult> for Result<String, ChangeError> {
    fn from(result: OperationResult) -> Self {
        match result {
            OperationResult::Done(name) => Ok(name),
            OperationResult::NotLeader => Err(ChangeError::NotLeader),
            OperationResult::Busy => Err(ChangeError::Busy),
            OperationResult::Refused(text) => Err(ChangeError::Refused(text)),
            OperationResult::Unknown(text) => Err(ChangeError::Unknown(text)),
        }
    }
}

impl Reconfiguration {
    /// Executes `operation` if this server leads. A leader that is to be removed transfers the leadership first, and
    /// the new leader removes it.
    pub(crate) async fn execute(&self, operation: Operation) -> Result<String, ChangeError> {
        let own = self.core.node_id();
        match operation {
            Operation::Remove(id) if id == own.0 => {
                // The last leader may be leaving too, and gets the time to ask for its removal. Otherwise the two would
                // hand the leadership back and forth.
                tokio::time::sleep(self.heartbeat_interval()).await;
                self.transfer_leadership(None).await?;
                Err(ChangeError::NotLeader)
            }
            Operation::Remove(id) => self.remove(Uuid::from_u128(id)).await.map(|()| String::new()),
            Operation::Transfer(to) => self.transfer_leadership(to.map(Uuid::from_u128)).await,
        }
    }
}
