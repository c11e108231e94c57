//! Relays Raft events between agents, so that every agent's stream covers the whole cluster.
//!
//! Servers follow the elections of all other servers permanently, and their replication, sessions and locks while a
//! local stream is open. A client agent follows one server, and only while a local stream is open. Requests are long
//! polls over RPC; a response has the same frames as any event stream. With ACLs a client sends the tokens of its
//! readers, and gets the sessions and locks that one of them may read. The agent registers [`handler`] and starts
//! [`Relay`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::{Backend, READER_TOKENS_MAX};
use agent_rpc::{Call, Handler, HandlerResult, Pool, Priority, Refusal, RefusalCode, Service, payload};
use agent_runtime::tasks::Tasks;
use agent_store::command::Secret;
use bytes::Bytes;
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use shared_acl::Authorizer;
use shared_client::sse::{self, Parser};
use shared_events::consul_server::ConsulServer;
use shared_events::{Body, Event, EventId, Level, MemberState};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::bus::{Bus, Filter, Item};
use crate::bus::event_in;

/// The size limit of a request, far above that of a request with the most tokens.
const REQUEST_BYTES_MAX: usize = 256 << 10;
/// How long a request waits for an event.
const LONG_POLL_WAIT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// Delay before the next request to a server that did not answer.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Size limit of a response. The next response has the rest.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// Size limit of a frame; events are far smaller.
const FRAME_BYTES_MAX: usize = 1 << 20;

/// Kinds that are relayed at all times. Only servers publish them.
const RELAYED_KINDS: [&str; 2] = ["raft", "election"];
/// Frequent kinds, which are relayed only while a stream is open.
const FREQUENT_KINDS: [&str; 3] = ["replication", "session", "lock"];

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct EventsRequest {
    /// ID of the last received event; without it the response starts with the snapshot.
    since: Option<String>,
    /// Excludes events that the server itself relays.
    own_only: bool,
    /// Whether the response includes the [`FREQUENT_KINDS`] of events.
    replication: bool,
    /// The ACL tokens of those who read the event stream at the requesting client agent.
    tokens: Vec<Secret>,
}

/// Whether a token may read an event.
pub type MayRead = fn(&Event, &Authorizer) -> bool;

/// The RPC handler that serves the events of `bus` to other agents.
pub fn handler(bus: &Bus, backend: &Backend, may_read: MayRead) -> Handler {
    let bus = bus.clone();
    let backend = backend.clone();
    Arc::new(move |call| {
        let bus = bus.clone();
        let backend = backend.clone();
        Box::pin(async move {
            let request = decode(&call)?;
            let is_trusted = call.may_be_server || !backend.has_access_control();
            let tokens = if is_trusted { None } else { Some(resolve(&backend, &request.tokens).await) };
            let is_readable = |frame: &Bytes| {
                let Some((tokens, event)) = tokens.as_ref().and_then(|tokens| Some((tokens, event_in(frame)?))) else {
                    return true;
                };
                RELAYED_KINDS.contains(&event.body.kind())
                    || matches!(event.body, Body::Replication(_))
                    || tokens.iter().any(|token| may_read(&event, token))
            };
            answer(&bus, request, is_readable).await
        })
    })
}

fn decode(call: &Call) -> Result<EventsRequest, Refusal> {
    if call.payload.len() > REQUEST_BYTES_MAX {
        return Err(Refusal::new(RefusalCode::Malformed, "too large"));
    }
    Ok(payload::decode(&call.payload)?)
}

/// Resolves the permissions of each secret and of the anonymous token. Secrets that do not resolve are skipped.
async fn resolve(backend: &Backend, secrets: &[Secret]) -> Vec<Arc<Authorizer>> {
    let mut tokens = Vec::new();
    for secret in secrets.iter().take(READER_TOKENS_MAX).map(Secret::as_str).chain([""]) {
        tokens.extend(backend.with_sent_token(secret).authorizer().await);
    }
    tokens
}

async fn answer(bus: &Bus, request: EventsRequest, is_readable: impl Fn(&Bytes) -> bool) -> HandlerResult {
    let since: Option<EventId> = request.since.map(|id| id.parse()).transpose().map_err(|problem| {
        let text = format!("since: {problem}");
        Refusal::new(RefusalCode::Malformed, text)
    })?;
    let mut kinds = BTreeSet::from(RELAYED_KINDS);
    if request.replication {
        kinds.extend(FREQUENT_KINDS);
    }
    let filter = Filter { kinds, level: Level::Error, node: None, own_only: request.own_only };
    let subscription =
        bus.subscribe(filter, since.as_ref()).map_err(|full| Refusal::new(RefusalCode::Busy, full.to_string()))?;
    let mut reader = subscription.reader;
    let mut text: Vec<u8> = subscription.frames.into_iter().filter(&is_readable).collect::<Vec<_>>().concat();
    let until = Instant::now() + LONG_POLL_WAIT;
    while text.is_empty()
        && let Ok(Some(Item::Frame(frame))) = timeout_at(until, reader.next()).await
    {
        text.extend_from_slice(if is_readable(&frame) { &frame } else { &[] });
    }
    // It is harmless if this reader's queue drops events. The next response has them, since each request names the last
    // event that the caller has received.
    while text.len() < RESPONSE_BYTES_MAX
        && let Some(Some(Item::Frame(frame))) = reader.next().now_or_never()
    {
        text.extend_from_slice(if is_readable(&frame) { &frame } else { &[] });
    }
    Ok(Bytes::from(text))
}

/// Imports the events of other servers.
pub struct Relay {
    pub bus: Bus,
    pub pool: Pool,
    /// The LAN pool.
    pub members: watch::Receiver<Arc<Vec<MemberState>>>,
    pub datacenter: String,
    pub node_name: String,
    /// Whether this agent is a server.
    pub server: bool,
    /// The ACL tokens of the readers of this agent's event stream. Empty on a server, and without ACLs.
    pub tokens: watch::Receiver<VecDeque<Secret>>,
}

/// RPC addresses of servers, by node name.
type Servers = BTreeMap<String, SocketAddr>;

impl Relay {
    /// Relays until the task group ends.
    pub fn start(self, tasks: &Tasks) {
        let end = tasks.token();
        let group = tasks.clone();
        tasks.spawn("events relay", async move {
            let run = async {
                if self.server {
                    Arc::new(self).follow_all_servers(&group).await
                } else {
                    self.follow_one_server().await
                }
            };
            end.run_until_cancelled(run).await;
        });
    }

    /// Returns the servers to follow, and removes the Raft state of all others from the event snapshot.
    fn refresh_servers(&self, members: &[MemberState]) -> Servers {
        let servers = servers(members, &self.datacenter, &self.node_name);
        self.bus.retain_raft_states(|node| servers.contains_key(node));
        servers
    }

    /// Follows each server in a task of its own. Returns when gossip has ended.
    async fn follow_all_servers(self: Arc<Self>, tasks: &Tasks) {
        let mut members = self.members.clone();
        let mut followed: BTreeMap<(String, SocketAddr), CancellationToken> = BTreeMap::new();
        loop {
            let servers = self.refresh_servers(&members.borrow_and_update().clone());
            followed.retain(|(name, address), token| {
                let stays = servers.get(name) == Some(address);
                if !stays {
                    token.cancel();
                }
                stays
            });
            for (name, address) in servers {
                let key = (name, address);
                if followed.contains_key(&key) {
                    continue;
                }
                let this = Arc::clone(&self);
                let token = tasks.token().child_token();
                followed.insert(key, token.clone());
                tasks.spawn("events of a server", async move {
                    let run = async {
                        let mut since = None;
                        loop {
                            this.follow(address, &mut since).await;
                            tokio::time::sleep(RETRY_DELAY).await;
                        }
                    };
                    token.run_until_cancelled(run).await;
                });
            }
            if members.changed().await.is_err() {
                return;
            }
        }
    }

    /// Follows one server at a time while a local stream is open. Returns when gossip has ended.
    async fn follow_one_server(&self) {
        let mut members = self.members.clone();
        let mut reader_count = self.bus.watch_reader_count();
        let mut turn = 0_usize;
        loop {
            // Cannot fail: `self.bus` keeps the sender alive.
            let _ = reader_count.wait_for(|readers| *readers > 0).await;
            let servers = self.refresh_servers(&members.borrow_and_update().clone());
            let server = servers.values().nth(turn.checked_rem(servers.len()).unwrap_or(0)).copied();
            let mut since = None;
            tokio::select! {
                () = async {
                    match server {
                        Some(address) => self.follow(address, &mut since).await,
                        None => std::future::pending().await,
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                } => turn = turn.wrapping_add(1),
                _ = reader_count.wait_for(|readers| *readers == 0) => {}
                changed = server_changed(&mut members, server, self) => if !changed { return },
            }
        }
    }

    /// Imports events of a server until a request fails.
    async fn follow(&self, address: SocketAddr, since: &mut Option<String>) {
        let mut reader_count = self.bus.watch_reader_count();
        let mut tokens = self.tokens.clone();
        let mut had_replication = false;
        loop {
            let replication = *reader_count.borrow_and_update() > 0;
            if replication && !had_replication {
                // Request a new snapshot, because replication progress that does not change is sent only in a snapshot.
                *since = None;
            }
            had_replication = replication;
            let sent = tokens.borrow_and_update().clone().into();
            let request = EventsRequest { since: since.clone(), own_only: self.server, replication, tokens: sent };
            let request = payload::encode(&request);
            let answer = tokio::select! {
                answer = self.pool.call(address, Priority::Bulk, Service::Events, request, RESPONSE_TIMEOUT) => answer,
                _ = reader_count.wait_for(|readers| (*readers > 0) != replication) => continue,
                Ok(()) = tokens.changed() => continue,
            };
            match answer {
                Ok(frames) => self.import(&frames, since),
                Err(error) => {
                    tracing::debug!(target: "agent.events", server = %address, %error, "event request failed");
                    return;
                }
            }
        }
    }

    fn import(&self, frames: &[u8], since: &mut Option<String>) {
        let mut parser = Parser::new(FRAME_BYTES_MAX);
        let mut items = Vec::new();
        parser.feed(frames, &mut items);
        for item in items {
            let sse::Item::Frame(frame) = item else { continue };
            // Framing events and events of later versions do not parse and are skipped.
            if let Ok(event) = serde_json::from_slice::<Event>(frame.data.as_bytes())
                && (RELAYED_KINDS.contains(&event.body.kind()) || FREQUENT_KINDS.contains(&event.body.kind()))
            {
                self.bus.relay(event);
            }
            if frame.id.is_some() {
                *since = frame.id;
            }
        }
    }
}

/// Waits until `server` has left the pool or, if `server` is `None`, until the pool has any server. Returns false when
/// gossip has shut down.
async fn server_changed(
    members: &mut watch::Receiver<Arc<Vec<MemberState>>>,
    server: Option<SocketAddr>,
    relay: &Relay,
) -> bool {
    let is_other = |members: &Arc<Vec<MemberState>>| {
        let servers = relay.refresh_servers(members);
        match server {
            Some(address) => !servers.values().any(|other| *other == address),
            None => !servers.is_empty(),
        }
    };
    members.wait_for(is_other).await.is_ok()
}

/// The live Quorate servers of a datacenter, except the node named `own`.
fn servers(members: &[MemberState], datacenter: &str, own: &str) -> Servers {
    let servers = members.iter().filter_map(ConsulServer::from_member);
    let ours =
        servers.filter(|server| server.is_alive() && server.tags.is_quorate && server.tags.datacenter == datacenter);
    let others = ours.filter(|server| server.member.name != own);
    others.filter_map(|server| Some((server.member.name.clone(), server.rpc_socket()?))).collect()
}

#[cfg(test)]
#[path = "relay_tests.rs"]
mod tests;
