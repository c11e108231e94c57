//! Requests to HashiCorp's servers, as calls of Consul's RPC. With them a client works on servers of either program.
//!
//! A read, write or operation brings its method, its arguments and the decoding of its reply.
//! [`Server`] sends them; a few requests need several.

mod archive;
pub(crate) mod reply;
pub(crate) mod transaction;

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::msgpack::StructWriter;
use agent_store::command::Outcome;
use agent_store::query::AclIdentity;
use bytes::Bytes;
use tokio::time::timeout;

use crate::requests::calls::acl::TokenRead;
use crate::requests::calls::{ConsulMethod, Read, token_identity};
use crate::requests::writes::Change;
use crate::requests::{Consistency, Error, ReadOptions, Reply, classify_consul_error, classify_rpc_error};
use crate::routing::route::AttemptError;

pub use self::archive::ArchiveStream;
pub(crate) use self::reply::ReplyError;

/// The permissions with which a server executes a call, and the datacenter, which every call names.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) datacenter: &'a str,
    /// The secret of the token. Empty: the anonymous token.
    pub(crate) token: &'a str,
}

impl Caller<'_> {
    /// Begins the arguments of a call.
    pub(crate) fn arguments(self) -> StructWriter {
        StructWriter::default().field("Datacenter", self.datacenter).field("Token", self.token)
    }

    /// Begins the arguments of a read.
    pub(crate) fn read_arguments(self, options: ReadOptions) -> StructWriter {
        let wait = i64::try_from(options.wait.as_nanos()).unwrap_or(i64::MAX);
        let out = match options.min_index {
            0 => self.arguments(),
            index => self.arguments().field("MinQueryIndex", &index).field("MaxQueryTime", &wait),
        };
        match options.consistency {
            Consistency::Default => out,
            Consistency::Stale => out.field("AllowStale", &true),
            Consistency::Consistent => out.field("RequireConsistent", &true),
        }
    }
}

/// A method and its arguments.
pub(crate) struct MethodCall {
    pub(crate) method: &'static str,
    pub(crate) arguments: Vec<u8>,
}

impl MethodCall {
    pub(crate) fn new(method: &'static str, arguments: StructWriter) -> Self {
        Self { method, arguments: arguments.finish() }
    }
}

/// The error of a request for which Consul's RPC has no method.
pub(crate) fn unsupported(what: &str) -> Error {
    let reason = "those of this datacenter run HashiCorp's Consul, or the request is for another one";
    Error::Refused(format!("{what} needs servers of Quorate, and {reason}"))
}

/// Whether the server at `address` answers within this time.
pub(crate) async fn responds(connections: &agent_rpc::Pool, address: SocketAddr, within: Duration) -> bool {
    let arguments = StructWriter::default().finish();
    timeout(within, connections.call_consul(address, "Status.Ping", arguments, within)).await.is_ok_and(|r| r.is_ok())
}

/// One of HashiCorp's servers, for one request.
pub struct Server<'a> {
    pub(crate) connections: &'a agent_rpc::Pool,
    pub(crate) address: SocketAddr,
    pub(crate) caller: Caller<'a>,
    /// The time limit of each call.
    pub(crate) within: Duration,
    /// Whether the request refreshes an entry of an agent cache. Consul ignores the extra argument that marks such a
    /// request.
    pub(crate) is_for_cache: bool,
}

impl Server<'_> {
    pub(crate) async fn read<M: ConsulMethod>(
        &self,
        call: &M,
        options: ReadOptions,
    ) -> Result<Reply<M::Reply>, AttemptError> {
        let mut arguments = call.arguments(self.caller.read_arguments(options));
        if self.is_for_cache {
            arguments = arguments.field("QuorateCache", &true);
        }
        let reply = self.ask(M::METHOD, arguments, |body| call.decode(body, self.caller.datacenter)).await;
        or_absent(reply, M::reply_for_error)
    }

    pub(crate) async fn write(&self, change: &dyn Change) -> Result<Outcome, AttemptError> {
        if let Some(outcome) = change.known_outcome() {
            return Ok(outcome);
        }
        match self.call(change.consul_call(self.caller).map_err(AttemptError::Permanent)?).await {
            Ok(body) => {
                change.decode(&body).map_err(|reason| AttemptError::MaybeApplied(self.garbage(&reason).error().clone()))
            }
            Err(failure) => match failure.error().origin() {
                Error::Refused(text) => change.outcome_for_error(text).ok_or(failure),
                _ => Err(failure),
            },
        }
    }

    /// The permissions of a token: its own, those of its roles, and the rules of all policies. None if no token has the
    /// secret.
    pub(crate) async fn resolve_token(
        &self,
        secret: &str,
        datacenter: &str,
        options: ReadOptions,
    ) -> Result<Option<AclIdentity>, AttemptError> {
        let caller = Caller { token: secret, ..self.caller };
        let garbage = |reason| self.garbage(&reason);
        let arguments = TokenRead::Secret(secret.into()).arguments(caller.read_arguments(ReadOptions::STALE));
        let Some(mut identity) = self.ask(TokenRead::METHOD, arguments, token_identity::Identity::new).await? else {
            return Ok(None);
        };
        if identity.is_local && datacenter != self.caller.datacenter {
            return Ok(None);
        }
        if let Some(call) = identity.roles_call(caller, options) {
            identity.add_roles(&self.call(call).await?).map_err(garbage)?;
        }
        if let Some(call) = identity.policies_call(caller, options) {
            identity.add_policies(&self.call(call).await?).map_err(garbage)?;
        }
        Ok(Some(identity.resolve(datacenter)))
    }

    /// Calls a method and decodes its reply.
    pub(crate) async fn ask<T>(
        &self,
        method: &'static str,
        arguments: StructWriter,
        decode: impl FnOnce(&[u8]) -> Result<T, ReplyError>,
    ) -> Result<T, AttemptError> {
        decode(&self.call(MethodCall::new(method, arguments)).await?).map_err(|reason| self.garbage(&reason))
    }

    /// Returns the body of the reply.
    async fn call(&self, call: MethodCall) -> Result<Bytes, AttemptError> {
        self.send(call.method, call.arguments).await
    }

    pub(crate) async fn send(&self, method: &str, arguments: Vec<u8>) -> Result<Bytes, AttemptError> {
        let answer = self.connections.call_consul(self.address, method, arguments, self.within).await;
        let answer = answer.map_err(classify_rpc_error)?;
        if answer.error.is_empty() { Ok(answer.body) } else { Err(classify_consul_error(&answer.error)) }
    }

    /// The error for a server's answer that cannot be decoded. It is permanent, since a retry would get the same
    /// answer.
    pub(crate) fn garbage(&self, reason: &ReplyError) -> AttemptError {
        metrics::counter!("quorate.rpc.garbage").increment(1);
        AttemptError::Permanent(Error::Unreachable(format!("answer of {}: {reason}", self.address)))
    }
}

/// Replaces an error by the reply that its text stands for, if there is one.
pub(crate) fn or_absent<T>(
    reply: Result<Reply<T>, AttemptError>,
    reply_for_error: fn(&str) -> Option<T>,
) -> Result<Reply<T>, AttemptError> {
    reply.or_else(|failure| {
        let Error::Refused(text) = failure.error().origin() else { return Err(failure) };
        reply_for_error(text).map(Reply::without_index).ok_or(failure)
    })
}
