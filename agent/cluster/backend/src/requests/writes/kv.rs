//! Writes of keys.

use agent_rpc::msgpack::decode;
use agent_store::Store;
use agent_store::command::{Command, KvCommand, LockFields, Outcome};
use bytes::Bytes;
use shared_acl::{Access, Authorizer, Resource};
use shared_api::kv::KvPair;

use super::{Change, Write};
use crate::requests::Error;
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
        let (op, entry) = operation(self);
        Ok(MethodCall::new(APPLY, caller.arguments().field("Op", op).field("DirEnt", &entry)))
    }

    fn decode(&self, body: &[u8]) -> Result<Outcome, ReplyError> {
        Ok(match self {
            Self::Set { .. } | Self::Delete { .. } | Self::DeleteTree { .. } => Outcome::Done,
            Self::Cas { .. } | Self::DeleteCas { .. } | Self::Lock(_) | Self::Unlock(_) => Outcome::Cas(decode(body)?),
        })
    }
}

pub(crate) fn named(key: &str) -> KvPair {
    KvPair { key: key.to_owned(), ..KvPair::default() }
}

/// Consul's name of an operation, and the key as its arguments have it.
pub(crate) fn operation(command: &KvCommand) -> (&'static str, KvPair) {
    let with = |key: &str, value: &Bytes, flags: u64| KvPair { value: value.clone(), flags, ..named(key) };
    let held = |lock: &LockFields| KvPair {
        session: Some(lock.session.to_string()),
        ..with(&lock.key, &lock.value, lock.flags)
    };
    match command {
        KvCommand::Set { key, value, flags } => ("set", with(key, value, *flags)),
        KvCommand::Cas { key, value, flags, index } => {
            ("cas", KvPair { modify_index: *index, ..with(key, value, *flags) })
        }
        KvCommand::Delete { key } => ("delete", named(key)),
        KvCommand::DeleteCas { key, index } => ("delete-cas", KvPair { modify_index: *index, ..named(key) }),
        KvCommand::DeleteTree { prefix } => ("delete-tree", named(prefix)),
        KvCommand::Lock(lock) => ("lock", held(lock)),
        KvCommand::Unlock(lock) => ("unlock", held(lock)),
    }
}
