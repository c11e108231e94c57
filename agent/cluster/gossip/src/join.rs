//! Joins addresses that a user or the configuration names, with Consul's log lines and error texts.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_runtime::conditions::EXPLAINED;
use agent_runtime::scope::PerAgent;
use agent_swim::admission::Rejection;
use agent_swim::cluster::Server;
use agent_swim::identity::StartOver;
use agent_swim::{JoinCause, Operation, PushPullError};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use shared_api::conditions::Kind;
use shared_events::{MemberState, MemberStatus, Pool};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;

use super::keyring::DecryptError;
use super::request::Request;
use super::{Gossip, conditions, log_lines, resolve};

/// Time for a server to start over and join.
pub const START_OVER_TIME_MAX: Duration = Duration::from_secs(5);
/// The most addresses that are joined at a time, which leaves half of a pool's streams to probes. Further ones wait.
const JOINS_MAX: usize = 128;

static JOINS: PerAgent<Semaphore> = PerAgent::new(|| Semaphore::new(JOINS_MAX));

/// Result of a join with several addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinOutcome {
    pub contacted: usize,
    /// The addresses that were tried.
    pub addresses: Vec<SocketAddr>,
    /// One error for each failed address, with Consul's text.
    pub errors: Vec<String>,
    /// Set when a HashiCorp server of the same datacenter was found. This server has no state, and must stop.
    pub foreign_server: Option<String>,
    /// Some address had no agent that answered.
    pub has_unreachable: bool,
    /// Some address belongs to another cluster, which is no reason for this server to stop.
    pub has_met_stranger: bool,
    /// A server of that cluster, if one is known.
    pub stranger: Option<Box<Server>>,
    /// The cause for which an agent has refused this one, and its error.
    pub refusal: Option<(Kind, String)>,
}

impl JoinOutcome {
    /// All errors in one text, as Consul prints them; none when there are none.
    pub fn error_text(&self) -> Option<String> {
        let head = match self.errors.len() {
            0 => return None,
            1 => "1 error occurred:".to_owned(),
            count => format!("{count} errors occurred:"),
        };
        let lines: String = self.errors.iter().map(|error| format!("\t* {error}\n")).collect();
        Some(format!("{head}\n{lines}\n"))
    }
}

/// Why an address was not joined.
#[derive(Debug, thiserror::Error)]
pub(super) enum JoinError {
    /// No answer, or not from a gossip port. The text is Go's.
    #[error("{0}")]
    Unreachable(String),
    /// The two agents differ in their gossip keys or datacenters, or have the same node ID.
    #[error("{1}")]
    Refused(Kind, String),
    /// The pool has a Consul server of this datacenter. This server has no state, and must stop.
    #[error("{0}")]
    ForeignServer(Rejection),
    /// The pool is that of another cluster.
    #[error("{text}")]
    Stranger { text: String, server: Option<Box<Server>> },
}

impl Gossip {
    /// Makes a round of `retry_join`. An address is `host`, `host:port` or `[v6]:port`; without a port, the pool's own
    /// is used.
    pub fn join(&self, addresses: Vec<String>) -> BoxFuture<'_, JoinOutcome> {
        Box::pin(async move {
            let joined = self.join_hosts(addresses, JoinCause::Configured).await;
            let addresses = joined.addresses.clone();
            self.perform(Operation::EndJoinRound { addresses, have_all_answered: !joined.has_unreachable }).await;
            joined
        })
    }

    /// Joins addresses that neither the configuration nor an operator has named.
    pub fn join_unasked(&self, addresses: Vec<String>) -> BoxFuture<'_, JoinOutcome> {
        self.join_hosts(addresses, JoinCause::Rejoin).boxed()
    }

    /// Joins an address for an operator. That moves a client whose servers do not answer, and lets a server at either
    /// end start over if its cluster is unused. The join succeeds if the one at that address returns.
    pub fn join_by_operator(&self, address: String) -> BoxFuture<'_, JoinOutcome> {
        Box::pin(async move {
            let mut joined = self.join_hosts(vec![address], JoinCause::Operator).await;
            let founder = joined.stranger.as_ref().filter(|it| it.is_founder && self.pool == Pool::Lan);
            if let Some(founder) = founder.filter(|_| self.has_state.load(Ordering::Relaxed)) {
                let is_back = |it: &MemberState| {
                    it.status == MemberStatus::Alive
                        && it.address.parse() == Ok(founder.address.ip())
                        && it.port == founder.address.port()
                };
                let mut members = self.members();
                let returned = timeout(START_OVER_TIME_MAX, members.wait_for(|all| all.iter().any(is_back))).await;
                joined.contacted += usize::from(returned.is_ok_and(|members| members.is_ok()));
            }
            joined
        })
    }

    /// Watches the latest request that this server start over.
    pub fn start_overs(&self) -> watch::Receiver<Option<StartOver>> {
        self.start_overs.clone()
    }

    async fn join_hosts(&self, hosts: Vec<String>, cause: JoinCause) -> JoinOutcome {
        let list = format!("[{}]", hosts.join(", "));
        match self.pool {
            Pool::Lan => tracing::info!(target: "agent", lan_addresses = %list, "(LAN) joining"),
            Pool::Wan => tracing::info!(target: "agent", wan_addresses = %list, "(WAN) joining"),
        }
        // The addresses are joined in parallel, so that one without an answer does not delay the others.
        let attempts = hosts.iter().map(|host| self.join_host(host, cause));
        let mut joined = JoinOutcome::default();
        for outcome in join_all(attempts).await {
            joined.contacted += outcome.contacted;
            joined.errors.extend(outcome.errors);
            joined.foreign_server = joined.foreign_server.or(outcome.foreign_server);
            joined.has_unreachable |= outcome.has_unreachable;
            joined.has_met_stranger |= outcome.has_met_stranger;
            joined.stranger = joined.stranger.or(outcome.stranger);
            joined.addresses.extend(outcome.addresses);
            joined.refusal = joined.refusal.or(outcome.refusal);
        }
        let number_of_nodes = joined.contacted;
        match (self.pool, joined.contacted, joined.error_text()) {
            (Pool::Lan, 0, Some(error)) => {
                tracing::warn!(name: EXPLAINED, target: "agent", number_of_nodes, error = %error, "(LAN) couldn't join");
            }
            (Pool::Wan, 0, Some(error)) => {
                tracing::warn!(name: EXPLAINED, target: "agent", number_of_nodes, error = %error, "(WAN) couldn't join");
            }
            (Pool::Lan, ..) => tracing::info!(target: "agent", number_of_nodes, "(LAN) joined"),
            (Pool::Wan, ..) => tracing::info!(target: "agent", number_of_nodes, "(WAN) joined"),
        }
        joined
    }

    async fn join_host(&self, host: &str, cause: JoinCause) -> JoinOutcome {
        let mut joined = JoinOutcome::default();
        let resolved = match resolve::resolve(host, self.local.port()).await {
            Ok(resolved) => resolved,
            Err(error) => {
                let error = format!("Failed to resolve {host}: {error}");
                log_lines::resolve_failed(self.scope, &error);
                joined.errors.push(error);
                joined.has_unreachable = true;
                return joined;
            }
        };
        joined.addresses.clone_from(&resolved);
        let outcomes = join_all(resolved.iter().map(|to| self.join_address(*to, cause))).await;
        for (to, outcome) in resolved.into_iter().zip(outcomes) {
            let Err(error) = outcome else {
                joined.contacted += 1;
                continue;
            };
            match &error {
                JoinError::Unreachable(_) => joined.has_unreachable = true,
                JoinError::Refused(kind, text) => {
                    joined.has_unreachable = true;
                    joined.refusal = Some((*kind, format!("Failed to join {}: {text}", to.ip())));
                }
                JoinError::ForeignServer(rejection) => joined.foreign_server = Some(rejection.to_string()),
                JoinError::Stranger { server, .. } => {
                    joined.has_met_stranger = true;
                    joined.stranger.clone_from(server);
                }
            }
            let error = format!("Failed to join {}: {error}", to.ip());
            log_lines::join_failed(self.scope, &error);
            joined.errors.push(error);
        }
        joined
    }

    pub(super) async fn join_address(&self, to: SocketAddr, cause: JoinCause) -> Result<(), JoinError> {
        let _turn = JOINS.acquire().await;
        let (reply, outcome) = oneshot::channel();
        // If the pool's task has ended, the reply is dropped.
        let _ = self.requests.send(Request::Join { to, cause, reply }).await;
        let outcome = outcome.await.map_err(|_| JoinError::Unreachable("the agent is stopping".to_owned()))?;
        outcome.map_err(|error| {
            let text = error.to_string();
            if let Some(kind) = cause_of(&error) {
                return JoinError::Refused(kind, text);
            }
            let has_state = self.has_state.load(Ordering::Relaxed);
            match error {
                PushPullError::Rejected(rejection @ Rejection::ForeignServer { .. }) if !has_state => {
                    JoinError::ForeignServer(rejection)
                }
                PushPullError::Rejected(Rejection::OtherCluster(server)) => {
                    JoinError::Stranger { text, server: Some(server) }
                }
                PushPullError::Rejected(Rejection::ForeignServer { .. } | Rejection::Original { .. })
                | PushPullError::Preflight(_) => JoinError::Stranger { text, server: None },
                _ => JoinError::Unreachable(text),
            }
        })
    }
}

fn cause_of(error: &PushPullError) -> Option<Kind> {
    match error {
        PushPullError::Rejected(rejection) => conditions::kind_of(rejection),
        PushPullError::Stream(text) | PushPullError::Remote(text) => DecryptError::parse(text).map(|_| Kind::GossipKey),
        _ => None,
    }
}
