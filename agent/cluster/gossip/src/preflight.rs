//! Checks before a join or a force-leave that change nothing in the pool.
//!
//! Before a server joins an address, it asks for the pool's state with an empty push/pull, because servers of one
//! datacenter must be of one kind. Before a force-leave, a ping finds out whether the member is alive.

use std::net::SocketAddr;
use std::time::Duration;

use agent_swim::admission::Rejection;
use agent_swim::codec::{Message, Ping, State};
use agent_swim::member::to_tags;
use agent_swim::stream::{self, StreamMessage};

use super::resolve::dial_text;
use super::tcp::exchange;
use super::traffic::Traffic;
use super::{Gossip, log_lines};

const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(10);
/// As long as a probe interval.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
/// More than a datacenter has servers.
const FOREIGN_PINGS_MAX: usize = 16;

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
        self.answers_at(name, to).await
    }

    async fn answers_at(&self, name: &str, to: SocketAddr) -> bool {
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
        let empty_state = stream::push_pull(false, std::iter::empty(), &[]);
        let traffic = Traffic::new(self.pool);
        let received = exchange(
            self.local.ip(),
            to,
            &self.keyring.encrypt_stream(empty_state),
            PREFLIGHT_TIMEOUT,
            &self.keyring,
            &traffic,
        )
        .await
        .map_err(|failure| JoinError::Unreachable(dial_text(to, &failure)))?;
        // Other responses are reported by the join itself.
        let Ok(StreamMessage::PushPull(theirs)) = StreamMessage::read(&received.bytes) else { return Ok(()) };
        let living = theirs.members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let foreign = living.filter_map(|(alive, _)| match policy.check(alive.node, &to_tags(alive.meta)) {
            Err(rejection @ Rejection::ForeignServer { .. }) => Some((rejection, alive.address)),
            _ => None,
        });
        let mut silent = None;
        for (rejection, address) in foreign.take(FOREIGN_PINGS_MAX).collect::<Vec<_>>() {
            if self.answers_at(rejection.name(), address).await {
                log_lines::rejected(self.scope, rejection.name(), &rejection.to_string());
                return Err(JoinError::ForeignServer(rejection));
            }
            silent = Some(rejection);
        }
        // They may have just died, and a later attempt finds them failed.
        silent.map_or(Ok(()), |rejection| {
            let name = rejection.name();
            Err(JoinError::Unreachable(format!(
                "Consul server '{name}' does not answer, and gossip has not failed it yet"
            )))
        })
    }
}
