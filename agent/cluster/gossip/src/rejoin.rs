//! Rejoins a pool after a restart, with the members from the snapshot. `discovery` decides when to try again.

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{SeedableRng, TryRngCore};
use shared_events::MemberStatus;
use shared_go::addr::host_port;

use super::preflight::JoinError;
use super::snapshot_format::PreviousNode;
use super::{Gossip, log_lines};

/// Members tried in one attempt.
const ATTEMPTS_MAX: usize = 64;

/// The pool has a HashiCorp server of the same datacenter, which this server must not join.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ForeignServerError(String);

impl Gossip {
    /// Whether the snapshot lists other members. It lists none after a leave.
    pub fn has_previous_nodes(&self) -> bool {
        !self.previous_nodes.is_empty()
    }

    /// Whether another member is alive or suspect.
    pub fn has_live_peers(&self) -> bool {
        let is_live = |status| matches!(status, MemberStatus::Alive | MemberStatus::Suspect);
        self.members.borrow().iter().any(|member| member.name != self.name && is_live(member.status))
    }

    /// Tries the members in random order until one answers, and returns whether one did. The order is random because
    /// after a power cut all members do this at the same time.
    pub async fn rejoin(&self) -> Result<bool, ForeignServerError> {
        // This agent may have got the address of one of them, and would answer itself.
        let own =
            self.members.borrow().iter().find(|it| it.name == self.name).map(|it| host_port(&it.address, it.port));
        let mut order: Vec<&PreviousNode> =
            self.previous_nodes.iter().filter(|node| Some(&node.address) != own.as_ref()).collect();
        let mut rng = SmallRng::from_rng(&mut rand::rngs::OsRng.unwrap_err());
        order.shuffle(&mut rng);
        for node in order.into_iter().take(ATTEMPTS_MAX) {
            // Cannot fail: the snapshot's parser has checked the address.
            let Ok(to) = node.address.parse() else { continue };
            log_lines::rejoining(self.scope, node);
            match self.join_address(to).await {
                Ok(()) => {
                    log_lines::rejoined(self.scope, node);
                    return Ok(true);
                }
                Err(JoinError::ForeignServer(rejection)) => return Err(ForeignServerError(rejection.to_string())),
                Err(JoinError::Unreachable(reason)) => {
                    log_lines::join_failed(self.scope, &format!("Failed to join {}: {reason}", to.ip()));
                }
            }
        }
        log_lines::not_rejoined(self.scope);
        Ok(false)
    }
}
