//! The formats of the replicated state, and which one a command needs.
//!
//! A server skips the fields that it does not know, and its state would then differ from that of the others.
//! So the leader refuses a command until every server reads its format.

use shared_api::service_options::ServiceOptions;

use super::command::{AclCommand, Command, KvCommand, RestoreCommand, ServiceFields, TxnOp};

/// The newest format that this version reads.
///
/// 1. Nodes, services, checks, keys and the autopilot configuration.
/// 2. Sessions, locks, transactions and prepared queries.
/// 3. Tokens, policies and roles.
/// 4. Tagged pieces of a restore, accessors in upper case, and tokens dated by the wall clock.
pub const FORMAT: u32 = 4;

impl Command {
    /// The format that a server must read to apply this command. The state keeps the highest one, so the number of a
    /// command never changes.
    pub fn format(&self) -> u32 {
        match self {
            Self::Register(registration) => registration.service.as_ref().map_or(1, of_service),
            Self::Kv(KvCommand::Lock(_) | KvCommand::Unlock(_)) => 2,
            Self::Deregister(_) | Self::Autopilot(_) | Self::Kv(_) => 1,
            Self::Txn(ops) => ops.iter().fold(2, |format, op| match op {
                TxnOp::Service { service, .. } => format.max(of_service(service)),
                _ => format,
            }),
            Self::Restore(RestoreCommand::BeginFormat { format, .. }) => *format,
            Self::Restore(RestoreCommand::Piece { records, .. }) if !agent_legacy::state::is_positional(records) => 4,
            Self::Session(_) | Self::PreparedQuery(_) | Self::Restore(_) => 2,
            Self::Acl(command) => of_acl(command),
        }
    }
}

fn of_service(service: &ServiceFields) -> u32 {
    // Without `..`, so that a new option does not compile until it has its format here.
    let ServiceOptions { enable_tag_override: _ } = &service.options;
    1
}

fn of_acl(command: &AclCommand) -> u32 {
    match command {
        AclCommand::CreateToken(draft) | AclCommand::UpdateToken(draft)
            if !draft.spelling.is_empty() || draft.now.is_some() =>
        {
            4
        }
        AclCommand::Adopt(adopted) if adopted.tokens.iter().any(|token| !token.fields.spelling.is_empty()) => 4,
        _ => 3,
    }
}
