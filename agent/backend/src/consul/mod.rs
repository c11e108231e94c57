//! Requests to HashiCorp's servers, as calls of Consul's RPC. With them a client works on servers of either program.
//!
//! A request becomes a call in `read`, `write`, `transaction`, `operator` and `access_control`, where its answer becomes
//! the response of one of our servers. [`Server`] sends the calls; a few requests need several.

mod access_control;
mod archive;
mod lists;
mod operator;
mod read;
mod records;
mod reply;
#[cfg(test)]
mod tests;
mod transaction;
mod write;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_rpc::document::StructWriter;
use agent_store::command::Command;
use agent_store::query::{Answer, NodeServices, Query};
use bytes::Bytes;
use shared_api::coordinate::Coordinate;
use tokio::time::timeout;

pub(super) use self::archive::ArchiveStream;
use super::failure::{classify_consul_error, classify_rpc_error};
use super::route::AttemptError;
use super::wire::{Request, Response, options};
use super::{Consistency, Error, Options, ReadOptions};

/// The rights with which a server executes a call, and the datacenter, which every call names.
#[derive(Clone, Copy)]
pub(super) struct Caller<'a> {
    pub(super) datacenter: &'a str,
    /// Empty: the anonymous token.
    pub(super) token: &'a str,
}

impl Caller<'_> {
    /// Begins the arguments of a call.
    fn arguments(self) -> StructWriter {
        StructWriter::default().field("Datacenter", self.datacenter).field("Token", self.token)
    }

    /// Begins the arguments of a read.
    fn question(self, options: ReadOptions) -> StructWriter {
        let wait = i64::try_from(options.wait.as_nanos()).unwrap_or(i64::MAX);
        let question = match options.min_index {
            0 => self.arguments(),
            index => self.arguments().field("MinQueryIndex", &index).field("MaxQueryTime", &wait),
        };
        match options.consistency {
            Consistency::Default => question,
            Consistency::Stale => question.field("AllowStale", &true),
            Consistency::Consistent => question.field("RequireConsistent", &true),
        }
    }
}

/// A method and its arguments.
struct Call {
    method: &'static str,
    arguments: Vec<u8>,
}

impl Call {
    fn new(method: &'static str, arguments: StructWriter) -> Self {
        Self { method, arguments: arguments.finish() }
    }
}

/// The error of a request for which Consul's RPC has no method.
fn unsupported(what: &str) -> Error {
    Error::Refused(format!("{what} needs servers of Quorate, and those of this datacenter run HashiCorp's Consul"))
}

/// Whether the server at `address` answers within this time.
pub(super) async fn responds(connections: &agent_rpc::Pool, address: SocketAddr, within: Duration) -> bool {
    let arguments = StructWriter::default().finish();
    timeout(within, connections.call_consul(address, "Status.Ping", arguments, within)).await.is_ok_and(|r| r.is_ok())
}

/// One of HashiCorp's servers, for one request.
pub(super) struct Server<'a> {
    pub(super) connections: &'a agent_rpc::Pool,
    pub(super) address: SocketAddr,
    pub(super) caller: Caller<'a>,
    /// The time limit of each call.
    pub(super) within: Duration,
}

impl Server<'_> {
    pub(super) async fn execute(&self, request: &Request, limits: &Options) -> Result<Response, AttemptError> {
        match request {
            Request::Read { query, consistency, min_index, wait_ms } => {
                let mut options = options(*consistency, *min_index, *wait_ms);
                // The server's own default may be another one.
                options.wait = limits.wait(options.wait);
                self.read(query, options).await
            }
            Request::Write(command) => {
                if let Command::Txn(operations) = command
                    && let Some(outcome) = transaction::invalid_operations(operations)
                {
                    return Ok(Response::Written { index: 0, outcome });
                }
                let call = write::call(self.caller, command).map_err(AttemptError::Permanent)?;
                let outcome = match self.call(call).await {
                    Ok(answer) => write::outcome(command, &answer)
                        .map_err(|reason| AttemptError::MaybeApplied(self.garbage(reason).error().clone()))?,
                    Err(failure) => write::outcome_of_error(command, failure.error()).ok_or(failure)?,
                };
                // Consul's servers do not tell the index.
                Ok(Response::Written { index: 0, outcome })
            }
            Request::RaftPeers { stale: true } => {
                let leader = self.call(Call::new("Status.Leader", self.caller.arguments())).await?;
                let peers = self.call(Call::new("Status.Peers", self.caller.arguments())).await?;
                operator::addresses(&leader, &peers).map_err(|reason| self.garbage(reason))
            }
            Request::RenewSession(id) => {
                let answer = self.call(write::renewal(self.caller, *id)).await?;
                read::session(&answer).map_err(|reason| self.garbage(reason))
            }
            Request::ExecuteQuery { query, consistency } => {
                let options = options(*consistency, 0, 0);
                match self.call(read::execution(self.caller, query, options)).await {
                    Ok(answer) => read::executed(&answer).map_err(|reason| self.garbage(reason)),
                    Err(failure) if read::is_missing_query(failure.error()) => Ok(Response::Executed(None)),
                    Err(failure) => Err(failure),
                }
            }
            _ => {
                let call = operator::call(self.caller, request).map_err(AttemptError::Permanent)?;
                let answer = self.call(call).await?;
                operator::response(request, &answer).map_err(|reason| self.garbage(reason))
            }
        }
    }

    pub(super) async fn update_coordinate(&self, node: &str, coordinate: &Coordinate) -> Result<(), AttemptError> {
        let arguments = self.caller.arguments().field("Node", node).field("Coord", coordinate);
        self.call(Call::new("Coordinate.Update", arguments)).await.map(drop)
    }

    async fn read(&self, query: &Query, options: ReadOptions) -> Result<Response, AttemptError> {
        match query {
            Query::AtAddress { address } => return self.read_address(*address, options).await,
            Query::AclIdentity { secret, datacenter } => {
                return self.read_identity(secret.as_str(), datacenter, options).await;
            }
            Query::List(list) => {
                let mut sources = Vec::new();
                for query in lists::sources(&list.of) {
                    let min_index = if sources.is_empty() { options.min_index } else { 0 };
                    sources.push(Box::pin(self.read(&query, ReadOptions { min_index, ..options })).await?);
                }
                return lists::response(list, sources).map_err(|reason| self.garbage(reason));
            }
            Query::Txn(reads) => {
                if let Some(invalid) = transaction::invalid_reads(reads) {
                    return Ok(invalid);
                }
            }
            _ => {}
        }
        let call = read::call(self.caller, query, options).map_err(AttemptError::Permanent)?;
        match self.call(call).await {
            Ok(answer) => read::response(query, &answer, self.caller.datacenter).map_err(|reason| self.garbage(reason)),
            Err(failure) => read::response_to_absent(query, failure.error()).ok_or(failure),
        }
    }

    /// The first node with this address, or else the first service, as [`Query::AtAddress`].
    async fn read_address(&self, address: IpAddr, options: ReadOptions) -> Result<Response, AttemptError> {
        let response = Box::pin(self.read(&Query::Nodes, options)).await?;
        let Response::Read { index, answer: Answer::Nodes(nodes), known_leader, last_contact_ms } = response else {
            return Err(self.garbage("not a list of nodes".to_owned()));
        };
        if let Some(node) = nodes.into_iter().find(|node| node.ip() == Some(address)) {
            let answer = Answer::Node(Some(NodeServices { node, services: Vec::new() }));
            return Ok(Response::Read { index, answer, known_leader, last_contact_ms });
        }
        let answer = self.call(read::services_at(self.caller, address, options)).await?;
        read::first_service(&answer).map_err(|reason| self.garbage(reason))
    }

    /// The rights of a token, as [`Query::AclIdentity`]: its own, those of its roles, and the rules of all policies.
    async fn read_identity(
        &self,
        secret: &str,
        datacenter: &str,
        options: ReadOptions,
    ) -> Result<Response, AttemptError> {
        let caller = Caller { token: secret, ..self.caller };
        let garbage = |reason| self.garbage(reason);
        let token = self.call(access_control::token_call(caller, secret, options)).await?;
        let Some(mut identity) = access_control::Identity::new(&token).map_err(garbage)? else {
            return Ok(access_control::identity_response(None));
        };
        if let Some(call) = identity.roles_call(caller, options) {
            identity.add_roles(&self.call(call).await?).map_err(garbage)?;
        }
        if let Some(call) = identity.policies_call(caller, options) {
            identity.add_policies(&self.call(call).await?).map_err(garbage)?;
        }
        Ok(access_control::identity_response(Some(identity.resolve(datacenter))))
    }

    /// Returns the document that answers a call.
    async fn call(&self, call: Call) -> Result<Bytes, AttemptError> {
        let answer = self.connections.call_consul(self.address, call.method, call.arguments, self.within).await;
        let answer = answer.map_err(classify_rpc_error)?;
        if answer.error.is_empty() { Ok(answer.body) } else { Err(classify_consul_error(&answer.error)) }
    }

    /// The error of an answer to a read that is not understood, as it would not be after a retry.
    fn garbage(&self, reason: String) -> AttemptError {
        metrics::counter!("quorate.rpc.garbage").increment(1);
        AttemptError::Permanent(Error::Unreachable(format!("answer of {}: {reason}", self.address)))
    }
}
