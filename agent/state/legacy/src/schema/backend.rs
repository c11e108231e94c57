//! The reads and writes that agents send to servers, and the requests for events.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use uuid::Uuid;

use super::Texts;
use super::command::{Command, Outcome, TxnOutcome, TxnRead};
use super::packed::KvEntry;
use super::raft::Operation;
use super::record::{
    AclPolicy, AclRoleRow, AclTokenRow, AutopilotEntry, Check, CheckStatus, Node, PreparedQuery, Service, Session,
};
use crate::translate::limit_nesting;

frozen! {
    pub(crate) struct Envelope { from_server: bool, pub(crate) request: Request }
    pub(crate) enum Request {
        Read(Read),
        Write(Command),
        RaftPeers { stale: bool },
        Operate(Operation),
        RemovePeer(PeerSelector),
        Health,
        RenewSession(Uuid),
        /// A read whose response also has the sessions of its keys. This variant exists only in the positional format.
        ReadWithSessions(Read),
        OpenSnapshot { stale: bool },
        ReadSnapshot { id: Uuid, number: u32 },
        WithToken {
            token: String, executes: Option<Uuid>, #[serde(deserialize_with = "limit_nesting")] request: Box<Request>,
        },
    }
    pub(crate) struct Read { pub(crate) query: Query, consistency: Consistency, min_index: u64, wait_ms: u64 }
    enum Consistency { Default, Consistent, Stale }
    pub(crate) enum PeerSelector { Id(String), Address(String) }

    pub(crate) enum Response {
        Read(Reply),
        Written { index: u64, outcome: Outcome },
        RaftPeers { leader: String, peers: Vec<Peer> },
        Failed { hops: u8, error: Failure },
        Operated(String),
        Health(OperatorHealth),
        Session(Option<Session>),
        /// A reply with the sessions of its keys, each by the key's position in the reply. This variant exists only in
        /// the positional format.
        ReadWithSessions(Reply, Vec<(u32, Uuid)>),
        SnapshotOpened { server: Uuid, id: Uuid, index: u64, known_leader: bool, last_contact_ms: u64 },
        SnapshotChunk(Option<Bytes>),
    }
    pub(crate) struct Reply { index: u64, pub(crate) answer: Box<Answer>, known_leader: bool, last_contact_ms: u64 }
    pub(crate) struct Peer { id: String, name: String, address: String, is_voter: bool, is_leader: bool }
    pub(crate) enum Failure {
        NoLeader,
        NoServers,
        NotLeader,
        OutcomeUnknown(String),
        Refused(String),
        TooManyWaiting(u64),
        Unreachable(String),
        PermissionDenied,
        AclNotFound,
    }
    #[serde(rename_all = "PascalCase")]
    pub(crate) struct OperatorHealth { healthy: bool, failure_tolerance: u64, servers: Vec<ServerHealth> }
    #[serde(rename_all = "PascalCase")]
    struct ServerHealth {
        #[serde(rename = "ID")] id: String, name: String, address: String, serf_status: String, version: String,
        leader: bool, last_contact: String, last_term: u64, last_index: u64, healthy: bool, voter: bool,
        stable_since: String,
    }

    #[expect(clippy::enum_variant_names, reason = "the names are the format")]
    pub(crate) enum Query {
        Nodes,
        Node { node: String },
        Services,
        ServiceNodes { service: String, tag: Option<String> },
        NodeChecks { node: String },
        ServiceChecks { service: String },
        StateChecks { state: Option<CheckStatus> },
        ServiceHealth { service: String, tag: Option<String>, passing_only: bool },
        NodeHealth { node: Option<String> },
        KvGet { key: String },
        KvList { prefix: String },
        KvKeys { prefix: String, separator: String },
        Autopilot,
        OnNodes { meta: Texts, #[serde(deserialize_with = "limit_nesting")] of: Box<Query> },
        AtAddress { address: IpAddr },
        Sessions,
        Session { id: Uuid },
        NodeSessions { node: String },
        Txn(Vec<TxnRead>),
        PreparedQueries,
        PreparedQuery { id: Uuid },
        ResolvePreparedQuery { id_or_name: String },
        List(ListQuery),
        AclIdentity { secret: String, datacenter: String },
        Acl(AclQuery),
    }
    pub(crate) enum AclQuery {
        Tokens { policy: Option<Uuid>, role: Option<Uuid> },
        Token { accessor: Uuid },
        TokenWithSecret { secret: String },
        ExpiringTokens { until: i64 },
        Policies,
        Policy { id: Uuid },
        PolicyNamed { name: String },
        Roles { policy: Option<Uuid> },
        Role { id: Uuid },
        RoleNamed { name: String },
    }

    pub(crate) enum Answer {
        Nodes(Vec<Node>),
        Node(Option<NodeServices>),
        Services(BTreeMap<String, Vec<String>>),
        ServiceNodes(Vec<(Node, Service)>),
        Checks(Vec<Check>),
        Health(Vec<InstanceHealth>),
        NodeHealth(Vec<NodeHealth>),
        KvPair(Option<KvEntry>),
        KvPairs(Vec<KvEntry>),
        KvKeys(Vec<String>),
        Autopilot(Option<AutopilotEntry>),
        Sessions(Vec<Session>),
        Txn(TxnOutcome),
        PreparedQueries(Vec<PreparedQuery>),
        List(ListPage),
        AclIdentity(Option<AclIdentity>),
        AclTokens(Vec<AclTokenRow>),
        AclPolicies(Vec<AclPolicy>),
        AclRoles(Vec<AclRoleRow>),
    }
    pub(crate) struct NodeServices { node: Node, services: Vec<Service> }
    pub(crate) struct InstanceHealth { node: Node, service: Service, checks: Vec<Check> }
    pub(crate) struct NodeHealth { node: Node, services: Vec<Service>, checks: Vec<Check> }
    pub(crate) struct AclIdentity {
        accessor: Uuid, expires_at: Option<i64>, rules: Vec<String>, service_identities: Vec<String>,
        node_identities: Vec<String>,
    }

    pub(crate) struct ListQuery { of: ListOf, filter: String, order: String, skip: u32, rows_max: u32 }
    enum ListOf {
        Services,
        Instances { service: String },
        Nodes { members: Vec<ListedMember>, build: String },
        Node { node: String },
        Problems,
        Keys { prefix: String },
        Sessions,
        Locks,
    }
    struct ListedMember { name: String, address: String, status: MemberStatus, is_server: bool, build: String }
    #[serde(rename_all = "lowercase")]
    enum MemberStatus { Alive, Suspect, Leaving, Left, Failed }
    pub(crate) struct ListPage {
        total: u32, matched: u32, counts: HealthCounts, rows: ListRows, histories: Vec<CheckHistory>,
    }
    struct CheckHistory { node: String, check: String, changed_at: i64, recent: u32 }
    enum ListRows {
        Services(Vec<ListedService>),
        Instances(Vec<InstanceHealth>),
        Nodes(Vec<ListedNode>),
        Node(Option<Box<NodeHealth>>),
        Problems(Vec<Check>),
        Keys(Vec<ListedKey>),
        Sessions(Vec<ListedSession>),
        Locks(Vec<ListedLock>),
    }
    struct HealthCounts { passing: u32, warning: u32, critical: u32 }
    struct ListedService { name: String, tags: Vec<String>, counts: HealthCounts }
    struct ListedNode {
        name: String, address: String, node: Option<Node>, status: Option<MemberStatus>, is_server: bool,
        build: String, services: u32, checks: HealthCounts,
    }
    struct ListedKey { key: String, entry: Option<ListedEntry> }
    struct ListedEntry { bytes: u64, flags: u64, modify_index: u64 }
    struct ListedSession { session: Session, locks: u32 }
    struct ListedLock { key: String, session: Session }

    /// A request for events. In format 1 of the positional encoding it ends before the field `tokens`.
    pub(crate) struct EventsRequest {
        pub(crate) since: Option<String>, pub(crate) own_only: bool, pub(crate) replication: bool,
        pub(crate) tokens: Vec<String>,
    }
}

impl Answer {
    pub(crate) fn keys(&mut self) -> &mut [KvEntry] {
        match self {
            Self::KvPair(entry) => entry.as_mut_slice(),
            Self::KvPairs(entries) => entries,
            _ => &mut [],
        }
    }
}
