//! PURE: the writes whose outcome a caller uses, each with the type of its reply.
//!
//! Each becomes a [`Command`], the enum of the log, for which `authorization` has the permission and `consul::write`
//! the method of Consul's RPC.

use std::sync::Arc;

use agent_store::command::{
    AclCommand, AclPolicyFields, AclRoleDraft, AclTokenDraft, AutopilotCommand, Command, KvCommand, Outcome, TxnOp,
    TxnOutcome,
};
use agent_store::query::{AclPolicy, AclRoleRow, AclTokenRow};
use uuid::Uuid;

use crate::expected::Expected;

/// A write for [`Backend::apply`](crate::Backend::apply).
pub trait Write {
    type Reply: Expected<Outcome>;

    fn into_command(self) -> Command;
}

impl Write for KvCommand {
    /// Whether its condition was met, or the key was locked or unlocked. None for an unconditional write.
    type Reply = Option<bool>;

    fn into_command(self) -> Command {
        Command::Kv(self)
    }
}

impl Write for AutopilotCommand {
    /// Whether its condition was met. None for an unconditional write.
    type Reply = Option<bool>;

    fn into_command(self) -> Command {
        self.into()
    }
}

/// Operations that take effect together or not at all.
pub struct Txn(pub Vec<TxnOp>);

impl Write for Txn {
    type Reply = TxnOutcome;

    fn into_command(self) -> Command {
        Command::Txn(self.0)
    }
}

/// Creates or replaces a token, a policy or a role.
pub enum AclSet<T> {
    Create(T),
    Update(T),
}

impl<T> AclSet<T> {
    pub fn new(entry: T, is_new: bool) -> Self {
        if is_new { Self::Create(entry) } else { Self::Update(entry) }
    }

    fn command(self, create: fn(T) -> AclCommand, update: fn(T) -> AclCommand) -> Command {
        match self {
            Self::Create(entry) => create(entry).into(),
            Self::Update(entry) => update(entry).into(),
        }
    }
}

impl Write for AclSet<AclTokenDraft> {
    type Reply = AclTokenRow;

    fn into_command(self) -> Command {
        self.command(AclCommand::CreateToken, AclCommand::UpdateToken)
    }
}

impl Write for AclSet<AclPolicyFields> {
    type Reply = Arc<AclPolicy>;

    fn into_command(self) -> Command {
        self.command(AclCommand::CreatePolicy, AclCommand::UpdatePolicy)
    }
}

impl Write for AclSet<AclRoleDraft> {
    type Reply = AclRoleRow;

    fn into_command(self) -> Command {
        self.command(AclCommand::CreateRole, AclCommand::UpdateRole)
    }
}

/// Creates the first token of a cluster. The leader adds the index from the file of its operator.
pub struct Bootstrap {
    pub accessor: Uuid,
    pub secret: Uuid,
}

pub type Bootstrapped = Result<AclTokenRow, AlreadyBootstrapped>;

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("ACL bootstrap no longer allowed (reset index: {reset_index})")]
pub struct AlreadyBootstrapped {
    /// Permits another first token, from a file of the leader.
    pub reset_index: u64,
}

impl Write for Bootstrap {
    type Reply = Bootstrapped;

    fn into_command(self) -> Command {
        AclCommand::Bootstrap { accessor: self.accessor, secret: self.secret.to_string().into(), reset_index: 0 }.into()
    }
}
