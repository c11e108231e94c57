//! The commands of the log.

use bytes::Bytes;
use uuid::Uuid;

use super::packed::{CheckFields, ServiceFields};
use super::record::{
    AclPolicy, AclPolicyFields, AclRole, AclToken, AutopilotFields, NodeFields, NodeIdentity, PreparedQueryFields,
    ServiceIdentity, SessionFields,
};

frozen! {
    pub(crate) enum Command {
        Register(Box<Registration>),
        Deregister(Deregistration),
        Kv(KvCommand),
        Autopilot(Box<AutopilotCommand>),
        Session(SessionCommand),
        Txn(Vec<TxnOp>),
        PreparedQuery(PreparedQueryCommand),
        Restore(RestoreCommand),
        Acl(Box<AclCommand>),
    }
    pub(crate) struct Registration {
        node: NodeFields, skip_node_update: bool, service: Option<ServiceFields>, checks: Vec<CheckFields>,
    }
    pub(crate) enum Deregistration {
        Node { node: String },
        Service { node: String, service_id: String },
        Check { node: String, check_id: String },
    }
    pub(crate) enum KvCommand {
        Set { key: String, value: Bytes, flags: u64 },
        Cas { key: String, value: Bytes, flags: u64, index: u64 },
        Delete { key: String },
        DeleteCas { key: String, index: u64 },
        DeleteTree { prefix: String },
        Lock(LockFields),
        Unlock(LockFields),
    }
    pub(crate) struct LockFields { key: String, value: Bytes, flags: u64, session: Uuid }
    pub(crate) enum AutopilotCommand { Set { fields: AutopilotFields }, Cas { fields: AutopilotFields, index: u64 } }
    pub(crate) enum SessionCommand { Create(Box<SessionFields>), Destroy { id: Uuid }, Expire { ids: Vec<Uuid> } }
    pub(crate) enum PreparedQueryCommand {
        Create(Box<PreparedQueryFields>),
        Update(Box<PreparedQueryFields>),
        Delete { id: Uuid },
    }
    pub(crate) enum RestoreCommand {
        Begin { id: Uuid },
        Piece { id: Uuid, number: u32, records: Bytes },
        Commit { id: Uuid, pieces: u32, checksum: u32, last_index: u64 },
        Abort { id: Uuid },
        BeginFormat { id: Uuid, format: u32 },
    }

    pub(crate) enum TxnOp {
        Read(TxnRead),
        Kv(KvCommand),
        Node { node: Box<NodeFields>, index: Option<u64> },
        Service { node: String, service: Box<ServiceFields>, index: Option<u64> },
        Check { node: String, check: Box<CheckFields>, index: Option<u64> },
        Deregister { what: Deregistration, index: Option<u64> },
    }
    pub(crate) enum TxnRead {
        Invalid(String),
        Get { key: String },
        GetTree { prefix: String },
        CheckIndex { key: String, index: u64 },
        CheckSession { key: String, session: String },
        CheckNotExists { key: String },
        Node { id: String, name: String },
        Service { node: String, id: String },
        Check { node: String, id: String },
    }

    pub(crate) enum AclCommand {
        CreateToken(AclTokenDraft),
        UpdateToken(AclTokenDraft),
        DeleteToken { accessor: Uuid },
        ExpireTokens { accessors: Vec<Uuid> },
        CreatePolicy(AclPolicyFields),
        UpdatePolicy(AclPolicyFields),
        DeletePolicy { id: Uuid },
        CreateRole(AclRoleDraft),
        UpdateRole(AclRoleDraft),
        DeleteRole { id: Uuid },
        Bootstrap { accessor: Uuid, secret: String, reset_index: u64 },
        AddBuiltin(AclBuiltin),
        Adopt(AdoptedAcl),
    }
    pub(crate) struct AdoptedAcl {
        restore: Uuid, unused: u32, records: Vec<u32>, policies: Vec<AclPolicy>, roles: Vec<AclRole>,
        tokens: Vec<AclToken>, bootstrap_index: u64,
    }
    pub(crate) enum AclBuiltin { ManagementPolicy, AnonymousToken, MasterToken { accessor: Uuid, secret: String } }
    enum AclReference { Id(Uuid), Name(String) }
    struct AclDraft {
        description: String, policies: Vec<AclReference>, service_identities: Vec<ServiceIdentity>,
        node_identities: Vec<NodeIdentity>,
    }
    pub(crate) struct AclTokenDraft {
        accessor: Uuid, secret: String, grants: AclDraft, roles: Vec<AclReference>, is_local: bool, ttl: i64,
        expires_at: Option<i64>,
    }
    pub(crate) struct AclRoleDraft { id: Uuid, name: String, grants: AclDraft }
}
