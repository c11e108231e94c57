//! Writes of keys.

use agent_rpc::msgpack::decode;
use agent_store::Store;
use agent_store::command::{Command, KvCommand, Outcome};
use shared_acl::{Access, Authorizer, Resource};

use super::{Change, Write};
use crate::requests::Error;
use crate::requests::consul::records::key_operation;
use crate::requests::consul::{Caller, MethodCall, ReplyError};
use crate::requests::writes::Decision;

pub const APPLY: &str = "KVS.Apply";

impl Write for KvCommand {
    /// Whether the condition of a check-and-set was met, or the key was locked or unlocked. None for an unconditional
    /// write.
    type Reply = Option<bool>;

    fn into_command(self) -> Command {
        Command::Kv(self)
    }
}

impl Change for KvCommand {
    fn authorize(&self, _: &Store, token: &Authorizer) -> Decision {
        let decision = match self {
            Self::Set { key, .. } | Self::Cas { key, .. } | Self::Delete { key } | Self::DeleteCas { key, .. } => {
                token.require(Resource::Key, key, Access::Write)
            }
            Self::Lock(fields) | Self::Unlock(fields) => token.require(Resource::Key, &fields.key, Access::Write),
            Self::DeleteTree { prefix } => token.require_all_below(Resource::Key, prefix, Access::Write),
        };
        decision.into()
    }

    fn consul_call(&self, caller: Caller<'_>) -> Result<MethodCall, Error> {
        let (op, entry) = key_operation(self);
        Ok(MethodCall::new(APPLY, caller.arguments().field("Op", op).field("DirEnt", &entry)))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(match self {
            Self::Set { .. } | Self::Delete { .. } | Self::DeleteTree { .. } => Outcome::Done,
            Self::Cas { .. } | Self::DeleteCas { .. } | Self::Lock(_) | Self::Unlock(_) => Outcome::Cas(decode(body)?),
        })
    }
}
