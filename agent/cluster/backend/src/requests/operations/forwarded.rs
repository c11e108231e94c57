//! Calls of Consul's RPC whose arguments and replies stay encoded.

use std::time::Duration;

use agent_rpc::msgpack::with_field;
use bytes::Bytes;

use crate::requests::consul::{Caller, ReplyError, Server};
use crate::requests::operations::{Attempted, Operation};
use crate::requests::{AttemptError, Error, RequestKind};

pub const KEYRING_OPERATION: &str = "Internal.KeyringOperation";

pub(crate) struct Forwarded {
    pub(crate) method: String,
    pub(crate) kind: RequestKind,
    pub(crate) arguments: Vec<u8>,
    pub(crate) wait: Option<Duration>,
}

impl Forwarded {
    fn arguments_for(&self, caller: Caller<'_>) -> Option<Vec<u8>> {
        let arguments = with_field(&self.arguments, "Datacenter", caller.datacenter)?;
        let arguments = with_field(&arguments, "Token", caller.token)?;
        match self.wait {
            Some(wait) => with_field(&arguments, "MaxQueryTime", &shared_go::duration::to_nanos(wait)),
            None => Some(arguments),
        }
    }
}

impl Operation for Forwarded {
    type Reply = Bytes;

    fn kind(&self) -> RequestKind {
        self.kind
    }

    fn wait(&mut self) -> Option<&mut Duration> {
        self.wait.as_mut()
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        let arguments =
            self.arguments_for(server.caller).ok_or_else(|| AttemptError::Permanent(no_map(&self.method)))?;
        server.send(&self.method, arguments).await
    }
}

pub(crate) fn no_map(method: &str) -> Error {
    Error::Refused(format!("the arguments of {method} are no map"))
}

pub(crate) fn garbage(error: impl Into<ReplyError>) -> Error {
    Error::Unreachable(format!("decode the reply: {}", error.into()))
}
