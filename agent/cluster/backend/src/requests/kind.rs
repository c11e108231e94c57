//! PURE: whether a request reads or writes, and which datacenter answers it.

use agent_store::command::{AclCommand, Command, LoginCommand};
use uuid::Uuid;

use crate::requests::Consistency;

/// Which server answers a request, and whether it may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// A read, which may be repeated.
    Read(Consistency),
    /// A write, which goes to the leader, and without an ID is not repeated once it may have arrived.
    Write,
}

/// The datacenter that executes a request made in a secondary.
#[derive(Clone, Copy, Debug)]
pub enum AnsweredBy<'a> {
    ThisDatacenter,
    Primary,
    /// Answered by the primary until the tokens are replicated, and then by this datacenter.
    Tokens,
    /// As [`Self::Tokens`], for the read of the token with this secret.
    Secret(&'a str),
    /// Answered here if the token with this accessor is local, and otherwise by the primary.
    Accessor(Uuid),
    /// As [`Self::Accessor`], for the token with this secret.
    Logout(&'a str),
    /// A request about a local token. It is answered here, and refused until the tokens are replicated.
    LocalToken,
    /// A request about logins. It is answered here, and refused without `acl.enable_token_replication`.
    Logins,
}

impl<'a> AnsweredBy<'a> {
    pub(crate) fn of_command(command: &'a Command) -> Self {
        let Command::Acl(command) = command.bare() else { return Self::ThisDatacenter };
        match &**command {
            AclCommand::CreateToken(draft) if draft.is_local => AnsweredBy::LocalToken,
            AclCommand::UpdateToken(draft) => AnsweredBy::Accessor(draft.accessor),
            AclCommand::DeleteToken { accessor } => AnsweredBy::Accessor(*accessor),
            AclCommand::CreateToken(_)
            | AclCommand::CreatePolicy(_)
            | AclCommand::UpdatePolicy(_)
            | AclCommand::DeletePolicy { .. }
            | AclCommand::CreateRole(_)
            | AclCommand::UpdateRole(_)
            | AclCommand::DeleteRole { .. } => AnsweredBy::Primary,
            AclCommand::Login(LoginCommand::Logout { secret }) => AnsweredBy::Logout(secret.as_str()),
            AclCommand::Login(_) => AnsweredBy::Logins,
            AclCommand::Bootstrap { .. }
            | AclCommand::ExpireTokens { .. }
            | AclCommand::AddBuiltin(_)
            | AclCommand::Adopt(_)
            | AclCommand::Replicate(_)
            | AclCommand::BeyondEarlierLimits(_) => AnsweredBy::ThisDatacenter,
        }
    }
}
