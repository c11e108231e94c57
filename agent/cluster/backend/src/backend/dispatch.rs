//! Serves the requests of other agents: finds the call, write or operation of each, and the response for its reply.

use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Call, Refusal, RefusalCode, payload};
use agent_runtime::bulk;
use agent_store::command::{AclOutcome, EncodedCommand, Outcome, WriteId};
use agent_store::query::AclTokenRow;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::acl::identity::Identity;
use crate::backend::Backend;
use crate::conditions::{ListConditions, Report};
use crate::requests::operations::Operation;
use crate::requests::operations::acl::{LogIn, ReplicationStatus};
use crate::requests::operations::ca::{ConfigureCa, CreateCa, SignIntermediate, SignLeaf};
use crate::requests::operations::changes::ListChanges;
use crate::requests::operations::raft::{ListPeers, Reconfigure, RemovePeer, ServerHealth};
use crate::requests::operations::read_index::ReadIndex;
use crate::requests::operations::session::RenewSession;
use crate::requests::operations::snapshot::{FindKeptState, OpenSnapshot, OpenedSnapshot, ReadSnapshot};
use crate::requests::operations::trash::SearchTrash;
use crate::requests::wire::{CaRequest, Envelope, Request, Response};
use crate::requests::writes::Written;
use crate::requests::{Consistency, Error, Reply, RequestKind};
use crate::routing::call_table;
use crate::routing::reading::RequestedReuse;
use crate::routing::route::Origin;
use crate::routing::router::Waiter;
use crate::traffic::rpc::SentRead;
use crate::traffic::top::ListCallers;

/// The kind of a request, and its execution, which has not begun.
type Dispatched = (RequestKind, BoxFuture<'static, Result<Response, Error>>);

impl Backend {
    /// Serves the requests of other agents.
    pub fn handler(&self) -> agent_rpc::Handler {
        let backend = self.clone().for_other_agent();
        Arc::new(move |call| backend.clone().respond(call).boxed())
    }

    async fn respond(mut self, call: Call) -> Result<Bytes, Refusal> {
        let Call { payload: message, peer, may_be_server, .. } = call;
        let Envelope { from_server, cluster, from_console, from_cache, request } = payload::decode_untrusted(&message)?;
        self.servers().connections().check_cluster(cluster)?;
        self.router.senders_cluster = cluster;
        let (request, token, execution) = request.split_token();
        let origin = if from_server { Origin::Server } else { Origin::Client };
        self.router.identity = Identity::sent(token.as_str(), execution);
        if from_cache {
            self.router.waiter = Waiter::Cache;
        }
        // A forwarded request was counted by the first server already, and requests of the console are never counted.
        let is_counted = from_server && may_be_server || from_console;
        let read = if is_counted { None } else { SentRead::of(&request) };
        if !is_counted && read.is_none() {
            self.traffic().count_sent_change(peer.ip(), &message);
        }
        drop(message);
        let (kind, responding) = match request {
            Request::Call { method, arguments, consistency, .. } if method == ListCallers::METHOD => {
                (RequestKind::Read(consistency), ListCallers::serve(self.traffic(), peer.ip(), arguments).boxed())
            }
            request => self.clone().dispatch(origin, request),
        };
        let stopping = || Refusal::new(RefusalCode::Stopping, "another server has to execute the write");
        let _write = (kind == RequestKind::Write).then(|| self.begin_sent_write().ok_or_else(stopping)).transpose()?;
        let response = responding.await.unwrap_or_else(|error| {
            if !is_counted {
                self.traffic().note_failed_call(peer.ip(), read.as_ref(), &error);
            }
            Response::from(error)
        });
        let weight = match &response {
            Response::Reply { answer, .. } => answer.len(),
            _ => 0,
        };
        let response = bulk::run_now(weight, move || payload::encode(&response));
        if let Some(read) = &read {
            self.traffic().count_sent_read(peer.ip(), read, response.len());
        }
        Ok(response)
    }

    pub(crate) fn dispatch(self, origin: Origin, request: Request) -> Dispatched {
        let done = |()| written((0, Outcome::Done));
        match request {
            Request::Call { method, min_index, .. } if method == ListChanges::METHOD => {
                self.operation(origin, ListChanges { after: min_index }, ListChanges::response)
            }
            Request::Call { method, .. } if method == ListConditions::METHOD => {
                self.operation(origin, ListConditions, ListConditions::response)
            }
            Request::Call { method, arguments, consistency, .. } if method == Report::METHOD => (
                RequestKind::Read(consistency),
                std::future::ready(self.shared.conditions.serve_report(&arguments)).boxed(),
            ),
            Request::Call { method, consistency, .. } if method == ReadIndex::METHOD => {
                self.operation(origin, ReadIndex(consistency), ReadIndex::response)
            }
            Request::Call { method, arguments, .. } if method == FindKeptState::METHOD => {
                match FindKeptState::from_arguments(&arguments) {
                    Some(find) => self.operation(origin, find, FindKeptState::response),
                    None => refusal(format!("{method} needs the ID of a restore")),
                }
            }
            Request::Call { method, arguments, .. } if method == SearchTrash::METHOD => {
                match payload::decode_untrusted::<SearchTrash>(&arguments) {
                    Ok(search) => self.operation(origin, search, SearchTrash::response),
                    Err(error) => refusal(format!("decode the arguments of {method}: {error}")),
                }
            }
            Request::Call { method, arguments, consistency, min_index, wait_ms, known, rows } => {
                let Some(row) = call_table::find(&method) else {
                    return refusal(format!("a server runs an earlier version without {method}: upgrade it"));
                };
                let options = crate::requests::wire::options(consistency, min_index, wait_ms);
                let requested = RequestedReuse { known, rows };
                (RequestKind::Read(consistency), (row.serve)(self.router, origin, arguments, options, requested))
            }
            Request::Write(command) => self.sent_write(origin, None, command),
            Request::WriteOnce(id, command) => self.sent_write(origin, Some(id), command),
            Request::WithToken { .. } => refusal("the request has two tokens".to_owned()),
            Request::RaftPeers { stale } => self.operation(origin, ListPeers { stale }, Response::RaftPeers),
            Request::Operate(change) => self.operation(origin, Reconfigure(change), Response::Text),
            Request::RemovePeer(peer) => self.operation(origin, RemovePeer(peer), |()| Response::Text(String::new())),
            Request::Health => self.operation(origin, ServerHealth { stale: false }, Response::Health),
            Request::RenewSession(id) => self.operation(origin, RenewSession(id), Response::Session),
            Request::OpenSnapshot { stale } => self.operation(origin, OpenSnapshot { stale }, snapshot_opened),
            Request::ReadSnapshot { id, number } => {
                self.operation(origin, ReadSnapshot { server: None, id, number }, Response::SnapshotChunk)
            }
            Request::Login(login) => self.operation(origin, LogIn(*login), logged_in),
            Request::Replication => self.operation(origin, ReplicationStatus, |it| Response::Replication(it.into())),
            Request::Ca(CaRequest::Create) => self.operation(origin, CreateCa, done),
            Request::Ca(CaRequest::Configure(config)) => self.operation(origin, ConfigureCa(*config), done),
            Request::Ca(CaRequest::Sign(csr)) => {
                self.operation(origin, SignLeaf(csr), |it| Response::Issued(it.into()))
            }
            Request::Ca(CaRequest::SignIntermediate(csr)) => {
                self.operation(origin, SignIntermediate(csr), Response::Text)
            }
        }
    }

    fn sent_write(self, origin: Origin, id: Option<WriteId>, command: EncodedCommand) -> Dispatched {
        (RequestKind::Write, async move { self.write_for(origin, id, command).await.map(written) }.boxed())
    }

    fn operation<O: Operation>(self, origin: Origin, operation: O, respond: fn(O::Reply) -> Response) -> Dispatched {
        (operation.kind(), async move { self.router.perform(origin, operation).await.map(respond) }.boxed())
    }

    /// Counts a write of another agent as in progress, until the result is dropped. None if this server is stopping, so
    /// that another server has to execute the write.
    pub fn begin_sent_write(&self) -> Option<TaskTrackerToken> {
        let running = self.shared.sent_writes.token();
        (!self.shared.sent_writes.is_closed()).then_some(running)
    }

    /// Refuses the writes of other agents from now on, and waits for those in progress. Consul's agents could not
    /// repeat them. False: some did not end within `limit`.
    pub async fn end_sent_writes(&self, limit: Duration) -> bool {
        self.shared.sent_writes.close();
        timeout(limit, self.shared.sent_writes.wait()).await.is_ok()
    }
}

fn refusal(reason: String) -> Dispatched {
    (RequestKind::Read(Consistency::Stale), std::future::ready(Err(Error::Refused(reason))).boxed())
}

fn written((index, outcome): Written) -> Response {
    Response::Written { index, outcome }
}

fn logged_in(token: AclTokenRow) -> Response {
    written((token.token.create_index, Outcome::Acl(Box::new(AclOutcome::Token(token)))))
}

fn snapshot_opened(reply: Reply<OpenedSnapshot>) -> Response {
    let Reply { index, answer, known_leader, last_contact_ms, .. } = reply;
    Response::SnapshotOpened { server: answer.server, id: answer.id, index, known_leader, last_contact_ms }
}
