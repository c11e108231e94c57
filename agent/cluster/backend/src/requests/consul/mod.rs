//! Requests to HashiCorp's servers, as calls of Consul's RPC. With them a client works on servers of either program.
//!
//! A read, write or operation brings its method, its arguments and the decoding of its reply.
//! [`Server`] sends them by the [`Transport`] that it is given; a few requests need several.

mod archive;
pub(crate) mod records;
pub(crate) mod reply;
pub(crate) mod transaction;

use std::net::SocketAddr;

use agent_rpc::msgpack::StructWriter;
use agent_rpc::{ByteStream, ConsulAnswer, DialError};
use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::requests::{
    AttemptError, Consistency, Error, ReadOptions, Reply, classify_consul_error, classify_rpc_error,
};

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

/// Carries calls to the server that routing has chosen.
pub(crate) trait Transport: Sync {
    /// The server's address, for the texts of errors.
    fn address(&self) -> SocketAddr;

    fn call<'a>(&'a self, method: &'a str, arguments: Vec<u8>)
    -> BoxFuture<'a, Result<ConsulAnswer, agent_rpc::Error>>;

    /// Opens the connection of a snapshot's transfer, and sends its request.
    fn open_snapshot<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Result<Box<dyn ByteStream>, DialError>>;
}

/// The other end of Consul's RPC, for one request.
pub struct Server<'a> {
    pub(crate) transport: &'a dyn Transport,
    pub(crate) caller: Caller<'a>,
    /// Whether the request refreshes an entry of an agent cache. Consul ignores the extra argument that marks such a
    /// request.
    pub(crate) is_for_cache: bool,
}

impl Server<'_> {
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
    pub(crate) async fn call(&self, call: MethodCall) -> Result<Bytes, AttemptError> {
        self.send(call.method, call.arguments).await
    }

    pub(crate) async fn send(&self, method: &str, arguments: Vec<u8>) -> Result<Bytes, AttemptError> {
        let answer = self.transport.call(method, arguments).await.map_err(classify_rpc_error)?;
        if answer.error.is_empty() { Ok(answer.body) } else { Err(classify_consul_error(&answer.error)) }
    }

    /// The error for a server's answer that cannot be decoded. It is permanent, since a retry would get the same
    /// answer.
    pub(crate) fn garbage(&self, reason: &ReplyError) -> AttemptError {
        metrics::counter!("quorate.rpc.garbage").increment(1);
        AttemptError::Permanent(Error::Unreachable(format!("answer of {}: {reason}", self.transport.address())))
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
