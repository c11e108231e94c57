//! Checks before a join or a force-leave that change nothing in the pool.
//!
//! Before a server joins an address, it asks for the pool's state with an empty push/pull, because servers of one
//! datacenter must be of one kind. Before a force-leave, a ping finds out whether the member is alive.

use std::net::SocketAddr;
use std::time::Duration;

use agent_swim::admission::{AdmissionPolicy, Rejection};
use agent_swim::codec::{Message, Ping, State};
use agent_swim::member::to_tags;
use agent_swim::stream::{self, StreamMessage};

use super::resolve::dial_text;
use super::tcp::{StreamFailure, exchange};
use super::traffic::Traffic;
use super::{Gossip, log_lines};

const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(10);
/// As long as a probe interval.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// More than a datacenter has servers.
const FOREIGN_SERVERS_MAX: usize = 16;

/// The address was not joined.
#[derive(Debug, thiserror::Error)]
pub(super) enum JoinError {
    /// No answer, or not from a gossip port. The text is Go's.
    #[error("{0}")]
    Unreachable(String),
    #[error("{0}")]
    ForeignServer(Rejection),
}

impl Gossip {
    /// Whether the member answers a TCP ping now.
    pub(super) async fn answers_ping(&self, name: &str) -> bool {
        let address = {
            let members = self.members.borrow();
            let member = members.iter().find(|member| member.name == name);
            member.and_then(|member| Some(SocketAddr::new(member.address.parse().ok()?, member.port)))
        };
        let Some(to) = address else { return false };
        let ping = self.keyring.encrypt_stream(Message::Ping(Ping { seq: 1, node: name, source: None }).to_bytes());
        let answer = exchange(self.local.ip(), to, &ping, PING_TIMEOUT, &self.keyring, &Traffic::new(self.pool)).await;
        answer.is_ok_and(|answer| {
            matches!(StreamMessage::read(&answer.bytes), Ok(StreamMessage::Bare(Message::Ack { .. })))
        })
    }

    /// Returns an error when this server must not join the pool at `to`.
    pub(super) async fn preflight(&self, to: SocketAddr) -> Result<(), JoinError> {
        // Clients may join servers of either kind. A server may join itself.
        let Some(policy) = self.admission.as_ref().filter(|policy| policy.server && to != self.advertised) else {
            return Ok(());
        };
        let listed = self.foreign_servers(policy, to, PREFLIGHT_TIMEOUT).await;
        let listed = listed.map_err(|failure| JoinError::Unreachable(dial_text(to, &failure)))?;
        // This agent has the address of its own predecessor.
        let others = listed.into_iter().filter(|(_, address)| *address != self.advertised);
        let checks = others.map(|(rejection, address)| self.check_stopped(policy, rejection, address));
        let errors = futures_util::future::join_all(checks).await.into_iter().filter_map(Result::err);
        errors.max_by_key(|error| matches!(error, JoinError::ForeignServer(_))).map_or(Ok(()), Err)
    }

    /// A HashiCorp server that gossip still lists has stopped if its port is closed, or has another kind of agent.
    /// A ping cannot tell, because a successor answers to the same name.
    async fn check_stopped(
        &self,
        policy: &AdmissionPolicy,
        rejection: Rejection,
        address: SocketAddr,
    ) -> Result<(), JoinError> {
        let name = rejection.name();
        match self.foreign_servers(policy, address, PING_TIMEOUT).await {
            Ok(listed) if listed.iter().any(|(_, at)| *at == address) => {
                log_lines::rejected(self.scope, name, &rejection.to_string());
                Err(JoinError::ForeignServer(rejection))
            }
            Ok(_) => Ok(()),
            Err(failure) if failure.is_connection_refused() => Ok(()),
            // It may be paused or cut off. If it has died, a later attempt finds it failed.
            Err(_) => Err(JoinError::Unreachable(format!(
                "Consul server '{name}' does not answer, and gossip has not failed it yet"
            ))),
        }
    }

    /// HashiCorp's servers of this datacenter that the agent at `to` lists as alive or suspect.
    async fn foreign_servers(
        &self,
        policy: &AdmissionPolicy,
        to: SocketAddr,
        limit: Duration,
    ) -> Result<Vec<(Rejection, SocketAddr)>, StreamFailure> {
        let empty_state = self.keyring.encrypt_stream(stream::push_pull(false, std::iter::empty(), &[]));
        let received =
            exchange(self.local.ip(), to, &empty_state, limit, &self.keyring, &Traffic::new(self.pool)).await?;
        // Other responses are reported by the join itself.
        let Ok(StreamMessage::PushPull(theirs)) = StreamMessage::read(&received.bytes) else { return Ok(Vec::new()) };
        let living = theirs.members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let foreign = living.filter_map(|(alive, _)| match policy.check(alive.node, &to_tags(alive.meta)) {
            Err(rejection @ Rejection::ForeignServer { .. }) => Some((rejection, alive.address)),
            _ => None,
        });
        Ok(foreign.take(FOREIGN_SERVERS_MAX).collect())
    }
}
