//! Calls of Consul's RPC whose arguments and replies stay encoded.

use std::time::Duration;

use agent_rpc::msgpack::{StructWriter, decode, field, with_field};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::Backend;
use crate::acl::resolver::ANONYMOUS_SECRET;
use crate::requests::consul::{Caller, ReplyError, Server};
use crate::requests::operations::{Attempted, Operation};
use crate::requests::{Error, ReadOptions};
use crate::routing::route::{AttemptError, RequestKind};

impl Backend {
    /// Forwards a call of Consul's RPC without decoding it, with the token and to the datacenter of this backend.
    /// Returns the reply. `options` repeats the read options that are encoded in `arguments`.
    pub fn forward<'a>(
        &'a self,
        method: &'a str,
        kind: RequestKind,
        mut arguments: Vec<u8>,
        options: ReadOptions,
    ) -> BoxFuture<'a, Result<Bytes, Error>> {
        Box::pin(async move {
            // Clients read a token by its secret, which is then in `TokenID`. The secret of a local token must not
            // leave its datacenter, so the anonymous one replaces it.
            let token_id = field(&arguments, "TokenID").and_then(|id| decode::<String>(id).ok());
            if token_id.is_some_and(|id| self.is_local_token(&id)) {
                arguments = with_field(&arguments, "TokenID", ANONYMOUS_SECRET).ok_or_else(|| no_map(method))?;
            }
            let wait = (options.min_index > 0).then(|| self.options.wait(options.wait));
            self.perform(Forwarded { method: method.to_owned(), kind, arguments, wait }).await
        })
    }

    /// Calls a method that may be repeated. `fields` adds its own arguments.
    pub(crate) async fn ask(
        &self,
        method: &str,
        options: ReadOptions,
        fields: impl FnOnce(StructWriter) -> StructWriter,
    ) -> Result<Bytes, Error> {
        let arguments = fields(Caller { datacenter: "", token: "" }.read_arguments(options)).finish();
        self.forward(method, RequestKind::Read(options.consistency), arguments, options).await
    }

    /// Calls a method that must not be repeated.
    pub(crate) async fn ask_once(&self, method: &str, arguments: StructWriter) -> Result<Bytes, Error> {
        self.forward(method, RequestKind::Write, arguments.finish(), ReadOptions::default()).await
    }

    /// Fires an event in the datacenter of this backend. `payload` is as gossip carries it.
    pub async fn fire_event(&self, name: &str, payload: Bytes) -> Result<(), Error> {
        let arguments =
            StructWriter::default().field("AllowStale", &true).field("Name", name).field("Payload", &payload);
        self.ask_once("Internal.EventFire", arguments).await.map(drop)
    }

    /// Whether the next request goes by Consul's RPC. A client that is still joining first waits until it knows a
    /// server.
    pub async fn asks_consul(&self) -> bool {
        if self.local.is_some() || self.is_remote() {
            return self.is_remote();
        }
        self.servers.first_known().boxed().await;
        self.servers.asks_consul()
    }
}

struct Forwarded {
    method: String,
    kind: RequestKind,
    arguments: Vec<u8>,
    wait: Option<Duration>,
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

fn no_map(method: &str) -> Error {
    Error::Refused(format!("the arguments of {method} are no map"))
}

pub(crate) fn garbage(error: impl Into<ReplyError>) -> Error {
    Error::Unreachable(format!("decode the reply: {}", error.into()))
}
