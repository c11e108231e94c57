//! The commands that change the state, the format of the state that each needs, and their outcomes.
//!
//! Commands are stored in the Raft log with the names of their variants and fields, so those stay. A server skips a
//! field that it does not know, and its state would then differ from that of the others. So a command that uses a new
//! one says so in [`Command::format`], and the leader refuses it until every server reads that format.

mod acl;
mod encoded;
mod txn;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shared_api::ca::Authority;
use shared_api::coordinate::CoordinateEntry;
use shared_api::kv_history::RestorePlan;
use shared_api::service_options::ServiceOptions;
use uuid::Uuid;

pub use self::acl::{
    ANONYMOUS_TOKEN, AclBuiltin, AclCommand, AclDraft, AclOutcome, AclReference, AclRoleDraft, AclTokenDraft,
    AdoptedAcl, LoginCommand, MANAGEMENT_POLICY, READ_ONLY_POLICY, Replicated,
};
pub use self::encoded::EncodedCommand;
pub use self::txn::{TxnError, TxnOp, TxnOutcome, TxnRead, TxnResult};
use super::history::{Authored, HistoryCommand};
pub use super::record::{
    AclPolicyFields, AutopilotFields, CheckFields, CheckStatus, CheckTiming, EmptyMaps, LOCK_DELAY_MAX, NodeFields,
    PreparedQueryFields, Secret, ServiceFields, SessionBehavior, SessionFields, WidePorts, upper_case_spelling,
};

/// The longest value of a key. A message between servers has 64 MiB at most, including the key and its headers.
pub const VALUE_BYTES_MAX: usize = 63 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A registration in the catalog. It is boxed because it is several times the size of the other commands, and the
    /// log holds thousands of them in memory.
    Register(Box<Registration>),
    Deregister(Deregistration),
    Kv(KvCommand),
    /// A change of the autopilot configuration. It is boxed because it is larger than the other commands, and rare.
    Autopilot(Box<AutopilotCommand>),
    Session(SessionCommand),
    /// Operations that take effect together or not at all.
    Txn(Vec<TxnOp>),
    PreparedQuery(PreparedQueryCommand),
    Restore(RestoreCommand),
    /// A change of ACLs. It is boxed because it is larger than the other commands, and rare.
    Acl(Box<AclCommand>),
    Ca(CaCommand),
    History(Box<HistoryCommand>),
    Authored(Box<Authored>),
    AssignClusterId(AssignClusterId),
    /// A command that is executed once, however often it is in the log with this ID. Only the leader makes one.
    Once(WriteId, Box<Self>),
    Coordinate(Box<SetCoordinate>),
    /// A command that is refused unless [its object](crate::check_and_set::Edited) has this modify index. With 0, the
    /// object must not exist.
    IfIndex(u64, Box<Self>),
}

/// Identifies a write through all its repetitions. It is in every entry of the log, so its fields have no names there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")]
pub struct WriteId {
    /// A random number. A writer has one write in progress at a time.
    pub writer: u64,
    /// Higher than that of the writer's earlier writes.
    pub number: u64,
}

impl From<(u64, u64)> for WriteId {
    fn from((writer, number): (u64, u64)) -> Self {
        Self { writer, number }
    }
}

impl From<WriteId> for (u64, u64) {
    fn from(id: WriteId) -> Self {
        (id.writer, id.number)
    }
}

/// The newest format that this version reads.
///
/// 1. Nodes, services, checks, keys and the autopilot configuration.
/// 2. Sessions, locks, transactions and prepared queries.
/// 3. Tokens, policies and roles.
/// 4. Tagged pieces of a restore, accessors in upper case, tokens dated by the wall clock, `get-or-empty`, the
///    timing of a check; the named ports, socket, locality and unknown fields of a service; logins, templated
///    policies, the read-only policy, the CA, and the replication of ACLs.
/// 5. Restores and deletions of auth methods that keep a secondary's copy of the primary's ACLs.
///    The locality of a node, checks that follow a session, and the failover targets of a prepared query.
///    Tokens that have a name or last more than a day, policies with a slash, and roles with long names.
///    The history of keys.
/// 6. The cluster ID, the timelines of histories, and deletions of large trees without tombstones.
/// 7. The IDs of writes, and their results. Any text as a check's status, and the coordinates of external nodes.
///    A changed instance raises the indexes of its checks and of the list of services. Ports outside 0 to 65535.
///    The empty maps of a node.
/// 8. The trash. Check-and-set for ACL objects and prepared queries. A status in another case raises the index of its
///    state.
/// 9. The trash leaves the state, which keeps its ledger; the plans of transactions.
pub const FORMAT: u32 = 9;

/// The format of the previous release, which every server of a running cluster reads. A stored state may have any
/// earlier one, and its log is replayed by the rules of that format.
pub const FORMAT_MIN: u32 = 7;

/// The format with the ledger of the trash.
pub const LEDGER_FORMAT: u32 = 9;

/// The format whose state has the trash itself.
pub(crate) const TRASH_FORMAT: u32 = 8;

/// The format with [`Command::IfIndex`].
const CAS_FORMAT: u32 = 8;

/// The format from which a check with the status `CRITICAL` raises the index of the critical checks.
pub(crate) const LISTED_STATE_FORMAT: u32 = 8;

/// The format with the IDs of writes.
pub(crate) const WRITE_ID_FORMAT: u32 = 7;

/// The format with [`CheckFields::other_status`].
pub(crate) const OTHER_STATUS_FORMAT: u32 = 7;

/// The format with [`WidePorts`].
pub(crate) const WIDE_PORTS_FORMAT: u32 = 7;

/// The format with [`EmptyMaps`].
pub(crate) const EMPTY_MAPS_FORMAT: u32 = 7;

/// The format with the coordinates of external nodes.
pub(crate) const COORDINATE_FORMAT: u32 = 7;

/// The format from which on a changed instance raises the indexes of its checks and of the list of services.
pub(crate) const REDEFINITION_FORMAT: u32 = 7;

/// The format with the cluster ID.
pub(crate) const CLUSTER_ID_FORMAT: u32 = 6;

/// The format with the history of keys.
pub(crate) const HISTORY_FORMAT: u32 = 5;

/// The format in which a history knows the periods that it can answer for.
pub(crate) const TIMELINE_FORMAT: u32 = 6;

/// The format from which on the deletion of a large tree leaves no tombstones.
pub(crate) const RANGE_DELETION_FORMAT: u32 = 6;

impl Command {
    /// The state format that a server must be able to read to apply this command. The result for an existing command
    /// must never change, because the state records the highest format that it has applied.
    pub fn format(&self) -> u32 {
        match self {
            Self::Register(registration) => {
                let parts = registration.service.iter().map(of_service).chain(registration.checks.iter().map(of_check));
                parts.fold(of_node(&registration.node), u32::max)
            }
            Self::Kv(KvCommand::Lock(_) | KvCommand::Unlock(_)) => 2,
            Self::Deregister(_) | Self::Autopilot(_) | Self::Kv(_) => 1,
            Self::Txn(ops) => ops.iter().fold(2, |format, op| match op {
                TxnOp::Service { service, .. } => format.max(of_service(service)),
                TxnOp::Node { node, .. } => format.max(of_node(node)),
                TxnOp::Check { check, .. } => format.max(of_check(check)),
                TxnOp::Read(TxnRead::GetOrEmpty { .. }) => format.max(4),
                TxnOp::Plan(_) => format.max(LEDGER_FORMAT),
                _ => format,
            }),
            Self::Restore(RestoreCommand::BeginFormat { format, .. }) => *format,
            Self::Restore(RestoreCommand::Piece { records, .. }) if !agent_legacy::state::is_positional(records) => 4,
            Self::Restore(RestoreCommand::CommitInSecondary { .. }) => 5,
            Self::Restore(RestoreCommand::BeginKeys { .. } | RestoreCommand::Keep) => LEDGER_FORMAT,
            Self::PreparedQuery(PreparedQueryCommand::Create(query) | PreparedQueryCommand::Update(query))
                if !query.service.failover.targets.is_empty() =>
            {
                5
            }
            Self::Session(_) | Self::PreparedQuery(_) | Self::Restore(_) => 2,
            Self::Acl(command) => of_acl(command),
            Self::Ca(_) => 4,
            Self::History(command) => of_history(command),
            Self::AssignClusterId(_) => CLUSTER_ID_FORMAT,
            Self::Authored(authored) => authored.command.format().max(HISTORY_FORMAT),
            Self::Once(_, command) => command.format().max(WRITE_ID_FORMAT),
            Self::Coordinate(_) => COORDINATE_FORMAT,
            Self::IfIndex(_, command) => command.format().max(CAS_FORMAT),
        }
    }

    pub fn with_id(self, id: WriteId) -> Self {
        Self::Once(id, Box::new(self))
    }

    /// Makes the command conditional, if there is an index.
    pub fn if_index(self, index: Option<u64>) -> Self {
        match index {
            Some(index) => Self::IfIndex(index, Box::new(self)),
            None => self,
        }
    }

    /// The reverse of [`Self::if_index`].
    pub fn split_index(&self) -> (Option<u64>, &Self) {
        match self {
            Self::IfIndex(index, command) => (Some(*index), command),
            other => (None, other),
        }
    }

    /// The command without its condition, and without the ID and the author that the leader adds.
    pub fn bare(&self) -> &Self {
        match self {
            Self::Once(_, command) | Self::IfIndex(_, command) => command.bare(),
            Self::Authored(authored) => authored.command.bare(),
            other => other,
        }
    }

    /// Whether the command is a recursive delete, or a transaction with one or of a plan.
    pub fn fills_trash(&self) -> bool {
        match self.bare() {
            Self::Kv(command) => matches!(command, KvCommand::DeleteTree { .. }),
            Self::Txn(ops) => {
                ops.iter().any(|op| matches!(op, TxnOp::Kv(KvCommand::DeleteTree { .. }) | TxnOp::Plan(_)))
            }
            _ => false,
        }
    }
}

fn of_node(node: &NodeFields) -> u32 {
    if node.empty_maps.any() {
        EMPTY_MAPS_FORMAT
    } else if node.locality.is_some() {
        5
    } else {
        1
    }
}

fn of_check(check: &CheckFields) -> u32 {
    if check.other_status.is_some() {
        OTHER_STATUS_FORMAT
    } else if check.follows_session {
        5
    } else if check.timing.is_some() {
        4
    } else {
        1
    }
}

fn of_service(service: &ServiceFields) -> u32 {
    if !service.wide_ports.is_empty() {
        return WIDE_PORTS_FORMAT;
    }
    // The pattern has no `..`, so that a new option does not compile until it has its format here.
    let ServiceOptions { enable_tag_override: _, ports, socket_path, locality, unknown } = &service.options;
    if ports.is_empty() && socket_path.is_empty() && locality.is_none() && unknown.is_empty() { 1 } else { 4 }
}

fn of_history(command: &HistoryCommand) -> u32 {
    match command {
        HistoryCommand::StartLedger | HistoryCommand::Undelete(_) => LEDGER_FORMAT,
        HistoryCommand::SwitchTrash { .. } | HistoryCommand::LimitTrash { .. } => TRASH_FORMAT,
        HistoryCommand::Restore { target, sources, .. } if sources.has_trash() || target.point.is_none() => {
            TRASH_FORMAT
        }
        HistoryCommand::Tick(_) => TIMELINE_FORMAT,
        _ => HISTORY_FORMAT,
    }
}

fn of_acl(command: &AclCommand) -> u32 {
    let is_later = match command {
        _ if command.has_token_name() => return 5,
        AclCommand::Login(LoginCommand::DeleteMethodInSecondary { .. }) | AclCommand::BeyondEarlierLimits(_) => {
            return 5;
        }
        AclCommand::CreateToken(draft) | AclCommand::UpdateToken(draft) => {
            !draft.spelling.is_empty() || draft.now.is_some() || !draft.grants.templated_policies.is_empty()
        }
        AclCommand::CreateRole(draft) | AclCommand::UpdateRole(draft) => !draft.grants.templated_policies.is_empty(),
        AclCommand::Adopt(adopted) => {
            let mut tokens = adopted.tokens.iter().map(|token| &token.fields);
            tokens.any(|it| {
                !(it.spelling.is_empty() && it.auth_method.is_empty() && it.grants.templated_policies.is_empty())
            }) || adopted.roles.iter().any(|role| !role.fields.grants.templated_policies.is_empty())
                || !(adopted.auth_methods.is_empty() && adopted.binding_rules.is_empty())
        }
        AclCommand::AddBuiltin(AclBuiltin::ReadOnlyPolicy) | AclCommand::Login(_) | AclCommand::Replicate(_) => true,
        _ => false,
    };
    if is_later { 4 } else { 3 }
}

impl From<AclCommand> for Command {
    fn from(command: AclCommand) -> Self {
        Self::Acl(Box::new(command))
    }
}

impl From<HistoryCommand> for Command {
    fn from(command: HistoryCommand) -> Self {
        Self::History(Box::new(command))
    }
}

impl From<Registration> for Command {
    fn from(registration: Registration) -> Self {
        Self::Register(Box::new(registration))
    }
}

/// Registers a node with at most one service and any number of checks, atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub node: NodeFields,
    /// An existing node is left unchanged.
    pub skip_node_update: bool,
    pub service: Option<ServiceFields>,
    pub checks: Vec<CheckFields>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deregistration {
    /// Removes the node with its services and checks.
    Node {
        node: String,
    },
    Service {
        node: String,
        service_id: String,
    },
    Check {
        node: String,
        check_id: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvCommand {
    Set {
        key: String,
        value: Bytes,
        flags: u64,
    },
    /// Sets the key if its modify index is `index`. With 0, only if it does not exist.
    Cas {
        key: String,
        value: Bytes,
        flags: u64,
        index: u64,
    },
    Delete {
        key: String,
    },
    /// Deletes the key if its modify index is `index`.
    DeleteCas {
        key: String,
        index: u64,
    },
    DeleteTree {
        prefix: String,
    },
    /// Sets the key and locks it. Boxed, to keep the other commands small.
    Lock(Box<LockFields>),
    /// Sets the key and releases it, if the session holds it.
    Unlock(Box<LockFields>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockFields {
    pub key: String,
    pub value: Bytes,
    pub flags: u64,
    pub session: Uuid,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionCommand {
    /// Creates a session. Refused if the node or a check does not exist, or if a check is critical.
    Create(Box<SessionFields>),
    /// Ends the session if it exists.
    Destroy { id: Uuid },
    /// Ends sessions that were not renewed within their TTL. Proposed by the leader.
    Expire { ids: Vec<Uuid> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreparedQueryCommand {
    /// Creates a query. Refused if another query has the name, or if the session does not exist.
    Create(Box<PreparedQueryFields>),
    /// Replaces the query with this ID. Refused if there is none, if another query has the name, or if the session does
    /// not exist.
    Update(Box<PreparedQueryFields>),
    /// Deletes the query with this ID. Refused if there is none.
    Delete { id: Uuid },
}

impl PreparedQueryCommand {
    /// The reason to refuse the change of a query that does not exist.
    pub fn missing(id: &Uuid) -> String {
        format!("Cannot modify non-existent prepared query: '{id}'")
    }
}

/// A step of a restore from a snapshot archive. Each may be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreCommand {
    /// Begins a restore and drops an unfinished one.
    Begin { id: Uuid },
    /// The next records, made by [`PieceWriter`](super::PieceWriter). The number counts from 0.
    Piece { id: Uuid, number: u32, records: Bytes },
    /// Replaces the state by the restored one.
    Commit {
        id: Uuid,
        pieces: u32,
        /// CRC-32 of all pieces.
        checksum: u32,
        /// The highest index in the snapshot. Later entries of the log get higher ones.
        last_index: u64,
    },
    /// Drops the unfinished restore.
    Abort { id: Uuid },
    /// Like `Begin`, for records that only servers with this format of the state read.
    BeginFormat { id: Uuid, format: u32 },
    /// Like `Commit`, but keeps the policies, roles and global tokens that were copied from the primary datacenter.
    CommitInSecondary { id: Uuid, pieces: u32, checksum: u32, last_index: u64 },
    /// Like `Begin`, for the keys of an [`Undelete`](crate::history::Undelete), which takes the place of `Commit`.
    BeginKeys { id: Uuid },
    /// Has the servers keep the current state as if a restore had replaced it. Changes nothing.
    Keep,
}

/// Changes the autopilot configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutopilotCommand {
    Set {
        fields: AutopilotFields,
    },
    /// Sets the configuration if its modify index is `index`. With 0, only if there is none yet.
    Cas {
        fields: AutopilotFields,
        index: u64,
    },
}

impl From<AutopilotCommand> for Command {
    fn from(command: AutopilotCommand) -> Self {
        Self::Autopilot(Box::new(command))
    }
}

/// A command of the built-in CA. Only the leader proposes these.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CaCommand {
    /// Replaces the CA. Refused if `Store::authority` has another index by now.
    Set { authority: Box<Authority>, index: u64 },
    /// Changes nothing in the state. The command's log index becomes the index of a new certificate, by which agents
    /// recognise the newer of two certificates.
    Issue,
}

/// Gives the cluster its ID; the leader proposes it. Changes nothing if the cluster has one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignClusterId(pub Uuid);

/// Sets the network coordinate of a node outside the gossip pool. Changes nothing unless the node is in the catalog.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetCoordinate(pub CoordinateEntry);

// A valid coordinate has no NaN.
impl Eq for SetCoordinate {}

impl From<CoordinateEntry> for Command {
    fn from(entry: CoordinateEntry) -> Self {
        Self::Coordinate(Box::new(SetCoordinate(entry)))
    }
}

/// The result of a command, equal on every server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    /// Whether the condition of a check-and-set was met, or the key was locked or unlocked.
    Cas(bool),
    /// The command was refused, with Consul's error text, and changed nothing.
    Refused(String),
    /// The key was not locked, because the lock-delay of its last holder lasts until `until`, a time in microseconds.
    /// `backend` logs this and returns `Cas(false)`.
    LockDelayed {
        until: i64,
    },
    Txn(Box<TxnOutcome>),
    Acl(Box<AclOutcome>),
    /// The entry was created with this ID instead of the one in the command. Only HashiCorp's servers choose IDs.
    Created(Uuid),
    KeysRestored(Box<RestorePlan>),
    /// The command changed nothing, because a later write of the same writer has been executed.
    Superseded,
    /// The command changed nothing, because it has been executed before. That outcome is no longer kept.
    Forgotten,
}
