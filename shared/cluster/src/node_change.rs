//! The changes of one node: whether each is possible, what it destroys, its confirmation, its request and its sentences.
//!
//! The dialogs of the console and of the web UI decide nothing of this themselves.

use std::fmt;

use shared_events::{MemberState, MemberStatus};
use shared_i18n::t;
use shared_lists::rows::node::status_word;

use crate::change_request::ChangeRequest;
use crate::impact::{self, QuorumImpact};
use crate::member;
use crate::operation::{Confirmation, OperationKind, Target};
use crate::raft::ObservedRaft;
use crate::server::{ServerRole, ServerRow};
use crate::service_impact::Disruption;
use crate::wording::consequences::{self, Sentence};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeChange {
    Leave,
    ForceLeave {
        prune: bool,
    },
    Prune,
    /// Makes the node the leader.
    Transfer,
    /// Makes the leader choose its successor. This change concerns no particular node.
    TransferToAny,
    RemovePeer,
    Maintain(Maintenance),
}

/// A change of the maintenance mode of a node, or of one of its service instances.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Maintenance {
    pub instance: Option<Instance>,
    /// Whether the mode is on now.
    pub is_on: bool,
    /// Whether the change turns it on, instead of off.
    pub enables: bool,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    pub id: String,
    pub service: String,
}

/// A node and its cluster, as far as the user may see them.
#[derive(Clone, Copy, Debug)]
pub struct NodeFacts<'a> {
    pub name: &'a str,
    /// The node's member of the LAN pool.
    pub member: Option<&'a MemberState>,
    /// The node's row among `servers`.
    pub server: Option<&'a ServerRow>,
    pub servers: &'a [ServerRow],
    pub raft: &'a ObservedRaft,
    /// Whether autopilot removes servers that stay down, if that is known.
    pub removes_dead: Option<bool>,
    /// How long no write succeeded at the last change of the leader.
    pub last_outage_ms: Option<u64>,
}

/// Why a change is not possible now, as a sentence in the reader's language.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle(String);

impl fmt::Display for Obstacle {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl NodeChange {
    pub fn kind(&self) -> OperationKind {
        match self {
            Self::Leave => OperationKind::Leave,
            Self::ForceLeave { .. } => OperationKind::ForceLeave,
            Self::Prune => OperationKind::Prune,
            Self::Transfer | Self::TransferToAny => OperationKind::Transfer,
            Self::RemovePeer => OperationKind::RemovePeer,
            Self::Maintain(_) => OperationKind::Maintain,
        }
    }

    /// Whether the request must go to the node's own agent.
    pub fn needs_own_agent(&self) -> bool {
        matches!(self, Self::Leave | Self::Maintain(_))
    }

    /// Whether the change removes the node from the member list.
    pub fn prunes(&self) -> bool {
        matches!(self, Self::Prune | Self::ForceLeave { prune: true })
    }

    /// Why the change is not possible now. A change without an obstacle is offered.
    pub fn obstacle(&self, node: &NodeFacts<'_>) -> Option<Obstacle> {
        let of_member = || member_obstacle(self.kind(), node.name, node.member.map(|member| member.status));
        match self {
            Self::Leave | Self::ForceLeave { .. } | Self::Prune => of_member(),
            Self::Transfer => leader_obstacle(node.raft).or_else(|| successor_obstacle(node)).map(Obstacle),
            Self::TransferToAny => leader_obstacle(node.raft).map(Obstacle),
            Self::RemovePeer => peer_obstacle(node).map(Obstacle),
            Self::Maintain(maintenance) => of_member().or_else(|| maintenance.obstacle(node.name).map(Obstacle)),
        }
    }

    /// Whether the change removes a server from the Raft configuration, if the node is one.
    pub fn removes_peer(&self) -> bool {
        matches!(self, Self::Leave | Self::ForceLeave { .. } | Self::Prune | Self::RemovePeer)
    }

    /// The effect on the quorum; `None` if the Raft configuration stays as it is.
    pub fn impact(&self, node: &NodeFacts<'_>) -> Option<QuorumImpact> {
        let peer = node.peer().filter(|_| self.removes_peer())?;
        impact::leaving(node.servers, &peer.id, *self != Self::Leave)
    }

    /// The service instances that the change takes out of service.
    pub fn disruption(&self, node: &str) -> Option<Disruption> {
        let node = node.to_owned();
        match self {
            Self::Leave | Self::ForceLeave { .. } | Self::Prune => Some(Disruption::NodeLoss(node)),
            Self::Maintain(Maintenance { enables: true, instance: Some(instance), .. }) => {
                Some(Disruption::InstanceMaintenance { node, id: instance.id.clone() })
            }
            Self::Maintain(Maintenance { enables: true, instance: None, .. }) => {
                Some(Disruption::NodeMaintenance(node))
            }
            Self::Maintain(_) | Self::Transfer | Self::TransferToAny | Self::RemovePeer => None,
        }
    }

    /// The confirmation of the change. `is_severe` is the verdict on its [disruption](Self::disruption).
    pub fn confirmation(&self, node: &NodeFacts<'_>, is_severe: bool) -> Confirmation {
        let impact = self.impact(node);
        let target = Target {
            name: node.name,
            is_server: node.member.is_some_and(member::is_server),
            impact: impact.as_ref(),
            has_leader: node.raft.has_leader(),
        };
        Confirmation::required(self.kind(), target).or_words_if(is_severe, node.name)
    }

    pub fn request(&self, node: &NodeFacts<'_>) -> ChangeRequest {
        let raft_id = || node.server.map(|server| server.id.clone()).unwrap_or_default();
        match self {
            Self::Leave => {
                let is_fatal = |impact: QuorumImpact| impact.is_fatal(node.raft.has_leader());
                ChangeRequest::Leave { lose_quorum: self.impact(node).is_some_and(is_fatal) }
            }
            Self::ForceLeave { .. } | Self::Prune => {
                ChangeRequest::ForceLeave { node: node.name.to_owned(), prune: self.prunes() }
            }
            Self::Transfer => ChangeRequest::Transfer { to: Some(raft_id()) },
            Self::TransferToAny => ChangeRequest::Transfer { to: None },
            Self::RemovePeer => ChangeRequest::RemovePeer { id: raft_id() },
            Self::Maintain(Maintenance { instance, enables, reason, .. }) => ChangeRequest::Maintain {
                service: instance.as_ref().map(|instance| instance.id.clone()),
                enable: *enables,
                reason: reason.clone(),
            },
        }
    }

    /// The effects of the change, other than those on the quorum and on services.
    pub fn sentences(&self, node: &NodeFacts<'_>) -> Vec<Sentence> {
        let has_leader = node.raft.leader_info().is_some();
        let transfer = |to| [vec![consequences::transfer(node.last_outage_ms)], consequences::successor(to)].concat();
        match self {
            Self::Leave => consequences::leave(node.peer().is_some(), node.removes_dead),
            Self::ForceLeave { .. } => consequences::force_leave(has_leader),
            Self::Prune => consequences::prune(node.name, has_leader),
            Self::Transfer => transfer(node.peer()),
            Self::TransferToAny => transfer(None),
            Self::RemovePeer => consequences::remove_peer(node.name, node.peer().and_then(|peer| peer.up), has_leader),
            Self::Maintain(maintenance) => {
                consequences::maintenance(node.name, maintenance.service(), maintenance.enables)
            }
        }
    }
}

impl<'a> NodeFacts<'a> {
    /// The facts without the last two, which only some sentences need.
    pub fn new(
        name: &'a str,
        member: Option<&'a MemberState>,
        servers: &'a [ServerRow],
        raft: &'a ObservedRaft,
    ) -> Self {
        let server = servers.iter().find(|server| server.in_raft && server.node == name);
        Self { name, member, server, servers, raft, removes_dead: None, last_outage_ms: None }
    }

    /// The node's row, if it is in the Raft configuration.
    fn peer(&self) -> Option<&ServerRow> {
        self.server.filter(|server| server.in_raft)
    }
}

impl Maintenance {
    fn service(&self) -> Option<&str> {
        self.instance.as_ref().map(|instance| instance.service.as_str())
    }

    fn obstacle(&self, node: &str) -> Option<String> {
        let what = self.service().unwrap_or(node);
        match (self.enables, self.is_on) {
            (true, true) => Some(t!("{what} is already in maintenance", what)),
            (false, false) => Some(t!("{what} is no longer in maintenance", what)),
            _ => None,
        }
    }
}

/// Why an operation does not apply to a member with this status. `None` as the status means that the node is no member.
pub fn member_obstacle(kind: OperationKind, name: &str, status: Option<MemberStatus>) -> Option<Obstacle> {
    use MemberStatus::{Alive, Failed, Leaving, Left, Suspect};
    use OperationKind::{ForceLeave, Leave, Maintain, Prune};
    let node = name;
    let word = status.map_or("", status_word);
    Some(Obstacle(match (kind, status) {
        (Maintain, None) => t!("{node} is not a member: it has no agent that can set maintenance mode", node),
        (_, None) => t!("{name} is not a member", name),
        (Leave | Maintain, Some(Alive | Suspect))
        | (ForceLeave, Some(Failed | Leaving))
        | (Prune, Some(Left | Failed)) => {
            return None;
        }
        (Leave, _) => t!("{name} is {word}: only a running agent can leave", name, word),
        (Maintain, _) => t!("{node} is {word}: maintenance mode needs its running agent", node, word),
        (ForceLeave, Some(Left)) => t!("{name} has already left: P removes it from the list", name),
        (ForceLeave, _) => t!("{name} is {word}: force-leave is for failed members, use L", name, word),
        (Prune, _) => t!("{name} is {word}: only failed or left members can be pruned", name, word),
        _ => return None,
    }))
}

fn leader_obstacle(raft: &ObservedRaft) -> Option<String> {
    if raft.leader_info().is_none() {
        return Some(t!("there is no leader: wait for the election").to_owned());
    }
    (!raft.has_leader()).then(|| t!("the leader has no quorum: it cannot transfer the leadership").to_owned())
}

fn successor_obstacle(node: &NodeFacts<'_>) -> Option<String> {
    let Some(peer) = node.peer() else {
        return Some(t!("the new leader is no longer in the Raft configuration").to_owned());
    };
    let name = node.name;
    if peer.role == ServerRole::Leader {
        return Some(t!("{name} leads already", name));
    }
    if peer.vote != Some(true) {
        return Some(t!("{name} has no vote", name));
    }
    let word = node.member.map_or("down", |member| status_word(member.status));
    (peer.up == Some(false)).then(|| t!("{name} is {word}: it cannot lead", name, word))
}

fn peer_obstacle(node: &NodeFacts<'_>) -> Option<String> {
    let name = node.name;
    match node.peer() {
        None => Some(t!("{name} is not in the Raft configuration: nothing to remove", name)),
        // Without access to the Raft configuration, the address stands in for the ID, which a removal needs.
        Some(peer) if peer.id == peer.address => {
            Some(t!("the Raft ID of {name} is unknown: the token needs operator:read", name))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use shared_events::Pool;

    use super::*;
    use crate::operation::LOSE_QUORUM;
    use crate::raft::{Leader, LeaderInfo};

    const STATUSES: [MemberStatus; 5] =
        [MemberStatus::Alive, MemberStatus::Suspect, MemberStatus::Leaving, MemberStatus::Left, MemberStatus::Failed];

    fn maintain(is_on: bool, enables: bool) -> NodeChange {
        NodeChange::Maintain(Maintenance { instance: None, is_on, enables, reason: String::new() })
    }

    /// Runs `check` on the node `srv-2` with this status, among `voters` servers that `srv-1` leads, if any does.
    fn with_node(status: MemberStatus, voters: usize, has_leader: bool, check: impl FnOnce(&NodeFacts<'_>)) {
        let member = MemberState {
            pool: Pool::Lan,
            name: "srv-2".to_owned(),
            address: String::new(),
            port: 0,
            status,
            incarnation: 0,
            protocol: 0,
            versions: [0; 6],
            tags: BTreeMap::new(),
        };
        let row = |number: usize| ServerRow {
            id: format!("id-{number}"),
            node: format!("srv-{number}"),
            in_raft: true,
            vote: Some(true),
            up: Some(number != 2 || member::is_up(status)),
            role: if number == 1 && has_leader { ServerRole::Leader } else { ServerRole::Follower },
            ..ServerRow::default()
        };
        let servers: Vec<ServerRow> = (1..=voters).map(row).collect();
        let mut raft = ObservedRaft::default();
        if has_leader {
            raft.leader = Leader::Known(LeaderInfo::default());
        }
        check(&NodeFacts::new(&member.name, Some(&member), &servers, &raft));
    }

    #[test]
    fn a_change_is_offered_in_the_states_where_it_can_work() {
        use MemberStatus::{Alive, Failed, Leaving, Left, Suspect};
        for (change, offered) in [
            (NodeChange::Leave, &[Alive, Suspect][..]),
            (NodeChange::ForceLeave { prune: false }, &[Leaving, Failed]),
            (NodeChange::Prune, &[Left, Failed]),
            (NodeChange::RemovePeer, &STATUSES),
            (maintain(false, true), &[Alive, Suspect]),
            (maintain(true, false), &[Alive, Suspect]),
            (maintain(true, true), &[]),
            (maintain(false, false), &[]),
        ] {
            for status in STATUSES {
                with_node(status, 3, true, |node| {
                    assert_eq!(change.obstacle(node).is_none(), offered.contains(&status), "{change:?}, {status:?}");
                });
            }
        }
        for (status, voters, has_leader, is_offered) in
            [(Alive, 3, true, true), (Alive, 3, false, false), (Alive, 1, true, false), (Failed, 3, true, false)]
        {
            with_node(status, voters, has_leader, |node| {
                assert_eq!(NodeChange::Transfer.obstacle(node).is_none(), is_offered, "{node:?}");
            });
        }
    }

    #[test]
    fn a_leave_insists_exactly_when_its_user_has_typed_that_it_loses_the_quorum() {
        let words = |text: &str| Confirmation::Words(text.to_owned());
        for (voters, has_leader, is_severe, expected) in [
            (1, true, false, Confirmation::Yes),
            (1, false, true, words("srv-2")),
            (3, true, false, words("srv-2")),
            (3, false, true, words(LOSE_QUORUM)),
        ] {
            with_node(MemberStatus::Alive, voters, has_leader, |node| {
                let lose_quorum = expected == words(LOSE_QUORUM);
                assert_eq!(NodeChange::Leave.confirmation(node, is_severe), expected);
                assert_eq!(NodeChange::Leave.request(node), ChangeRequest::Leave { lose_quorum });
            });
        }
    }
}
