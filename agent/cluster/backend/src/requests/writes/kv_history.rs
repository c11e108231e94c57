//! Writes to the history of keys.

use agent_store::Store;
use agent_store::command::{Command, Outcome};
use agent_store::history::HistoryCommand;
use shared_acl::{Access, Authorizer, Resource, Scope};
use shared_api::kv_history::RestorePlan;

use super::{Change, Decision, Write};
use crate::requests::Error;
use crate::requests::calls::kv_history::{needs_our_servers, require, require_purge, require_target};
use crate::requests::consul::{Caller, MethodCall, ReplyError};
use crate::requests::permission::require_trash;

impl Write for HistoryCommand {
    /// The changes of a restore. None for the other commands of the history.
    type Reply = Option<RestorePlan>;

    fn into_command(self) -> Command {
        self.into()
    }
}

impl Change for HistoryCommand {
    /// Checks the token. The permission to delete keys must not also be enough to destroy their history.
    fn authorize(&self, _: &Store, token: &Authorizer) -> Decision {
        let operates = token.require_scope(Scope::Operator, Access::Write);
        match self {
            Self::Enable { prefix, .. } | Self::Disable { prefix } => {
                operates.and(token.require_all_below(Resource::Key, prefix, Access::Write)).into()
            }
            Self::SwitchTrash { .. } => operates.and(token.require_all_below(Resource::Key, "", Access::Write)).into(),
            Self::Purge(keys) => require_purge(token, keys).into(),
            Self::Restore { target, .. } => require_target(token, target, Access::Write).into(),
            Self::Undelete(undelete) => require(token, &undelete.keys, Access::Write).and(require_trash(token)).into(),
            Self::Expire | Self::Tick(_) | Self::LimitTrash { .. } | Self::StartLedger => Decision::internal(),
        }
    }

    fn consul_call(&self, _: Caller<'_>) -> Result<MethodCall, Error> {
        Err(needs_our_servers())
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }
}
