//! PURE: the wire format of requests between agents and of their responses.
//!
//! The names of variants and fields are the format.

pub(crate) mod compatibility;
pub(crate) mod replies;
pub(crate) mod sent_change;
pub(crate) mod views;

use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_store::command::{EncodedCommand, FORMAT_MIN, Outcome, Secret, WriteId};
use agent_store::query::Session;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_acl::Denial;
use shared_api::acl::Replication;
use shared_api::ca::{Configuration, IssuedCert};
use shared_api::login::Login;
use shared_api::operator::OperatorHealth;
use uuid::Uuid;

use crate::requests::rows::KnownRows;
use crate::requests::{
    Consistency, ETag, Error, Execution, HOPS_MAX, PeerSelector, RaftPeers, ReadOptions, Reuse, Throttled, UNRESOLVED,
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Envelope {
    /// A server forwards the request to the one that it takes for the leader.
    pub(crate) from_server: bool,
    /// The sender's cluster. Another cluster's server may have taken over an address before gossip reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<Uuid>,
    /// The request comes from the console, and is not counted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_console: bool,
    /// The request refreshes an entry of the agent cache.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_cache: bool,
    pub(crate) request: Request,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Request {
    Write(EncodedCommand),
    /// Reads the leader and the members of the Raft configuration, as the leader knows them. Any server answers a stale
    /// read.
    RaftPeers {
        stale: bool,
    },
    /// A change of the Raft configuration, or a transfer of the leadership.
    Operate(agent_raft::Operation),
    /// Removes the server from the Raft configuration.
    RemovePeer(PeerSelector),
    /// Autopilot's health report, which the leader makes.
    Health,
    /// Starts the TTL of a session again, which the leader counts.
    RenewSession(Uuid),
    /// Starts to read an archive of the leader's state, or with `stale` of any server's.
    OpenSnapshot {
        stale: bool,
    },
    /// Reads the next chunk of an archive, or the last chunk again. Only the server that opened the archive can answer.
    ReadSnapshot {
        id: Uuid,
        number: u32,
    },
    /// Wraps a request with the token whose permissions it has; an empty one is the anonymous token.
    WithToken {
        token: Secret,
        /// The prepared query whose execution this request is a part of.
        executes: Option<Uuid>,
        request: Box<Self>,
        /// The name under which the prepared query is executed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        query_name: Option<String>,
    },
    /// Any read of the table of calls, answered with `Reply`.
    Call {
        method: String,
        /// The call, encoded like a message.
        arguments: Bytes,
        consistency: Consistency,
        min_index: u64,
        wait_ms: u64,
        /// The tags of the answers that the sender has, like `If-None-Match`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        known: Vec<ETag>,
        /// The rows that the sender has.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rows: Option<Box<KnownRows>>,
    },
    /// A login, which is answered with the new token as its outcome.
    Login(Box<Login>),
    Ca(CaRequest),
    /// The state of the replication from the primary datacenter.
    Replication,
    /// A write that may be repeated with this ID.
    WriteOnce(WriteId, EncodedCommand),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum CaRequest {
    Create,
    Configure(Box<Configuration>),
    Sign(String),
    SignIntermediate(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Response {
    Written {
        index: u64,
        outcome: Outcome,
    },
    RaftPeers(RaftPeers),
    Failed {
        hops: u8,
        error: WireError,
        /// The cause of a denial, the longer text of `AclNotFound`, or the mark of an unresolved token.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        cause: String,
        /// The kind of rate limit that has refused the request.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        throttled: Option<Throttled>,
    },
    /// Any reply that is one text.
    #[serde(rename = "Operated")]
    Text(String),
    Health(OperatorHealth),
    /// A renewed session. None if the session does not exist.
    Session(Option<Arc<Session>>),
    SnapshotOpened {
        /// The ID of the server that has opened the archive.
        server: Uuid,
        id: Uuid,
        index: u64,
        known_leader: bool,
        last_contact_ms: u64,
    },
    /// The next chunk of an archive. None at its end.
    SnapshotChunk(Option<Bytes>),
    Reply {
        index: u64,
        /// The reply of the call, encoded like a message. Empty if the request has `etag` among its known tags.
        answer: Bytes,
        known_leader: bool,
        last_contact_ms: u64,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_filtered: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        etag: Option<ETag>,
    },
    Issued(Box<IssuedCert>),
    Replication(Box<Replication>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum WireError {
    NoLeader,
    NoServers,
    NotLeader,
    OutcomeUnknown(String),
    Refused(String),
    TooManyWaiting(u64),
    Unreachable(String),
    PermissionDenied,
    AclNotFound,
    // These are only in the response to `Request::WriteOnce`.
    WriteIdRefused,
    RefusedForGood(String),
}

// The codecs are large. In functions of their own they are compiled once, not in each package that awaits a request.
impl Envelope {
    pub(crate) fn encode(&self) -> Bytes {
        payload::encode(self)
    }
}

impl Response {
    /// Creates the response to an operation that travels as a call. It is not read from a replica of the state, so it
    /// has no leader contact and no tag.
    pub(crate) fn of_operation(index: u64, answer: Bytes, is_filtered: bool) -> Self {
        Self::Reply { index, answer, known_leader: false, last_contact_ms: 0, is_filtered, etag: None }
    }

    /// Turns a `Failed` response into its error.
    pub(crate) fn into_result(self) -> Result<Self, Error> {
        let Self::Failed { hops, error, cause, throttled } = self else { return Ok(self) };
        Err(throttled.map_or_else(|| remote_error(hops, error, &cause), |it| Error::from(it).passed(hops)))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, payload::DecodeError> {
        payload::decode(bytes)
    }
}

impl Request {
    /// The format of the replicated state that a server must read to answer this request.
    pub(crate) fn format(&self) -> u32 {
        match self {
            Self::Write(command) | Self::WriteOnce(_, command) => command.format().max(FORMAT_MIN),
            Self::WithToken { request, .. } => request.format(),
            Self::Ca(_)
            | Self::Call { .. }
            | Self::Health
            | Self::Login(_)
            | Self::OpenSnapshot { .. }
            | Self::Operate(_)
            | Self::RaftPeers { .. }
            | Self::ReadSnapshot { .. }
            | Self::RemovePeer(_)
            | Self::RenewSession(_)
            | Self::Replication => FORMAT_MIN,
        }
    }

    pub(crate) fn with_token(self, token: &str, execution: Option<Execution>) -> Self {
        let (executes, query_name) = execution.map(|Execution { query, name }| (query, name.to_string())).unzip();
        Self::WithToken { token: token.into(), executes, query_name, request: Box::new(self) }
    }

    /// The request without its token, that token, and the execution that the request is a part of. A request without a
    /// token has the anonymous one.
    pub(crate) fn split_token(self) -> (Self, Secret, Option<Execution>) {
        let Self::WithToken { token, executes, query_name, request } = self else {
            return (self, Secret::default(), None);
        };
        let execution = executes.zip(query_name).map(|(query, name)| Execution { query, name: name.into() });
        (*request, token, execution)
    }

    pub(crate) fn call(method: &str, arguments: Bytes, options: ReadOptions) -> Self {
        Self::conditional_call(method, arguments, options, Reuse::NOTHING)
    }

    pub(crate) fn conditional_call(method: &str, arguments: Bytes, options: ReadOptions, reuse: Reuse<'_>) -> Self {
        let ReadOptions { consistency, min_index, wait } = options;
        let wait_ms = to_millis(wait);
        let known = reuse.known.to_vec();
        let rows = reuse.rows.cloned().map(Box::new);
        Self::Call { method: method.to_owned(), arguments, consistency, min_index, wait_ms, known, rows }
    }
}

/// Converts a wait to milliseconds. Rounds up, since 0 would mean the default wait.
fn to_millis(wait: Duration) -> u64 {
    u64::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

pub(crate) fn options(consistency: Consistency, min_index: u64, wait_ms: u64) -> ReadOptions {
    ReadOptions { consistency, min_index, wait: Duration::from_millis(wait_ms) }
}

impl From<Error> for Response {
    fn from(error: Error) -> Self {
        let mut hops = 0_u8;
        let mut error = error;
        while let Error::Remote(inner) = error {
            hops = hops.saturating_add(1);
            error = *inner;
        }
        let throttled = if let Error::Throttled(throttled) = error { Some(throttled) } else { None };
        let cause = match &error {
            Error::PermissionDenied(denial) => denial.cause().to_owned(),
            Error::AclNotFound(Some(text)) => text.to_string(),
            Error::TokenUnresolved => UNRESOLVED.to_owned(),
            _ => String::new(),
        };
        let error = match error {
            Error::NoLeader => WireError::NoLeader,
            Error::NoServers => WireError::NoServers,
            Error::NotLeader => WireError::NotLeader,
            Error::OutcomeUnknown(text) => WireError::OutcomeUnknown(text),
            Error::WriteIdRefused => WireError::WriteIdRefused,
            Error::Refused(text) => WireError::Refused(text),
            Error::RefusedForGood(text) => WireError::RefusedForGood(text),
            Error::NoPath | Error::Throttled(_) | Error::TokenUnresolved => WireError::Refused(error.to_string()),
            Error::TooManyWaiting(limit) => WireError::TooManyWaiting(u64::try_from(limit).unwrap_or(u64::MAX)),
            Error::PermissionDenied(_) => WireError::PermissionDenied,
            Error::AclNotFound(_) => WireError::AclNotFound,
            // `RateExceeded` and `Remote` do not occur here: the loop above has unwrapped every `Remote`, and the
            // requests of other agents count against no rate.
            Error::Unreachable(_) | Error::RateExceeded | Error::Remote(_) => WireError::Unreachable(error.to_string()),
        };
        Self::Failed { hops: hops.min(HOPS_MAX), error, cause, throttled }
    }
}

/// The error of another agent, wrapped once for each agent that it passed.
fn remote_error(hops: u8, error: WireError, cause: &str) -> Error {
    let error = match error {
        // 0.7.0 sends this error as an unknown token.
        WireError::Refused(_) | WireError::AclNotFound if cause.starts_with(UNRESOLVED) => Error::TokenUnresolved,
        WireError::NoLeader => Error::NoLeader,
        WireError::NoServers => Error::NoServers,
        WireError::NotLeader => Error::NotLeader,
        WireError::OutcomeUnknown(text) => Error::OutcomeUnknown(text),
        WireError::WriteIdRefused => Error::WriteIdRefused,
        WireError::Refused(text) => Error::Refused(text),
        WireError::RefusedForGood(text) => Error::RefusedForGood(text),
        WireError::TooManyWaiting(limit) => Error::TooManyWaiting(usize::try_from(limit).unwrap_or(usize::MAX)),
        WireError::Unreachable(text) => Error::Unreachable(text),
        WireError::PermissionDenied => Denial::with_cause(cause).into(),
        WireError::AclNotFound => Error::AclNotFound((!cause.is_empty()).then(|| cause.into())),
    };
    error.passed(hops)
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use agent_raft::Operation;
    use agent_rpc::payload::{decode, encode};
    use agent_store::command::{Command, KvCommand};
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::requests::Peer;
    use crate::requests::calls::health::ServiceHealth;

    const ID: Uuid = Uuid::from_bytes(*b"0123456789abcdef");

    /// `golden` is what the previous release sends and reads.
    #[track_caller]
    fn check<T: Debug + PartialEq + Serialize + DeserializeOwned>(message: &T, golden: &[u8]) {
        assert_eq!(encode(message), Bytes::copy_from_slice(golden), "{message:?}");
        assert_eq!(&decode::<T>(golden).expect("decodes"), message);
    }

    #[test]
    fn requests_have_these_bytes() {
        let blocking = options(Consistency::Stale, 300, 5);
        let delete = EncodedCommand::from(Command::Kv(KvCommand::Delete { key: "k".into() }));
        check(
            &Envelope {
                from_server: true,
                cluster: None,
                from_console: false,
                from_cache: false,
                request: Request::Health,
            },
            b"\x82\xabfrom_server\xc3\xa7request\xa6Health",
        );
        check(
            &Envelope {
                from_server: false,
                cluster: Some(ID),
                from_console: true,
                from_cache: true,
                request: Request::Replication,
            },
            b"\x85\xabfrom_server\xc2\xa7cluster\xc4\x100123456789abcdef\xacfrom_console\xc3\xaafrom_cache\xc3\
              \xa7request\xabReplication",
        );
        check(
            &Request::Health.with_token("s", None),
            b"\x81\xa9WithToken\x83\xa5token\xa1s\xa8executes\xc0\xa7request\xa6Health",
        );
        check(
            &Request::Health.with_token("s", Some(Execution { query: ID, name: "q".into() })),
            b"\x81\xa9WithToken\x84\xa5token\xa1s\xa8executes\xc4\x100123456789abcdef\xa7request\xa6Health\
              \xaaquery_name\xa1q",
        );
        check(
            &Request::conditional_call("M", Bytes::from_static(b"a"), blocking, Reuse::of_cache(&[ETag(9)])),
            b"\x81\xa4Call\x86\xa6method\xa1M\xa9arguments\xc4\x01a\xabconsistency\xa5Stale\xa9min_index\
              \xcd\x01\x2c\xa7wait_ms\x05\xa5known\x91\x09",
        );
        check(&Request::Write(delete.clone()), b"\x81\xa5Write\x81\xa2Kv\x81\xa6Delete\x81\xa3key\xa1k");
        check(
            &Request::WriteOnce(WriteId { writer: 1, number: 2 }, delete),
            b"\x81\xa9WriteOnce\x92\x92\x01\x02\x81\xa2Kv\x81\xa6Delete\x81\xa3key\xa1k",
        );
        check(&Request::RaftPeers { stale: true }, b"\x81\xa9RaftPeers\x81\xa5stale\xc3");
        check(
            &Request::Operate(Operation::Remove(ID.as_u128())),
            b"\x81\xa7Operate\x81\xa6Remove\xc4\x100123456789abcdef",
        );
        check(&Request::Operate(Operation::Transfer(None)), b"\x81\xa7Operate\x81\xa8Transfer\xc0");
        check(&Request::RemovePeer(PeerSelector::Id("i".into())), b"\x81\xaaRemovePeer\x81\xa2Id\xa1i");
        check(&Request::RemovePeer(PeerSelector::Address("a".into())), b"\x81\xaaRemovePeer\x81\xa7Address\xa1a");
        check(&Request::RenewSession(ID), b"\x81\xacRenewSession\xc4\x100123456789abcdef");
        check(&Request::OpenSnapshot { stale: false }, b"\x81\xacOpenSnapshot\x81\xa5stale\xc2");
        check(
            &Request::ReadSnapshot { id: ID, number: 3 },
            b"\x81\xacReadSnapshot\x82\xa2id\xc4\x100123456789abcdef\xa6number\x03",
        );
        check(&Request::Ca(CaRequest::Create), b"\x81\xa2Ca\xa6Create");
        check(&Request::Ca(CaRequest::Sign("c".into())), b"\x81\xa2Ca\x81\xa4Sign\xa1c");
        check(&Request::Ca(CaRequest::SignIntermediate("c".into())), b"\x81\xa2Ca\x81\xb0SignIntermediate\xa1c");
        check(&ServiceHealth::of("web"), b"\x84\xa7service\xa3web\xa3tag\xc0\xacpassing_only\xc2\xa9node_meta\x80");
    }

    #[test]
    fn responses_have_these_bytes() {
        let peer = Peer { id: "i".into(), name: "n".into(), address: "a".into(), is_voter: true, is_leader: false };
        check(
            &Response::Written { index: 7, outcome: Outcome::Cas(true) },
            b"\x81\xa7Written\x82\xa5index\x07\xa7outcome\x81\xa3Cas\xc3",
        );
        check(
            &Response::Reply {
                index: 7,
                answer: Bytes::from_static(b"a"),
                known_leader: true,
                last_contact_ms: 300,
                is_filtered: true,
                etag: Some(ETag(9)),
            },
            b"\x81\xa5Reply\x86\xa5index\x07\xa6answer\xc4\x01a\xacknown_leader\xc3\xaflast_contact_ms\xcd\x01\x2c\
              \xabis_filtered\xc3\xa4etag\x09",
        );
        check(
            &Response::RaftPeers(RaftPeers { leader: "a".into(), peers: vec![peer] }),
            b"\x81\xa9RaftPeers\x82\xa6leader\xa1a\xa5peers\x91\x85\xa2id\xa1i\xa4name\xa1n\xa7address\xa1a\
              \xa8is_voter\xc3\xa9is_leader\xc2",
        );
        check(&Response::Text("t".into()), b"\x81\xa8Operated\xa1t");
        check(&Response::Session(None), b"\x81\xa7Session\xc0");
        check(
            &Response::SnapshotOpened { server: ID, id: ID, index: 7, known_leader: true, last_contact_ms: 0 },
            b"\x81\xaeSnapshotOpened\x85\xa6server\xc4\x100123456789abcdef\xa2id\xc4\x100123456789abcdef\xa5index\
              \x07\xacknown_leader\xc3\xaflast_contact_ms\x00",
        );
        check(&Response::SnapshotChunk(Some(Bytes::from_static(b"c"))), b"\x81\xadSnapshotChunk\xc4\x01c");
        check(
            &Response::Failed {
                hops: 1,
                error: WireError::NoLeader,
                cause: "c".into(),
                throttled: Some(Throttled::Later),
            },
            b"\x81\xa6Failed\x84\xa4hops\x01\xa5error\xa8NoLeader\xa5cause\xa1c\xa9throttled\xa5Later",
        );
        check(&WireError::NoServers, b"\xa9NoServers");
        check(&WireError::NotLeader, b"\xa9NotLeader");
        check(&WireError::PermissionDenied, b"\xb0PermissionDenied");
        check(&WireError::AclNotFound, b"\xabAclNotFound");
        check(&WireError::WriteIdRefused, b"\xaeWriteIdRefused");
        check(&WireError::OutcomeUnknown("x".into()), b"\x81\xaeOutcomeUnknown\xa1x");
        check(&WireError::Refused("x".into()), b"\x81\xa7Refused\xa1x");
        check(&WireError::RefusedForGood("x".into()), b"\x81\xaeRefusedForGood\xa1x");
        check(&WireError::Unreachable("x".into()), b"\x81\xabUnreachable\xa1x");
        check(&WireError::TooManyWaiting(300), b"\x81\xaeTooManyWaiting\xcd\x01\x2c");
    }

    #[test]
    fn messages_with_records_of_consul_have_these_names() {
        for (bytes, name) in [
            (encode(&Request::Login(Box::default())), &b"\x81\xa5Login"[..]),
            (encode(&CaRequest::Configure(Box::default())), &b"\x81\xa9Configure"[..]),
            (encode(&Response::Health(OperatorHealth::default())), &b"\x81\xa6Health"[..]),
            (encode(&Response::Issued(Box::default())), &b"\x81\xa6Issued"[..]),
            (encode(&Response::Replication(Box::default())), &b"\x81\xabReplication"[..]),
        ] {
            assert!(bytes.starts_with(name), "{bytes:?}");
        }
    }

    /// A follower of 0.7.0 sends this while its gossip does not list the leader.
    #[test]
    fn the_request_read_is_an_error() {
        let read = b"\x81\xa4Read\x84\xa5query\xa5Nodes\xabconsistency\xa5Stale\xa9min_index\x00\xa7wait_ms\x00";
        assert!(decode::<Request>(read).is_err());
    }

    #[test]
    fn a_request_carries_its_token_and_execution_and_does_not_print_the_token() {
        let execution = Some(Execution { query: ID, name: "open-web".into() });
        let request = Request::Health.with_token("s3", execution.clone());
        assert!(!format!("{request:?}").contains("s3"), "{request:?}");
        assert_eq!(request.split_token(), (Request::Health, "s3".into(), execution));
    }

    #[test]
    fn a_rate_limit_is_not_read_from_the_text_of_a_refusal() {
        let is_throttled = |error: Error| {
            let response = Response::decode(&encode(&Response::from(error))).expect("decodes");
            response.into_result().expect_err("failed").is_throttled_by_one()
        };
        assert!(is_throttled(Throttled::Elsewhere.into()));
        assert!(!is_throttled(Error::Refused(Throttled::Elsewhere.to_string())));
    }

    #[test]
    fn a_remote_error_names_each_agent_that_it_passed() {
        let sent = |error: Error| match Response::from(error) {
            Response::Failed { hops, error, cause, .. } => remote_error(hops, error, &cause),
            other => panic!("not a failure: {other:?}"),
        };
        let once = sent(Error::NoLeader);
        assert_eq!(once.to_string(), "rpc error making call: No cluster leader");
        let twice = sent(once);
        assert_eq!(twice.to_string(), "rpc error making call: rpc error making call: No cluster leader");
        assert!(matches!(twice.origin(), Error::NoLeader));
        for error in [Error::Refused("no".to_owned()), Error::OutcomeUnknown("x".to_owned()), Error::TooManyWaiting(7)]
        {
            assert_eq!(sent(error.clone()).origin().to_string(), error.to_string());
        }
    }
}
