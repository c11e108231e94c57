//! Checks before a join or a force-leave that change nothing in the pool.
//!
//! Before a server joins an address, it asks for the pool's state with an empty push/pull, because servers of one
//! datacenter must be of one kind. Before a force-leave, a ping finds out whether the member is alive.

use std::net::SocketAddr;
use std::time::Duration;

use super::resolve::dial_text;
use super::tcp::exchange;
use super::traffic::Traffic;
use super::{Gossip, log_lines};
use crate::swim::admission::Rejection;
use crate::swim::codec::{Message, Ping, State};
use crate::swim::member::to_tags;
use crate::swim::stream::{self, StreamMessage};

const PREFLIGHT_TIMEOUT: Duration = Duration::from_secs(10);
/// As long as a probe interval.
const PING_TIMEOUT: Duration = Duration::from_secs(1);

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
        let ping = self.seal.seal_stream(Message::Ping(Ping { seq: 1, node: name, source: None }).to_bytes());
        let answer = exchange(to, &ping, PING_TIMEOUT, &self.seal, &Traffic::new(self.pool)).await;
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
        let received = exchange(to, &self.seal.seal_stream(empty_state), PREFLIGHT_TIMEOUT, &self.seal, &traffic)
            .await
            .map_err(|failure| JoinError::Unreachable(dial_text(to, &failure)))?;
        // Other responses are reported by the join itself.
        let Ok(StreamMessage::PushPull(theirs)) = StreamMessage::read(&received.bytes) else { return Ok(()) };
        let living = theirs.members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let foreign = living.filter_map(|(alive, _)| policy.check(alive.node, &to_tags(alive.meta)).err());
        match foreign.into_iter().find(|rejection| matches!(rejection, Rejection::ForeignServer { .. })) {
            Some(rejection) => {
                log_lines::rejected(self.scope, rejection.name(), &rejection.to_string());
                Err(JoinError::ForeignServer(rejection))
            }
            None => Ok(()),
        }
    }
}
