//! Forms a cluster of `bootstrap_expect` servers: watches gossip, proposes a cluster or agrees to one, and starts Raft
//! once all have agreed. `plan` decides, and this module carries the decision out. The agent starts it on a server
//! without Raft state, and it ends once there is some.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{
    Call, Connection, DialError, Handler, HandlerResult, Pool, Priority, Refusal, RefusalCode, Service, WelcomeError,
    payload,
};
use agent_runtime::resolver;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use uuid::Uuid;

use super::initialize::{FormError, Initializer};
use super::plan::{BootstrapConfig, Founder, Founders, Objection, Step, check_proposal, expected_servers, next_step};
use crate::GossipServer;
use crate::election::timing::{ROUND_TRIP_MAX, SYNC_MAX};
use crate::transport::message::{Message, Response};
use crate::transport::request;

/// How long an incoming proposal waits while this server is making one itself.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit of a proposal. It includes a sync, since the other server writes its agreement to disk.
const REQUEST_TIMEOUT: Duration = ROUND_TRIP_MAX.saturating_add(SYNC_MAX);
/// The shortest pause before a proposal is repeated. It is short because other servers may see the same members only a
/// little later.
const RETRY_INTERVAL_MIN: Duration = Duration::from_millis(20);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The time limit for probing a host that should be a server. Members that join meanwhile are handled afterwards.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The most hosts that are probed. A log line about more would be of no use.
const PROBES_MAX: usize = 16;

/// Asks a server to agree to a cluster.
#[derive(Debug, Serialize, Deserialize)]
struct Proposal {
    datacenter: String,
    servers: Vec<(u128, Founder)>,
    /// The servers that have agreed already, the proposer among them.
    agreed: Vec<u128>,
    /// The fingerprint of the proposer's `bootstrap_snapshot`. It is sent along because gossip may still have the
    /// fingerprint from the proposer's previous start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    snapshot: Option<String>,
}

/// The answer to a [`Proposal`].
#[derive(Debug, Serialize, Deserialize)]
enum ProposalResponse {
    Agreed,
    /// The server is part of a cluster already.
    HasState,
    Refused(String),
}

impl From<Objection> for ProposalResponse {
    fn from(objection: Objection) -> Self {
        Self::Refused(objection.to_string())
    }
}

/// Why no cluster was formed. The text is this server's status in the log, and the proposal is repeated.
#[derive(Debug, thiserror::Error)]
enum ProposalError {
    #[error("this server has Raft state, and waits for its leader")]
    HasState,
    #[error("{0} has Raft state already: this server waits to be added by its leader")]
    OtherHasState(String),
    #[error("cannot write the agreement to form a cluster: {0}")]
    WriteAgreement(io::Error),
    /// Some founders have not agreed. `missing` has the name of each with its answer.
    #[error("{agreed} of {founders} servers have agreed; {}", .missing.join("; "))]
    NotAgreed { agreed: usize, founders: usize, missing: Vec<String> },
    #[error(transparent)]
    Form(Box<FormError>),
}

/// Why a server gave no answer to a proposal.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("{0} is no IP address and port")]
    Address(String),
    #[error(transparent)]
    Call(#[from] agent_rpc::Error),
    #[error(transparent)]
    Decode(#[from] payload::DecodeError),
    #[error(transparent)]
    Raft(#[from] request::RequestError),
}

/// Forms the cluster together with the other founders. Clones act for the same server.
#[derive(Clone)]
pub struct BootstrapCoordinator {
    own: BootstrapConfig,
    initializer: Initializer,
    pool: Pool,
    members: watch::Receiver<Arc<Vec<GossipServer>>>,
    targets: JoinTargets,
    /// A lock that is held from reading the agreement until it is replaced or acted on.
    turn: Arc<Mutex<()>>,
}

/// The hosts that this server is configured to join, and which may be the missing servers.
#[derive(Clone, Debug, Default)]
pub struct JoinTargets {
    /// Addresses and names, without ports.
    pub hosts: Vec<String>,
    /// The RPC port of a server with this server's configuration.
    pub port: u16,
}

impl BootstrapCoordinator {
    pub fn new(
        own: BootstrapConfig,
        initializer: Initializer,
        pool: Pool,
        members: watch::Receiver<Arc<Vec<GossipServer>>>,
        targets: JoinTargets,
    ) -> Self {
        Self { own, initializer, pool, members, targets, turn: Arc::default() }
    }

    /// Answers the proposals of other servers, also after a cluster has formed.
    pub fn handler(&self) -> Handler {
        let this = Arc::new(self.clone());
        Arc::new(move |call| {
            let this = Arc::clone(&this);
            Box::pin(async move { this.answer(call).await })
        })
    }

    /// Forms a cluster of this server alone, unless a leader has added it.
    pub async fn form_alone(&self) {
        let founder =
            Founder { name: self.own.name.clone(), address: self.initializer.observed.elections.own_address() };
        if let Err(error) = self.propose(&Founders::from([(self.own.id, founder)])).await {
            tracing::info!(target: "agent.server", "bootstrap: {error}");
        }
    }

    /// Runs until this server has Raft state. It may be dropped at any moment, as in a crash.
    pub async fn run(self) {
        let mut state = self.initializer.state();
        let mut members = self.members.clone();
        let mut logged = String::new();
        let mut complete = None;
        let mut retries = 0_u32;
        while state.borrow_and_update().last_log == 0 {
            let alive = Arc::clone(&members.borrow_and_update());
            if expected_servers(&self.own, &alive) == 0 {
                tokio::select! {
                    changed = members.changed() => if changed.is_ok() { continue } else { return },
                    changed = state.changed() => if changed.is_ok() { continue } else { return },
                }
            }
            let text = match next_step(&self.own, &alive) {
                Step::Wait(why) => tokio::select! {
                    absent = self.describe_absent(&alive) => why + &absent,
                    // The probing is abandoned when the members change, since a new member may be the missing server.
                    changed = members.changed() => if changed.is_ok() { continue } else { return },
                    changed = state.changed() => if changed.is_ok() { continue } else { return },
                },
                Step::AwaitProposal { founders, proposer } => {
                    log_complete(&founders, &mut complete);
                    let count = founders.len();
                    format!("{count} of {count} servers; {proposer} has the lowest ID and forms the cluster")
                }
                Step::Propose(founders) => {
                    log_complete(&founders, &mut complete);
                    match self.propose(&founders).await {
                        Ok(()) => return,
                        Err(error) => error.to_string(),
                    }
                }
            };
            if text != logged {
                tracing::info!(target: "agent.server", "bootstrap: {text}");
                logged = text;
                retries = 0;
            }
            let pause = shared_time::backoff(RETRY_INTERVAL_MIN, RETRY_INTERVAL_MAX, retries);
            tokio::select! {
                changed = members.changed() => if changed.is_err() { return },
                changed = state.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(pause) => retries = retries.saturating_add(1),
            }
        }
    }

    /// Probes the configured hosts that are no live servers, and says why each one is not.
    async fn describe_absent(&self, alive: &[GossipServer]) -> String {
        let address_of = |server: &GossipServer| Some(server.address.parse::<SocketAddr>().ok()?.ip());
        let alive: Vec<IpAddr> = alive.iter().filter_map(address_of).collect();
        let probe = |host: &String| {
            let host = host.clone();
            let alive = &alive;
            async move {
                let address = match timeout(PROBE_TIMEOUT, resolver::lookup(&host, self.targets.port)).await {
                    Ok(Ok(found)) => found.first().copied(),
                    Ok(Err(_)) | Err(_) => None,
                };
                let Some(address) = address else { return Some(format!("; {host} is a name without an address")) };
                if alive.contains(&address.ip()) {
                    return None;
                }
                let opened = timeout(PROBE_TIMEOUT, self.pool.open(address, Priority::Urgent)).await;
                Some(format!("; {host} {}", opened.map_or("does not answer", |opened| describe_probe(&opened))))
            }
        };
        let probes = self.targets.hosts.iter().take(PROBES_MAX).map(probe);
        futures_util::future::join_all(probes).await.into_iter().flatten().collect()
    }

    /// Records this server's agreement to the cluster of `founders`, gets the agreement of all other founders, and
    /// forms the cluster.
    async fn propose(&self, founders: &Founders) -> Result<(), ProposalError> {
        let _turn = self.turn.lock().await;
        if self.initializer.has_state().await {
            return Err(ProposalError::HasState);
        }
        self.check_founders_are_new(founders).await?;
        self.initializer.agree(founders).await.map_err(ProposalError::WriteAgreement)?;
        let mut agreed = vec![self.own.id.as_u128()];
        let mut missing = Vec::new();
        // There are two rounds: a server that agrees in the first may thereby release another from an earlier
        // agreement.
        for _ in 0..2 {
            missing.clear();
            let others = founders.iter().filter(|(id, _)| !agreed.contains(&id.as_u128()));
            let requests = others.map(|(id, founder)| {
                let agreed = agreed.clone();
                async move { (*id, founder, self.request_agreement(founders, founder, agreed).await) }
            });
            for (id, founder, response) in futures_util::future::join_all(requests).await {
                match response {
                    Ok(ProposalResponse::Agreed) => agreed.push(id.as_u128()),
                    Ok(ProposalResponse::HasState) => return Err(ProposalError::OtherHasState(founder.name.clone())),
                    Ok(ProposalResponse::Refused(why)) => missing.push(format!("{}: {why}", founder.name)),
                    Err(error) => missing.push(format!("{}: {error}", founder.name)),
                }
            }
            if missing.is_empty() {
                return self.initializer.form(founders).await.map_err(|error| ProposalError::Form(Box::new(error)));
            }
        }
        Err(ProposalError::NotAgreed { agreed: agreed.len(), founders: founders.len(), missing })
    }

    /// Checks that no founder has Raft state. This precedes every agreement, because an agreement lets a server without
    /// a log vote. If that server was wiped, its vote for a founder with state could elect a leader that lacks
    /// acknowledged writes.
    async fn check_founders_are_new(&self, founders: &Founders) -> Result<(), ProposalError> {
        let others = founders.iter().filter(|(id, _)| **id != self.own.id);
        let requests = others.map(|(id, founder)| async move { (founder, self.has_state(*id, founder).await) });
        let mut missing = Vec::new();
        for (founder, has_state) in futures_util::future::join_all(requests).await {
            match has_state {
                Ok(false) => {}
                Ok(true) => return Err(ProposalError::OtherHasState(founder.name.clone())),
                Err(error) => missing.push(format!("{}: {error}", founder.name)),
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(ProposalError::NotAgreed { agreed: 0, founders: founders.len(), missing })
    }

    async fn has_state(&self, id: Uuid, founder: &Founder) -> Result<bool, RequestError> {
        let server = (id.into(), rpc_address(founder)?);
        let response = request::send(&self.pool, Priority::Urgent, server, Message::Term, REQUEST_TIMEOUT).await?;
        Ok(!matches!(response, Response::NoLog))
    }

    async fn request_agreement(
        &self,
        founders: &Founders,
        to: &Founder,
        agreed: Vec<u128>,
    ) -> Result<ProposalResponse, RequestError> {
        let address = rpc_address(to)?;
        let servers = founders.iter().map(|(id, founder)| (id.as_u128(), founder.clone())).collect();
        let proposal =
            Proposal { datacenter: self.own.datacenter.clone(), servers, agreed, snapshot: self.own.snapshot.clone() };
        let proposal = payload::encode(&proposal);
        let response = self.pool.call(address, Priority::Urgent, Service::Bootstrap, proposal, REQUEST_TIMEOUT).await;
        Ok(payload::decode(&response?)?)
    }

    async fn answer(&self, call: Call) -> HandlerResult {
        let proposal: Proposal = payload::decode(&call.payload)?;
        let response = self.consider(proposal).await?;
        Ok::<Bytes, Refusal>(payload::encode(&response))
    }

    async fn consider(&self, proposal: Proposal) -> Result<ProposalResponse, Refusal> {
        if proposal.datacenter != self.own.datacenter {
            return Ok(Objection::OtherDatacenter(self.own.datacenter.clone()).into());
        }
        // The wait has a limit, so that two servers that propose to each other do not deadlock.
        let Ok(_turn) = timeout(TURN_TIMEOUT, self.turn.lock()).await else {
            return Ok(Objection::Proposing.into());
        };
        if self.initializer.has_state().await {
            return Ok(ProposalResponse::HasState);
        }
        if proposal.snapshot != self.own.snapshot {
            return Ok(Objection::OtherSnapshot(self.own.snapshot.clone()).into());
        }
        let servers = proposal.servers.into_iter();
        let founders: Founders = servers.map(|(id, founder)| (Uuid::from_u128(id), founder)).collect();
        let agreed: Vec<Uuid> = proposal.agreed.into_iter().map(Uuid::from_u128).collect();
        let alive = Arc::clone(&self.members.borrow());
        let current = self.initializer.agreement();
        if let Err(objection) = check_proposal(&self.own, current.as_ref(), &alive, &founders, &agreed) {
            return Ok(objection.into());
        }
        let written = self.initializer.agree(&founders).await;
        written.map_err(|error| Refusal::new(RefusalCode::Failed, ProposalError::WriteAgreement(error).to_string()))?;
        Ok(ProposalResponse::Agreed)
    }
}

fn rpc_address(founder: &Founder) -> Result<SocketAddr, RequestError> {
    founder.address.parse().map_err(|_| RequestError::Address(founder.address.clone()))
}

/// Logs Consul's line that the expected number of servers is there. Unlike Consul, logs it again if the set of servers
/// changes.
fn log_complete(founders: &Founders, logged: &mut Option<Founders>) {
    if logged.as_ref() != Some(founders) {
        let peers = founders.values().map(|founder| founder.address.as_str()).collect::<Vec<_>>().join(",");
        tracing::info!(target: "agent.server", %peers, "Found expected number of peers, attempting bootstrap");
        *logged = Some(founders.clone());
    }
}

/// The result of probing a host that is no live server, for an operator.
fn describe_probe(opened: &Result<Connection, DialError>) -> &'static str {
    match opened {
        Ok(_) => "runs an agent that is not in this pool yet",
        Err(DialError::Refused) => "refused the connection",
        Err(DialError::TimedOut(_)) => "does not answer",
        Err(DialError::Tls(_) | DialError::NoCertificate) => "fails the TLS handshake",
        Err(DialError::Protocol(WelcomeError::TooOld)) => "runs a release before 0.7.0",
        Err(DialError::Closed | DialError::Protocol(_)) => "runs something else",
        Err(DialError::Io(_) | DialError::Stopping) => "cannot be reached",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_and_its_responses_have_these_bytes() {
        let founder = Founder { name: "a".to_owned(), address: "b".to_owned() };
        let proposal =
            Proposal { datacenter: "dc1".to_owned(), servers: vec![(1, founder)], agreed: vec![300], snapshot: None };
        let golden = b"\x83\xaadatacenter\xa3dc1\xa7servers\x91\x92\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\
                       \x82\xa4name\xa1a\xa7address\xa1b\xa6agreed\x91\xc4\x10\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\x2c";
        assert_eq!(payload::encode(&proposal)[..], golden[..]);
        assert_eq!(payload::decode::<Proposal>(golden).expect("decoded").servers, proposal.servers);
        for (response, golden) in [
            (ProposalResponse::Agreed, &b"\xa6Agreed"[..]),
            (ProposalResponse::HasState, b"\xa8HasState"),
            (ProposalResponse::Refused("x".to_owned()), b"\x81\xa7Refused\xa1x"),
        ] {
            assert_eq!(payload::encode(&response), golden);
        }
    }
}
