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
use crate::requests::wire::Response;
use crate::requests::{Error, RaftPeers, Reply};

/// The reply to a call.
pub(crate) fn of_call<R: Read>(response: Response) -> Result<Reply<LazyAnswer<R>>, Error> {
    let Response::Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag } = response else {
        return Err(mismatch());
    };
    Ok(Reply { index, answer: LazyAnswer::Encoded(answer), known_leader, last_contact_ms, is_filtered, etag })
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
