//! PURE: the wire format of requests between agents and of their responses.
//!
//! The names of variants and fields are the format. `agent_legacy` translates by them for earlier versions.

pub(crate) mod compatibility;
pub(crate) mod released;
pub(crate) mod replies;
pub(crate) mod sent_change;
pub(crate) mod views;

use std::sync::Arc;
use std::time::Duration;

use agent_rpc::payload;
use agent_store::command::{EncodedCommand, Outcome, Secret, WRITE_ID_FORMAT, WriteId};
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
use crate::requests::wire::released::{Answer, Query};
use crate::requests::{
    Consistency, ETag, Error, Execution, HOPS_MAX, PeerSelector, RaftPeers, ReadOptions, Reply, Reuse, Throttled,
};

/// Servers that read this format of the state also read [`Request::WithToken`].
pub(crate) const TOKEN_FORMAT: u32 = 3;

/// Servers that read this format of the state also read [`Request::Call`].
pub(crate) const CALL_FORMAT: u32 = 4;

/// Servers that read this format of the state send `throttled` in [`Response::Failed`].
const THROTTLED_FORMAT: u32 = 5;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Envelope {
    /// A server forwards the request to the one that it takes for the leader.
    pub(crate) from_server: bool,
    /// The sender's cluster. Another cluster's server may have taken over an address before gossip reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<Uuid>,
    /// The request comes from the console, and is not counted. Sent only together with `cluster`, since older servers
    /// cannot skip an unknown field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_console: bool,
    /// The request refreshes an entry of the agent cache. Sent only together with `cluster`, since older servers cannot
    /// skip an unknown field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) from_cache: bool,
    pub(crate) request: Request,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Request {
    Read {
        query: Query,
        consistency: Consistency,
        min_index: u64,
        wait_ms: u64,
    },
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
    /// Wraps a request with the token whose permissions it has; an empty one is the anonymous token. Only for servers
    /// that read format 3.
    WithToken {
        token: Secret,
        /// The prepared query whose execution this request is a part of.
        executes: Option<Uuid>,
        request: Box<Self>,
        /// The name under which the prepared query is executed. Servers before [`CALL_FORMAT`] read it in `token`
        /// instead.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        query_name: Option<String>,
    },
    /// Any read of the table of calls, answered with `Reply`. Servers of earlier formats get `Read` instead.
    Call {
        method: String,
        /// The call, encoded like a message.
        arguments: Bytes,
        consistency: Consistency,
        min_index: u64,
        wait_ms: u64,
        /// The tags of the answers that the sender has, like `If-None-Match`. Earlier releases ignore them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        known: Vec<ETag>,
        /// The rows that the sender has. Releases before 0.6.0 ignore them.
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
    Read {
        index: u64,
        answer: Answer,
        known_leader: bool,
        last_contact_ms: u64,
    },
    Written {
        index: u64,
        outcome: Outcome,
    },
    RaftPeers(RaftPeers),
    Failed {
        hops: u8,
        error: WireError,
        /// The cause of a denial, or the longer text of `AclNotFound`.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        cause: String,
        /// The kind of rate limit that has refused the request. Its text is in `error` too, where earlier releases read
        /// it.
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

    /// Turns a `Failed` response into its error. `format` is the format of the state that the answering server reads.
    pub(crate) fn into_result(self, format: u32) -> Result<Self, Error> {
        let Self::Failed { hops, error, cause, throttled } = self else { return Ok(self) };
        let throttled = match &error {
            WireError::Refused(text) if format < THROTTLED_FORMAT => Throttled::parse(text),
            _ => throttled,
        };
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
            Self::Write(command) => command.format(),
            Self::WriteOnce(_, command) => command.format().max(WRITE_ID_FORMAT),
            Self::Read { query, .. } => query.format(),
            Self::RenewSession(_) | Self::OpenSnapshot { .. } | Self::ReadSnapshot { .. } => 2,
            Self::WithToken { .. } => TOKEN_FORMAT,
            Self::Call { .. } | Self::Login(_) | Self::Ca(_) | Self::Replication => CALL_FORMAT,
            Self::RaftPeers { .. } | Self::Operate(_) | Self::RemovePeer(_) | Self::Health => 1,
        }
    }

    /// Whether the response depends on the newest format that the server reads. For example, a key comes with its lock
    /// since format 2.
    pub(crate) fn depends_on_format(&self) -> bool {
        self.format() > 1 || matches!(self, Self::Read { query: Query::KvGet { .. } | Query::KvList { .. }, .. })
    }

    /// The request with a token, for a server that reads this format of the state.
    pub(crate) fn with_token(self, token: &str, execution: Option<Execution>, format: u32) -> Self {
        let (token, executes, query_name) = match execution {
            None => (token.into(), None, None),
            Some(Execution { query, name }) if format < CALL_FORMAT => ((*name).into(), Some(query), None),
            Some(Execution { query, name }) => (token.into(), Some(query), Some(name.to_string())),
        };
        Self::WithToken { token, executes, query_name, request: Box::new(self) }
    }

    /// The request without its token, that token, and the execution that the request is a part of. Earlier versions
    /// send no token.
    pub(crate) fn split_token(self) -> (Self, Secret, Option<Execution>) {
        let Self::WithToken { token, executes, query_name, request } = self else {
            return (self, Secret::default(), None);
        };
        let name = query_name.as_deref().unwrap_or(token.as_str());
        let execution = executes.map(|query| Execution { query, name: name.into() });
        (*request, token, execution)
    }

    pub(crate) fn read(query: Query, options: ReadOptions) -> Self {
        let ReadOptions { consistency, min_index, wait } = options;
        Self::Read { query, consistency, min_index, wait_ms: to_millis(wait) }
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

impl From<Reply<Answer>> for Response {
    fn from(reply: Reply<Answer>) -> Self {
        let Reply { index, answer, known_leader, last_contact_ms, .. } = reply;
        Self::Read { index, answer, known_leader, last_contact_ms }
    }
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
            Error::NoPath | Error::Throttled(_) => WireError::Refused(error.to_string()),
            Error::TooManyWaiting(limit) => WireError::TooManyWaiting(u64::try_from(limit).unwrap_or(u64::MAX)),
            Error::PermissionDenied(_) => WireError::PermissionDenied,
            Error::AclNotFound(_) => WireError::AclNotFound,
            // `RateExceeded` and `Remote` do not occur here: the loop above has unwrapped every `Remote`, and only
            // clients exceed a rate, but they answer no requests.
            Error::Unreachable(_) | Error::RateExceeded | Error::Remote(_) => WireError::Unreachable(error.to_string()),
        };
        Self::Failed { hops: hops.min(HOPS_MAX), error, cause, throttled }
    }
}

/// The error of another agent, wrapped once for each agent that it passed.
fn remote_error(hops: u8, error: WireError, cause: &str) -> Error {
    let error = match error {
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
    use agent_legacy::rpc::{downgrade_request, downgrade_response, upgrade_request, upgrade_response};
    use agent_raft::Operation;
    use agent_rpc::payload::{decode, encode};
    use agent_store::command::{
        AutopilotFields, CheckFields, CheckStatus, Command, KvCommand, NodeFields, ServiceFields, SessionFields,
        TxnRead, TxnResult,
    };
    use agent_store::query::{AutopilotEntry, Check, InstanceHealth, KvEntry, Node, NodeHealth, NodeServices, Service};
    use shared_api::operator::ServerHealth;

    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    const BACKEND: u8 = agent_rpc::Service::Backend as u8;

    /// `golden` is what release 5711484 sends.
    #[track_caller]
    fn check_request(request: Request, golden: &str) {
        let envelope = Envelope { from_server: true, cluster: None, from_console: false, from_cache: false, request };
        let bytes = downgrade_request(BACKEND, &encode(&envelope)).expect("translated");
        assert_eq!(hex(&bytes), golden, "{envelope:?}");
        let (tagged, _) = upgrade_request(BACKEND, &bytes).expect("translated");
        assert_eq!(decode::<Envelope>(&tagged).expect("decodes"), envelope);
    }

    /// Returns the bytes of `response` for an agent of an earlier version that sent `request`, and the response that
    /// this version decodes from those bytes.
    fn exchange(request: Request, response: &Response) -> (String, Response) {
        let request = downgrade_request(
            BACKEND,
            &encode(&Envelope { from_server: false, cluster: None, from_console: false, from_cache: false, request }),
        );
        let (_, caller) = upgrade_request(BACKEND, &request.expect("translated")).expect("translated");
        let bytes = downgrade_response(caller, &encode(response)).expect("translated");
        (hex(&bytes), decode(&upgrade_response(BACKEND, &bytes).expect("translated")).expect("decodes"))
    }

    #[track_caller]
    fn check_response(response: &Response, golden: &str) {
        assert_eq!(
            exchange(Request::Health.with_token("", None, TOKEN_FORMAT), response),
            (golden.to_owned(), response.clone())
        );
    }

    #[test]
    fn messages_have_these_tagged_bytes() {
        let request = read(Query::KvGet { key: "k".to_owned() }).with_token("s", None, TOKEN_FORMAT);
        assert_eq!(
            encode(&Envelope { from_server: false, cluster: None, from_console: false, from_cache: false, request })[..],
            b"\x82\xabfrom_server\xc2\xa7request\x81\xa9WithToken\x83\xa5token\xa1s\xa8executes\xc0\xa7request\
              \x81\xa4Read\x84\xa5query\x81\xa5KvGet\x81\xa3key\xa1k\xabconsistency\xa5Stale\
              \xa9min_index\xcd\x01\x2c\xa7wait_ms\x05"[..]
        );
        assert_eq!(
            encode(&Response::Written { index: 7, outcome: Outcome::Cas(true) })[..],
            b"\x81\xa7Written\x82\xa5index\x07\xa7outcome\x81\xa3Cas\xc3"[..]
        );
    }

    fn read(query: Query) -> Request {
        Request::Read { query, consistency: Consistency::Stale, min_index: 300, wait_ms: 5 }
    }

    #[test]
    fn requests_of_the_first_format_decode() {
        let text = |s: &str| s.to_owned();
        let full = Command::Kv(KvCommand::Set { key: text("k"), value: vec![1].into(), flags: 2 });
        check_request(read(Query::Nodes), "0101000002ac0205");
        check_request(read(Query::Node { node: text("n") }), "01010001016e02ac0205");
        check_request(read(Query::Services), "0101000202ac0205");
        check_request(
            read(Query::ServiceNodes { service: text("s"), tag: Some(text("t")) }),
            "01010003017301017402ac0205",
        );
        check_request(read(Query::NodeChecks { node: text("n") }), "01010004016e02ac0205");
        check_request(read(Query::ServiceChecks { service: text("s") }), "01010005017302ac0205");
        check_request(read(Query::StateChecks { state: Some(CheckStatus::Critical) }), "01010006010202ac0205");
        check_request(
            read(Query::ServiceHealth { service: text("s"), tag: None, passing_only: true }),
            "010100070173000102ac0205",
        );
        check_request(read(Query::NodeHealth { node: None }), "010100080002ac0205");
        check_request(read(Query::KvGet { key: text("k") }), "01010009016b02ac0205");
        check_request(read(Query::KvList { prefix: text("k") }), "0101000a016b02ac0205");
        check_request(read(Query::KvKeys { prefix: text("k"), separator: text("/") }), "0101000b016b012f02ac0205");
        let meta = [(text("a"), text("b"))].into();
        check_request(read(Query::OnNodes { meta, of: Box::new(Query::Nodes) }), "0101000d01016101620002ac0205");
        check_request(Request::Write(full.into()), "0101010200016b010102");
        check_request(Request::RaftPeers { stale: true }, "01010201");
        check_request(Request::Operate(Operation::Remove(300)), "01010300ac02");
        check_request(Request::Operate(Operation::Transfer(None)), "0101030100");
        check_request(read(Query::Autopilot), "0101000c02ac0205");
        check_request(Request::RemovePeer(PeerSelector::Id(text("i"))), "010104000169");
        check_request(Request::RemovePeer(PeerSelector::Address(text("a"))), "010104010161");
        check_request(Request::Health, "010105");
        check_request(read(Query::AtAddress { address: [10, 0, 0, 1].into() }), "0101000e000a00000102ac0205");
    }

    #[test]
    fn responses_of_the_first_format_decode() {
        let text = |s: &str| s.to_owned();
        let node = Arc::new(Node {
            fields: NodeFields { name: text("n"), address: text("1"), ..NodeFields::default() },
            create_index: 1,
            modify_index: 2,
        });
        let service = Arc::new(Service {
            node: text("n"),
            fields: ServiceFields { id: text("i"), name: text("s"), port: 80, weights: (1, 1), ..Default::default() },
            create_index: 3,
            modify_index: 4,
        });
        let check = Arc::new(Check {
            node: text("n"),
            fields: CheckFields { id: text("c"), status: CheckStatus::Passing, ..CheckFields::default() },
            service_name: text("s"),
            service_tags: vec![text("t")],
            create_index: 5,
            modify_index: 6,
        });
        let pair = Arc::new(KvEntry {
            key: text("k"),
            value: bytes::Bytes::from_static(b"v"),
            flags: 1,
            lock_index: 2,
            create_index: 3,
            modify_index: 4,
            session: None,
        });
        let read = |answer| Response::Read { index: 7, answer, known_leader: true, last_contact_ms: 300 };
        let services = vec![service.clone()];
        let checks = vec![check];
        check_response(&read(Answer::Nodes(vec![node.clone()])), "0100070001016e000131000000010201ac02");
        check_response(
            &read(Answer::Node(Some(NodeServices { node: node.clone(), services: services.clone() }))),
            "0100070101016e000131000000010201016e016901730000000050010100030401ac02",
        );
        check_response(&read(Answer::Services([(text("s"), vec![text("t")])].into())), "0100070201017301017401ac02");
        check_response(
            &read(Answer::ServiceNodes(vec![(node.clone(), service.clone())])),
            "0100070301016e0001310000000102016e016901730000000050010100030401ac02",
        );
        check_response(&read(Answer::Checks(checks.clone())), "0100070401016e01630000000000000173010174050601ac02");
        let health = InstanceHealth { node: node.clone(), service, checks: checks.clone() };
        check_response(
            &read(Answer::Health(vec![health])),
            "0100070501016e0001310000000102016e016901730000000050010100030401016e01630000000000000173010174050601ac02",
        );
        check_response(
            &read(Answer::NodeHealth(vec![NodeHealth { node, services, checks }])),
            "0100070601016e000131000000010201016e016901730000000050010100030401016e01630000000000000173010174050601ac02",
        );
        check_response(&read(Answer::KvPair(Some(pair.clone()))), "0100070701016b01760102030401ac02");
        check_response(&read(Answer::KvPairs(vec![pair])), "0100070801016b01760102030401ac02");
        check_response(&read(Answer::KvKeys(vec![text("k")])), "0100070901016b01ac02");
        check_response(&Response::Written { index: 300, outcome: Outcome::Cas(true) }, "0101ac020101");
        let peer = crate::requests::Peer {
            id: text("i"),
            name: text("n"),
            address: text("a"),
            is_voter: true,
            is_leader: false,
        };
        check_response(
            &Response::RaftPeers(RaftPeers { leader: text("a"), peers: vec![peer] }),
            "01020161010169016e01610100",
        );
        let failed = |error| Response::Failed { hops: 1, error, cause: String::new(), throttled: None };
        check_response(&failed(WireError::NoLeader), "01030100");
        check_response(&failed(WireError::NoServers), "01030101");
        check_response(&failed(WireError::NotLeader), "01030102");
        check_response(&failed(WireError::OutcomeUnknown(text("x"))), "010301030178");
        check_response(&failed(WireError::Refused(text("x"))), "010301040178");
        check_response(&failed(WireError::TooManyWaiting(300)), "01030105ac02");
        check_response(&failed(WireError::Unreachable(text("x"))), "010301060178");
    }

    #[test]
    fn later_responses_decode() {
        let text = |s: &str| s.to_owned();
        let fields = AutopilotFields { cleanup_dead_servers: true, max_trailing_logs: 250, ..Default::default() };
        let entry = AutopilotEntry { fields, create_index: 4, modify_index: 5 };
        let answer = Answer::Autopilot(Some(Arc::new(entry)));
        check_response(
            &Response::Read { index: 7, answer, known_leader: true, last_contact_ms: 0 },
            "0100070a01010000fa0100000000000004050100",
        );
        let server = ServerHealth {
            id: text("i"),
            name: text("n"),
            address: text("a"),
            serf_status: text("alive"),
            version: text("1.8.7"),
            leader: true,
            last_contact: text("0s"),
            last_term: 2,
            last_index: 300,
            healthy: true,
            voter: true,
            stable_since: text("x"),
        };
        let health = OperatorHealth { healthy: false, failure_tolerance: 1, servers: vec![server] };
        check_response(
            &Response::Health(health),
            "01050001010169016e016105616c69766505312e382e370102307302ac0201010178",
        );
    }

    #[test]
    fn messages_with_sessions_decode() {
        let id = Uuid::from_u128(0x1234);
        let golden_id = "1000000000000000000000000000001234";
        check_request(Request::RenewSession(id), &format!("010106{golden_id}"));
        let get = || read(Query::KvGet { key: "k".to_owned() }).with_token("", None, TOKEN_FORMAT);
        check_request(get(), "01010a00000709016b02ac0205");
        check_request(read(Query::Sessions), "0101000f02ac0205");
        check_request(read(Query::Session { id }), &format!("01010010{golden_id}02ac0205"));
        check_request(read(Query::NodeSessions { node: "n".to_owned() }), "01010011016e02ac0205");
        check_request(read(Query::Txn(vec![TxnRead::Get { key: "k".to_owned() }])), "010100120101016b02ac0205");
        check_request(read(Query::PreparedQueries), "0101001302ac0205");
        check_request(read(Query::PreparedQuery { id }), &format!("01010014{golden_id}02ac0205"));
        let resolve = Query::ResolvePreparedQuery { id_or_name: "q".to_owned() };
        check_request(read(resolve), "01010015017102ac0205");
        let entry = |key: &str, session| Arc::new(KvEntry { key: key.to_owned(), session, ..KvEntry::default() });
        let answer = Answer::KvPairs(vec![entry("a", None), entry("b", Some(id))]);
        let response = Response::Read { index: 7, answer, known_leader: true, last_contact_ms: 0 };
        let golden = format!("01070708020161000000000001620000000000010001 01{golden_id}").replace(' ', "");
        assert_eq!(exchange(get(), &response), (golden, response));
        let outcome = Outcome::Txn(Box::new(Ok(vec![TxnResult::Kv(entry("b", Some(id)))])));
        check_response(&Response::Written { index: 7, outcome }, &format!("010107040001000162000000000001{golden_id}"));
        let session = Session { fields: SessionFields { id, ..Default::default() }, create_index: 1, modify_index: 2 };
        check_response(
            &Response::Session(Some(Arc::new(session))),
            &format!("010601{golden_id}0000000000000000000102"),
        );
    }

    #[test]
    fn messages_with_tokens_decode() {
        let request = Request::Health.with_token("s3", None, TOKEN_FORMAT);
        assert!(!format!("{request:?}").contains("s3"), "{request:?}");
        check_request(request.clone(), "01010a0273330005");
        assert_eq!(request.split_token(), (Request::Health, "s3".into(), None));
        let failed = |error| Response::Failed { hops: 0, error, cause: String::new(), throttled: None };
        check_response(&failed(WireError::PermissionDenied), "01030007");
        check_response(&failed(WireError::AclNotFound), "01030008");
        let (_, earlier) = exchange(Request::Health, &failed(WireError::AclNotFound));
        assert_eq!(earlier, failed(WireError::Refused("ACL not found".to_owned())));
    }

    #[test]
    fn only_earlier_servers_get_the_name_of_a_query_in_the_place_of_the_token() {
        let execution = Some(Execution { query: Uuid::from_u128(5), name: "open-web".into() });
        for (format, token) in [(TOKEN_FORMAT, "open-web"), (CALL_FORMAT, "s3")] {
            let sent = encode(&Request::Health.with_token("s3", execution.clone(), format));
            let received = decode::<Request>(&sent).expect("decodes").split_token();
            assert_eq!(received, (Request::Health, token.into(), execution.clone()));
        }
    }

    #[test]
    fn a_rate_limit_is_read_from_the_text_of_earlier_releases_only() {
        let is_throttled = |error: Error, format| {
            let response = Response::decode(&encode(&Response::from(error))).expect("decodes");
            response.into_result(format).expect_err("failed").is_throttled_by_one()
        };
        let text = || Error::Refused(Throttled::Elsewhere.to_string());
        assert!(is_throttled(Throttled::Elsewhere.into(), THROTTLED_FORMAT));
        assert!(!is_throttled(text(), THROTTLED_FORMAT));
        assert!(is_throttled(text(), CALL_FORMAT));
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
