//! Counts the requests that arrive by RPC, from our clients and from HashiCorp's, and notes those that ACLs refuse.

use std::net::IpAddr;
use std::time::Duration;

use shared_api::self_test::{Outcome, RPC_METHOD};

use super::subject::{lacked_permission, text_at};
use super::{Attempt, Counted, Direction, Source, Subject, Target};
use crate::acl::identity::Identity;
use crate::requests::Error;
use crate::requests::operations::changes::ListChanges;
use crate::requests::operations::session::RENEW;
use crate::requests::wire::Request;
use crate::requests::wire::sent_change::SentChange;
use crate::routing::call_table;
use crate::routing::router::Router;
use crate::traffic::Traffic;

/// A read whose arguments are longer than this is counted without its subject.
const ARGUMENT_BYTES_MAX: usize = 192;

/// A read of one of our clients, which is counted when the size of its reply is known. It copies the arguments, since
/// the message would hold the buffer of its connection during a blocking query.
pub(crate) struct SentRead {
    method: &'static str,
    arguments: [u8; ARGUMENT_BYTES_MAX],
    bytes: usize,
}

impl SentRead {
    /// Describes a read for counting. None for a write, and for the parts of a request that is counted elsewhere.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let method = match request {
            Request::Call { method, .. } if method == ListChanges::METHOD => ListChanges::METHOD,
            Request::Call { method, .. } => call_table::find(method)?.method,
            Request::RaftPeers { .. } => "Operator.RaftGetConfiguration",
            Request::Health => "Operator.ServerHealth",
            Request::RenewSession(_) => RENEW,
            Request::OpenSnapshot { .. } => "Snapshot.Save",
            Request::Replication => "ACL.ReplicationStatus",
            Request::Ca(_)
            | Request::Login(_)
            | Request::Operate(_)
            | Request::ReadSnapshot { .. }
            | Request::RemovePeer(_)
            | Request::WithToken { .. }
            | Request::Write(_)
            | Request::WriteOnce(..) => return None,
        };
        let sent = if let Request::Call { arguments, .. } = request { &arguments[..] } else { &[] };
        let mut arguments = [0; ARGUMENT_BYTES_MAX];
        if let Some(room) = arguments.get_mut(..sent.len()) {
            room.copy_from_slice(sent);
        }
        Some(Self { method, arguments, bytes: sent.len() })
    }
}

impl Traffic<'_> {
    pub(crate) fn count_sent_read(&self, peer: IpAddr, read: &SentRead, reply_bytes: usize) {
        let bytes = read.bytes + reply_bytes;
        if let Some(sample) = self.sample(Direction::Read, bytes) {
            let subject = read.arguments.get(..read.bytes).and_then(Subject::in_own_call);
            self.count(sample, Counted { operation: read.method, subject, source: Source::Agent(peer), bytes });
        }
    }

    /// Counts a message of one of our clients, if it asks for a change.
    pub(crate) fn count_sent_change(&self, peer: IpAddr, message: &[u8]) {
        let bytes = message.len();
        if let Some(sample) = self.sample(Direction::Write, bytes)
            && let Some(SentChange { method, arguments, .. }) = SentChange::of(message)
        {
            let subject = Subject::in_consul_call(method, &arguments);
            self.count(sample, Counted { operation: method, subject, source: Source::Agent(peer), bytes });
        }
    }

    /// Records a failed call of a Quorate client, if ACLs have refused it. `read` is None for a call that is no read.
    pub(crate) fn note_failed_call(&self, peer: IpAddr, read: Option<&SentRead>, error: &Error) {
        self.note_denial(peer, read.map_or("write", |read| read.method), error);
    }

    /// Returns a router with the token in the arguments of a call of Consul's RPC.
    fn sender_of(&self, arguments: &[u8]) -> Router {
        self.router.with_identity(Identity::sent(&text_at(arguments, "Token").unwrap_or_default(), None))
    }

    /// Records a failed call of Consul's RPC, if ACLs have refused it. The token is in its arguments.
    pub fn note_failed_consul_call(&self, peer: IpAddr, method: &'static str, arguments: &[u8], error: &Error) {
        let router = &self.sender_of(arguments);
        Traffic { router, ..*self }.note_denial(peer, method, error);
    }

    /// Records a call that ACLs have refused, for this server's self-test. Only the client logs a denial, and its log
    /// is out of reach when its HTTP API listens on loopback.
    fn note_denial(&self, peer: IpAddr, method: &str, error: &Error) {
        let (code, cause) = match error.origin() {
            Error::AclNotFound(_) => (crate::requests::ACL_NOT_FOUND, ""),
            Error::PermissionDenied(denial) => ("Permission denied", denial.cause()),
            _ => return,
        };
        let attempt = || Attempt {
            method: RPC_METHOD.to_owned(),
            client: peer,
            target: Target::new(method, ""),
            subjects: Vec::new(),
            outline: Target::new(method, ""),
        };
        let describe = || (attempt(), code.to_owned());
        self.add_miss(Outcome::Failed, Duration::ZERO, true, &describe, &|| lacked_permission(cause));
    }

    /// Counts a call of Consul's RPC, with the token in its arguments.
    pub fn count_consul_call(
        &self,
        peer: IpAddr,
        (method, direction): (&'static str, Direction),
        arguments: &[u8],
        reply_bytes: usize,
    ) {
        let bytes = arguments.len() + reply_bytes;
        if let Some(sample) = self.sample(direction, bytes) {
            let subject = Subject::in_consul_call(method, arguments);
            let caller = Traffic { router: &self.sender_of(arguments), ..*self };
            caller.count(sample, Counted { operation: method, subject, source: Source::Agent(peer), bytes });
        }
    }
}
