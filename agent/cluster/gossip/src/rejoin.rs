//! Rejoins a pool after a restart, with the members from the snapshot. `discovery` decides when to try again.

use futures_util::future::{BoxFuture, try_join_all};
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
/// With seven servers, at least four of these are clients.
const PARALLEL_JOINS: usize = 10;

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
        for node in self.shuffled_previous_nodes() {
            if self.rejoin_node(node).await? {
                return Ok(true);
            }
        }
        log_lines::not_rejoined(self.scope);
        Ok(false)
    }

    /// Joins more members than a datacenter has servers. Servers that start together could otherwise meet only each
    /// other, and not learn what the clients believe of their predecessors.
    pub fn rejoin_many(&self) -> BoxFuture<'_, Result<(), ForeignServerError>> {
        Box::pin(async move {
            let nodes = self.shuffled_previous_nodes();
            let joins = nodes.into_iter().take(PARALLEL_JOINS).map(|node| self.rejoin_node(node));
            try_join_all(joins).await.map(drop)
        })
    }

    fn shuffled_previous_nodes(&self) -> Vec<&PreviousNode> {
        // This agent may have got the address of one of them, and would answer itself.
        let own =
            self.members.borrow().iter().find(|it| it.name == self.name).map(|it| host_port(&it.address, it.port));
        let mut order: Vec<&PreviousNode> =
            self.previous_nodes.iter().filter(|node| Some(&node.address) != own.as_ref()).collect();
        order.shuffle(&mut SmallRng::from_rng(&mut rand::rngs::OsRng.unwrap_err()));
        order.truncate(ATTEMPTS_MAX);
        order
    }

    /// Returns whether the member answered.
    async fn rejoin_node(&self, node: &PreviousNode) -> Result<bool, ForeignServerError> {
        // Cannot fail: the snapshot's parser has checked the address.
        let Ok(to) = node.address.parse() else { return Ok(false) };
        log_lines::rejoining(self.scope, node);
        match self.join_address(to).await {
            Ok(()) => {
                log_lines::rejoined(self.scope, node);
                Ok(true)
            }
            Err(JoinError::ForeignServer(rejection)) => Err(ForeignServerError(rejection.to_string())),
            Err(reason) => {
                log_lines::join_failed(self.scope, &format!("Failed to join {}: {reason}", to.ip()));
                Ok(false)
            }
        }
    }
}
