//! Writes of operators: autopilot's configuration, the steps of a restore, the CA, and the cluster ID.

use agent_rpc::msgpack::decode;
use agent_store::Store;
use agent_store::command::{AssignClusterId, AutopilotCommand, CaCommand, Command, Outcome, RestoreCommand};
use agent_store::query::AutopilotEntry;
use shared_acl::{Access, Authorizer, Scope};
use shared_api::operator::AutopilotConfiguration;

use super::{Change, Write};
use crate::requests::Error;
use crate::requests::consul::{Caller, MethodCall, ReplyError, unsupported};
use crate::requests::writes::Decision;

pub const SET_AUTOPILOT: &str = "Operator.AutopilotSetConfiguration";

impl Write for AutopilotCommand {
    /// Whether the condition of a check-and-set was met. None for an unconditional write.
    type Reply = Option<bool>;

    fn into_command(self) -> Command {
        self.into()
    }
}

impl Change for AutopilotCommand {
    fn authorize(&self, _: &Store, token: &Authorizer) -> Decision {
        token.require_scope(Scope::Operator, Access::Write).into()
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let (fields, index) = match self {
            Self::Set { fields } => (fields, None),
            Self::Cas { fields, index } => (fields, Some(*index)),
        };
        let entry = AutopilotEntry { fields: fields.clone(), create_index: 0, modify_index: index.unwrap_or(0) };
        let out = caller.arguments().field("Config", &AutopilotConfiguration::from(&entry));
        Ok(MethodCall::new(SET_AUTOPILOT, out.field("CAS", &index.is_some())))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(match self {
            Self::Set { .. } => Outcome::Done,
            Self::Cas { .. } => Outcome::Cas(decode(body)?),
        })
    }
}

impl Change for RestoreCommand {
    /// A restore needs `acl:write`, because an archive replaces all tokens.
    fn authorize(&self, _: &Store, token: &Authorizer) -> Decision {
        if *self == Self::Keep {
            return Decision::internal();
        }
        token.require_scope(Scope::Acl, Access::Write).into()
    }

    /// HashiCorp's servers have no method for the steps of a restore: they take the archive as a whole.
    fn consul_call(&self, _: Caller<'_>) -> Result<MethodCall, Error> {
        Err(unsupported("restoring a snapshot through a client"))
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }
}

/// Only the leader proposes this command, so no token may send it.
impl Change for AssignClusterId {
    fn authorize(&self, _: &Store, _: &Authorizer) -> Decision {
        Decision::internal()
    }

    fn consul_call(&self, _: Caller<'_>) -> Result<MethodCall, Error> {
        Err(unsupported("a cluster ID"))
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }
}

impl Change for CaCommand {
    fn authorize(&self, _: &Store, _: &Authorizer) -> Decision {
        Decision::internal()
    }

    fn consul_call(&self, _: Caller<'_>) -> Result<MethodCall, Error> {
        Err(unsupported("this change of the CA"))
    }

    fn decode(&self, _: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(Outcome::Done)
    }
}
