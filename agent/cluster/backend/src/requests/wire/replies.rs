//! PURE: the replies that responses carry.

use std::sync::Arc;

use agent_store::command::Outcome;
use agent_store::query::{AclTokenRow, Session};
use bytes::Bytes;
use shared_api::ca::IssuedCert;
use shared_api::operator::OperatorHealth;

use crate::requests::calls::Read;
use crate::requests::calls::lazy_answer::LazyAnswer;
use crate::requests::expected::{carried_by, mismatch};
use crate::requests::wire::{Response, released};
use crate::requests::{Error, RaftPeers, Reply};

/// The reply to a call.
pub(crate) fn of_call<R: Read>(response: Response) -> Result<Reply<LazyAnswer<R>>, Error> {
    match response {
        Response::Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag } => {
            let answer = LazyAnswer::Encoded(answer);
            Ok(Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag })
        }
        Response::Read { index, answer, known_leader, last_contact_ms } => {
            let answer = LazyAnswer::Ready { answer: released::reply(answer).ok_or_else(mismatch)?, weight: 0 };
            Ok(Reply { index, known_leader, last_contact_ms, ..Reply::without_index(answer) })
        }
        _ => Err(mismatch()),
    }
}

carried_by!(Response {
    (u64, Outcome) { Response::Written { index, outcome } => Ok((index, outcome)) }
    RaftPeers { Response::RaftPeers(peers) => Ok(peers) }
    IssuedCert { Response::Issued(issued) => Ok(*issued) }
    shared_api::acl::Replication { Response::Replication(status) => Ok(*status) }
    String { Response::Text(text) => Ok(text) }
    OperatorHealth { Response::Health(health) => Ok(health) }
    Option<Arc<Session>> { Response::Session(session) => Ok(session) }
    Option<Bytes> { Response::SnapshotChunk(chunk) => Ok(chunk) }
    () { Response::Text(_) | Response::Written { .. } => Ok(()) }
    AclTokenRow { Response::Written { outcome, .. } => Self::take(outcome) }
});
