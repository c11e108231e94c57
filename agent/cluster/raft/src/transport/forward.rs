//! Has an operation executed by the leader: here when this server leads, else on the leader, which may change
//! meanwhile.

use std::time::Duration;

use agent_rpc::{Error, Priority, RefusalCode};
use agent_runtime::clock;
use shared_events::{RaftState, Role};
use tokio::time::timeout;
use uuid::Uuid;

use super::message::{Message, Response};
use super::request::{self, RequestError};
use crate::membership::changes::{ChangeError, Reconfiguration};
use crate::membership::operator::Operation;
use crate::types::ServerId;

/// The time limit of a forwarded operation. A membership change takes two entries, and a transfer the election of
/// another leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause between two attempts while there is no leader or another change is under way.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Has the leader execute an operation. Waits up to `hold` while there is no leader or another change is under way.
pub(crate) async fn operate(
    raft: &Reconfiguration,
    operation: Operation,
    hold: Duration,
) -> Result<String, ChangeError> {
    let until = clock::now() + hold;
    let mut state = raft.state.clone();
    loop {
        let current = state.borrow_and_update().clone();
        let result = match leader_of(&current) {
            Some(_) if current.role == Role::Leader => raft.execute(operation).await,
            Some(leader) => execute_on(raft, leader, operation).await,
            None => Err(ChangeError::NotLeader),
        };
        match result {
            Err(error @ (ChangeError::NotLeader | ChangeError::Busy)) if clock::now() < until => {
                // Raft has ended here: the state will not change any more.
                if let Ok(Err(_)) = timeout(RETRY_INTERVAL, state.changed()).await {
                    return Err(error);
                }
            }
            result => return result,
        }
    }
}

fn leader_of(state: &RaftState) -> Option<ServerId> {
    Some(state.leader_id.as_ref()?.parse::<Uuid>().ok()?.into())
}

async fn execute_on(raft: &Reconfiguration, leader: ServerId, operation: Operation) -> Result<String, ChangeError> {
    let Some(address) = raft.peers.address_of(leader) else { return Err(ChangeError::NotLeader) };
    let message = Message::Operate(operation);
    let limit = REQUEST_TIMEOUT + 4 * raft.timing.current().replication();
    match request::send(&raft.pool, Priority::Urgent, (leader, address), message, limit).await {
        Ok(Response::Operation(result)) => result.into(),
        Ok(_) => Err(ChangeError::Unknown("the response does not fit the request".to_owned())),
        Err(RequestError::Rpc(Error::NeverSent { .. })) => Err(ChangeError::NotLeader),
        Err(RequestError::Rpc(Error::Refused { refusal, .. })) if refusal.code == RefusalCode::WrongServer => {
            Err(ChangeError::NotLeader)
        }
        Err(error) => Err(ChangeError::Unknown(error.to_string())),
    }
}
