//! PURE: takes from a response the reply that its request expects. Only here can a reply be of the wrong type.

use std::sync::Arc;

use agent_store::command::{AclOutcome, Outcome, TxnOutcome};
use agent_store::query::{AclPolicy, AclRoleRow, AclTokenRow, Session};
use bytes::Bytes;
use shared_api::ca::IssuedCert;
use shared_api::kv_history::RestorePlan;
use shared_api::login::{AuthMethod, BindingRule};
use shared_api::operator::OperatorHealth;
use uuid::Uuid;

use crate::requests::calls::Read;
use crate::requests::operations::raft::RaftPeers;
use crate::requests::operations::snapshot::OpenedSnapshot;
use crate::requests::wire::{Response, released};
use crate::requests::writes::acl::{AlreadyBootstrapped, Bootstrapped};
use crate::requests::{Error, LazyAnswer, Reply};

/// A reply that one variant of the wire's enum `W` carries.
pub trait Expected<W>: Sized {
    fn take(from: W) -> Result<Self, Error>;
}

/// The reply to a call.
pub(crate) fn reply<R: Read>(response: Response) -> Result<Reply<LazyAnswer<R>>, Error> {
    match response {
        Response::Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag, rest } => {
            let answer = match rest {
                Some(rest) => LazyAnswer::Partial { first: answer, rest },
                None => LazyAnswer::Encoded(answer),
            };
            Ok(Reply { index, answer, known_leader, last_contact_ms, is_filtered, etag })
        }
        Response::Read { index, answer, known_leader, last_contact_ms } => {
            let answer = LazyAnswer::Ready { answer: released::reply(answer).ok_or_else(mismatch)?, weight: 0 };
            Ok(Reply { index, known_leader, last_contact_ms, ..Reply::without_index(answer) })
        }
        _ => Err(mismatch()),
    }
}

macro_rules! expected {
    ($wire:ty { $($reply:ty { $($pattern:pat => $value:expr),+ $(,)? })+ }) => {
        $(impl Expected<$wire> for $reply {
            fn take(from: $wire) -> Result<Self, Error> {
                match from {
                    $($pattern => $value,)+
                    _ => Err(mismatch()),
                }
            }
        })+
    };
}

expected!(Response {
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
    Reply<OpenedSnapshot> {
        Response::SnapshotOpened { server, id, index, known_leader, last_contact_ms } => {
            let answer = OpenedSnapshot { server, id, close: None };
            Ok(Reply { index, known_leader, last_contact_ms, ..Reply::without_index(answer) })
        }
    }
});

expected!(Outcome {
    Option<bool> { Outcome::Done => Ok(None), Outcome::Cas(is_met) => Ok(Some(is_met)) }
    Option<Uuid> { Outcome::Done => Ok(None), Outcome::Created(id) => Ok(Some(id)) }
    Option<RestorePlan> { Outcome::Done => Ok(None), Outcome::KeysRestored(plan) => Ok(Some(*plan)) }
    TxnOutcome { Outcome::Txn(outcome) => Ok(*outcome) }
    AclTokenRow { Outcome::Acl(outcome) => Self::take(*outcome) }
    Arc<AclPolicy> { Outcome::Acl(outcome) => Self::take(*outcome) }
    AclRoleRow { Outcome::Acl(outcome) => Self::take(*outcome) }
    Arc<AuthMethod> { Outcome::Acl(outcome) => Self::take(*outcome) }
    Arc<BindingRule> { Outcome::Acl(outcome) => Self::take(*outcome) }
    Bootstrapped { Outcome::Acl(outcome) => Self::take(*outcome) }
});

expected!(AclOutcome {
    AclTokenRow { AclOutcome::Token(token) => Ok(token) }
    Arc<AclPolicy> { AclOutcome::Policy(policy) => Ok(policy) }
    AclRoleRow { AclOutcome::Role(role) => Ok(role) }
    Arc<AuthMethod> { AclOutcome::AuthMethod(method) => Ok(method) }
    Arc<BindingRule> { AclOutcome::BindingRule(rule) => Ok(rule) }
    Bootstrapped {
        AclOutcome::Token(token) => Ok(Ok(token)),
        AclOutcome::Bootstrapped { reset_index } => Ok(Err(AlreadyBootstrapped { reset_index })),
    }
});

pub(crate) fn mismatch() -> Error {
    Error::Unreachable("the server answered another request than was sent".to_owned())
}
