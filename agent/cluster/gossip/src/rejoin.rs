//! Rejoins a pool after a restart, with the members from the snapshot. `discovery` decides when to try again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use agent_swim::JoinCause;
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::stream::FuturesUnordered;
use rand::SeedableRng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SmallRng;
use rand::rngs::SysRng;
use rand::seq::SliceRandom;
use shared_events::{MemberStatus, Pool};
use shared_go::addr::host_port;
use tokio::time::timeout;

use super::join::JoinError;
use super::snapshot_format::PreviousNode;
use super::{Gossip, log_lines};

/// The most members that one attempt to rejoin tries.
const ATTEMPTS_MAX: usize = 64;
/// The number of members that are joined at once. With seven servers, at least four of these are clients.
const PARALLEL_JOINS: usize = 10;
/// The delay before the next member is tried, so that one that does not answer holds up no other.
const STAGGER: Duration = Duration::from_millis(250);

/// The result of a rejoin. If several members were tried, the best result counts, which is the variant that is declared
/// last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rejoined {
    Nobody,
    /// The members that answer belong to another cluster.
    OnlyStrangers,
    Pool,
}

/// The pool has a HashiCorp server of the same datacenter, which this server must not join.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ForeignServerError(String);

impl Gossip {
    /// Whether the snapshot lists members that are still to be joined. It lists none after a leave.
    pub fn has_nodes_to_rejoin(&self) -> bool {
        self.previous_nodes.iter().any(|node| !self.has_reached(node))
    }

    /// Whether the pool of this former member has been reached. Any live peer is enough in the LAN pool. In the WAN
    /// pool the peer must be in the former member's datacenter, since the servers of one datacenter may all have
    /// restarted and know no other datacenter.
    fn has_reached(&self, node: &PreviousNode) -> bool {
        let datacenter = |name: &str| name.rsplit_once('.').map(|(_, datacenter)| datacenter.to_owned());
        self.has_live_peer(|name| self.pool == Pool::Lan || datacenter(name) == datacenter(&node.name))
    }

    /// Whether another member is alive or suspect.
    pub fn has_live_peers(&self) -> bool {
        self.has_live_peer(|_| true)
    }

    fn has_live_peer(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let is_live = |status| matches!(status, MemberStatus::Alive | MemberStatus::Suspect);
        self.members
            .borrow()
            .iter()
            .any(|member| member.name != self.name && is_live(member.status) && is_wanted(&member.name))
    }

    /// Tries the members in random order until one is joined. The order is random because after a power cut all members
    /// do this at the same time.
    pub async fn rejoin(&self) -> Result<Rejoined, ForeignServerError> {
        let mut nodes = self.shuffled_previous_nodes().into_iter().filter(|node| !self.has_reached(node));
        let mut attempts = FuturesUnordered::new();
        let mut best = Rejoined::Nobody;
        while best != Rejoined::Pool {
            attempts.extend(nodes.next().map(|node| self.rejoin_node(node)));
            match timeout(STAGGER, attempts.next()).await {
                Ok(Some(rejoined)) => best = best.max(rejoined?),
                Ok(None) => {
                    log_lines::not_rejoined(self.scope);
                    break;
                }
                Err(_) => {}
            }
        }
        Ok(best)
    }

    /// Joins former members that are not listed, and more than a datacenter has servers. Servers that start together
    /// could otherwise meet only each other. They would not learn what the clients still record about the servers'
    /// previous runs, and their leader would remove the clients' nodes.
    pub fn rejoin_many(&self) -> BoxFuture<'_, Result<(), ForeignServerError>> {
        Box::pin(async move {
            let members = Arc::clone(&self.members.borrow());
            let listed: BTreeSet<&str> = members.iter().map(|member| member.name.as_str()).collect();
            let nodes = self.shuffled_previous_nodes().into_iter().filter(|node| !listed.contains(&*node.name));
            let joins = nodes.take(PARALLEL_JOINS).map(|node| self.rejoin_node(node));
            try_join_all(joins).await.map(drop)
        })
    }

    fn shuffled_previous_nodes(&self) -> Vec<&PreviousNode> {
        // This agent's own address is skipped: it may have taken over that of a former member, and would answer itself.
        let own =
            self.members.borrow().iter().find(|it| it.name == self.name).map(|it| host_port(&it.address, it.port));
        let mut order: Vec<&PreviousNode> =
            self.previous_nodes.iter().filter(|node| Some(&node.address) != own.as_ref()).collect();
        order.shuffle(&mut SmallRng::from_rng(&mut UnwrapErr(SysRng)));
        order.truncate(ATTEMPTS_MAX);
        order
    }

    async fn rejoin_node(&self, node: &PreviousNode) -> Result<Rejoined, ForeignServerError> {
        // Cannot fail: the snapshot's parser has checked the address.
        let Ok(to) = node.address.parse() else { return Ok(Rejoined::Nobody) };
        log_lines::rejoining(self.scope, node);
        let Err(error) = self.join_address(to, JoinCause::Rejoin).await else {
            log_lines::rejoined(self.scope, node);
            return Ok(Rejoined::Pool);
        };
        let rejoined = match &error {
            JoinError::ForeignServer(rejection) => return Err(ForeignServerError(rejection.to_string())),
            JoinError::Stranger { .. } => Rejoined::OnlyStrangers,
            JoinError::Unreachable(_) | JoinError::Refused(..) => Rejoined::Nobody,
        };
        log_lines::join_failed(self.scope, &format!("Failed to join {}: {error}", to.ip()));
        Ok(rejoined)
    }
}
