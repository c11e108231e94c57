//! The guided demo: the operator causes three failures, sees a check fail, previews a drain, and is told what to look at.
//!
//! A step names one key and one node. It is complete when that node has the fault and the cluster has reacted to it.
//! After any other fault the guide waits until the operator has removed it.

use shared_cluster::operation::OperationKind;
use shared_cluster::quorum::Verdict;
use shared_i18n::t;
use shared_lists::health::Health;
use shared_time::WallTime;

use super::Model;
use crate::messages::{DemoFault, FaultKind, Screen};

/// The node of the demo that has the only healthy instance of [`DRAINED_SERVICE`].
pub const DRAINED_NODE: &str = "web-1";
pub const DRAINED_SERVICE: &str = "payments-api";
/// The node with the other instance, whose check the guide makes fail before the drain.
pub const CANARY_NODE: &str = "web-2";

/// How long the last line of the guided demo stays on screen.
const FAREWELL_US: u64 = 60_000_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Tour {
    #[default]
    AwaitCluster,
    KillLeader(String),
    /// The leader was killed, and the others have not replaced it yet.
    AwaitElection(String),
    StartServer(String),
    AwaitRestart,
    CutLeaderOff(String),
    /// The leader is cut off, and the others have not replaced it yet.
    AwaitSuccessor(String),
    Reconnect(String),
    AwaitReconnection,
    LoseQuorum,
    RestoreQuorum,
    /// The canary answers with an error, and its check has not failed yet.
    AwaitFailure,
    Drain,
    /// The dialog of the maintenance is open.
    ReadEffect,
    Finished(WallTime),
}

/// The text that the guided demo shows for one step.
struct Instruction {
    /// The state of the cluster, or where to look.
    remark: String,
    /// The node that the operator should act on, and the sentence that says which key to press for that node.
    order: Option<(String, String)>,
}

impl Tour {
    /// The next step, once the event of this one has happened.
    pub fn next(&self, model: &Model) -> Option<Self> {
        let has = |node: &str, kind| model.demo.faults.iter().any(|fault| fault.node == node && fault.kind == kind);
        let leader = leader_of_whole_cluster(model).map(str::to_owned);
        let still_leads = |node: &str| model.demo.faults.is_empty() && model.cluster.raft.leader_name() == Some(node);
        let next = match self {
            Self::KillLeader(node) if has(node, FaultKind::Killed) => Self::AwaitElection(node.clone()),
            Self::CutLeaderOff(node) if has(node, FaultKind::Isolated) => Self::AwaitSuccessor(node.clone()),
            // Keep the instruction while this node still leads, even if a follower is late for a moment: the operator
            // may be about to press the key.
            Self::KillLeader(node) | Self::CutLeaderOff(node) if still_leads(node) => return None,
            Self::AwaitCluster | Self::KillLeader(_) => leader.map_or(Self::AwaitCluster, Self::KillLeader),
            Self::AwaitElection(node) if !has(node, FaultKind::Killed) => Self::AwaitCluster,
            Self::AwaitElection(node) => successor(model, node).map(|_| Self::StartServer(node.clone()))?,
            Self::StartServer(node) if !has(node, FaultKind::Killed) => Self::AwaitRestart,
            Self::AwaitRestart | Self::CutLeaderOff(_) => leader.map_or(Self::AwaitRestart, Self::CutLeaderOff),
            Self::AwaitSuccessor(node) if !has(node, FaultKind::Isolated) => Self::AwaitRestart,
            Self::AwaitSuccessor(node) => successor(model, node).map(|_| Self::Reconnect(node.clone()))?,
            Self::Reconnect(node) if !has(node, FaultKind::Isolated) => Self::AwaitReconnection,
            Self::AwaitReconnection if leader.is_some() => Self::LoseQuorum,
            Self::LoseQuorum if killed_servers(model).count() >= 2 && has_lost_quorum(model) => Self::RestoreQuorum,
            Self::RestoreQuorum if leader.is_some() && can_drain(model) => Self::AwaitFailure,
            Self::RestoreQuorum if leader.is_some() => Self::Finished(model.cluster.now),
            Self::AwaitFailure if has_canary_failed(model) => Self::Drain,
            Self::Drain if shows_drain(model) => Self::ReadEffect,
            Self::ReadEffect if model.activity.dialog.is_none() => Self::Finished(model.cluster.now),
            _ => return None,
        };
        (next != *self).then_some(next)
    }

    /// Whether the canary must fail its check. It does so only in the steps that explain it.
    pub fn fails_canary(&self) -> bool {
        matches!(self, Self::AwaitFailure | Self::Drain | Self::ReadEffect)
    }

    /// The node that the key of this step must refer to.
    pub fn target(&self, model: &Model) -> Option<String> {
        let (node, _) = self.instruction(model).order?;
        self.stray_fault(model).is_none().then_some(node)
    }

    /// The instruction of this step. Fits 80 columns.
    pub fn text(&self, model: &Model) -> Option<String> {
        let number = match self {
            Self::AwaitCluster | Self::KillLeader(_) | Self::AwaitElection(_) | Self::StartServer(_) => 1,
            Self::AwaitRestart | Self::CutLeaderOff(_) | Self::AwaitSuccessor(_) | Self::Reconnect(_) => 2,
            Self::AwaitReconnection | Self::LoseQuorum | Self::RestoreQuorum => 3,
            Self::AwaitFailure | Self::Drain | Self::ReadEffect => 4,
            Self::Finished(at) => {
                let text = t!("Done. Next: # groups :instances by meta.version, or members by zone; q quits");
                return (model.cluster.now.micros_since(*at) < FAREWELL_US).then(|| text.to_owned());
            }
        };
        let Instruction { remark, order } = match self.stray_fault(model) {
            Some(fault) => Instruction { remark: t!("the tour is paused").to_owned(), order: Some(removal(fault)) },
            None => self.instruction(model),
        };
        Some(match order {
            None => t!("Try {number} of 4: {remark}", number, remark),
            Some((node, order)) if model.selected_node().as_ref() == Some(&node) => {
                t!("Try {number} of 4: {remark}; {order}", number, remark, order)
            }
            Some((node, order)) => t!("Try {number} of 4: type :goto {node}, then {order}", number, node, order),
        })
    }

    fn instruction(&self, model: &Model) -> Instruction {
        let undo = |node: &str, kind| Some(removal(&DemoFault { node: node.to_owned(), kind }));
        let waiting = || (t!("waiting for three servers and a leader").to_owned(), None);
        let (remark, order) = match self {
            Self::AwaitCluster | Self::AwaitRestart | Self::AwaitReconnection | Self::Finished(_) => waiting(),
            Self::KillLeader(node) => {
                (t!("a crash").to_owned(), Some((node.clone(), t!("K kills the leader {node}", node))))
            }
            Self::CutLeaderOff(node) => {
                (t!("a partition").to_owned(), Some((node.clone(), t!("C cuts the leader {node} off", node))))
            }
            Self::AwaitElection(node) | Self::AwaitSuccessor(node) => {
                (t!("waiting for the others to replace {node}", node), None)
            }
            Self::StartServer(node) => {
                let name = successor(model, node).unwrap_or("?");
                let remark = if model.place.screen == Screen::Raft {
                    t!("{name} leads now, the timeline shows the gap", name)
                } else {
                    t!("{name} leads now, 3 shows the votes", name)
                };
                (remark, undo(node, FaultKind::Killed))
            }
            Self::Reconnect(node) => {
                let name = successor(model, node).unwrap_or("?");
                (t!("{name} leads the others, 6 compares both sides", name), undo(node, FaultKind::Isolated))
            }
            Self::AwaitFailure => (
                t!("the demo makes {service} on {node} answer 503", service = DRAINED_SERVICE, node = CANARY_NODE),
                None,
            ),
            Self::Drain if model.place.screen != Screen::Members => {
                let service = DRAINED_SERVICE;
                (t!("the demo broke {service} on {node}; 2 lists the members", service, node = CANARY_NODE), None)
            }
            Self::Drain => {
                let remark = t!("{service} fails on {node}", service = DRAINED_SERVICE, node = CANARY_NODE);
                let order = t!("M shows what breaks without {node}", node = DRAINED_NODE);
                (remark, Some((DRAINED_NODE.to_owned(), order)))
            }
            Self::ReadEffect => {
                (t!("{service} has no other healthy instance; esc cancels", service = DRAINED_SERVICE), None)
            }
            Self::LoseQuorum => match (killed_servers(model).count(), next_victim(model)) {
                (0, Some(node)) => (t!("a lost quorum").to_owned(), Some(kill(node))),
                (1, Some(node)) => (t!("two servers are still a quorum").to_owned(), Some(kill(node))),
                _ => (t!("waiting for the quorum to be lost").to_owned(), None),
            },
            Self::RestoreQuorum => {
                // A server that the leader has removed from Raft does not count for the quorum.
                let is_removed =
                    |node: &&str| !model.cluster.servers.iter().any(|row| row.node == *node && row.in_raft);
                let remark = match killed_servers(model).count() {
                    1 => t!("one server is still missing"),
                    _ => t!("no quorum, o shows the recovery steps"),
                };
                let node = killed_servers(model).min_by_key(is_removed);
                node.map_or_else(waiting, |node| (remark.to_owned(), undo(node, FaultKind::Killed)))
            }
        };
        Instruction { remark, order }
    }

    /// A fault that this step did not ask for.
    fn stray_fault<'a>(&self, model: &'a Model) -> Option<&'a DemoFault> {
        let is_asked = |fault: &DemoFault| match (self, fault.kind) {
            (Self::AwaitElection(node) | Self::StartServer(node), FaultKind::Killed)
            | (Self::AwaitSuccessor(node) | Self::Reconnect(node), FaultKind::Isolated) => fault.node == *node,
            // Only two killed servers are asked for, because without any server nothing would report the lost quorum.
            (Self::LoseQuorum, FaultKind::Killed) => killed_servers(model).take(2).any(|node| node == fault.node),
            (Self::RestoreQuorum, FaultKind::Killed) => is_server(model, &fault.node),
            _ => false,
        };
        model.demo.faults.iter().find(|fault| !is_asked(fault))
    }
}

fn can_drain(model: &Model) -> bool {
    !model.setup.read_only && model.cluster.services.find(DRAINED_SERVICE).is_some()
}

fn has_canary_failed(model: &Model) -> bool {
    let check = model.cluster.checks.find(CANARY_NODE, &format!("service:{DRAINED_SERVICE}"));
    check.is_some_and(|check| check.health == Health::Critical)
}

fn shows_drain(model: &Model) -> bool {
    model.form().is_some_and(|form| form.kind() == OperationKind::Maintain && form.subject() == DRAINED_NODE)
}

fn kill(node: &str) -> (String, String) {
    (node.to_owned(), t!("K kills {node}", node))
}

/// The faulty node, and the instruction that tells the operator which key removes its fault.
fn removal(fault: &DemoFault) -> (String, String) {
    let node = &fault.node;
    let order = match fault.kind {
        FaultKind::Killed => t!("B starts {node}", node),
        FaultKind::Paused => t!("H resumes {node}", node),
        FaultKind::Isolated => t!("C reconnects {node}", node),
    };
    (node.clone(), order)
}

/// The name of the leader, provided that no demo node has a fault and the quorum can tolerate a failure.
fn leader_of_whole_cluster(model: &Model) -> Option<&str> {
    let has_spare = matches!(model.cluster.verdict(), Verdict::Ok(quorum) if quorum.spare() > 0);
    let is_whole = has_spare && model.cluster.is_live() && model.demo.faults.is_empty();
    if is_whole { model.cluster.raft.leader_name() } else { None }
}

/// The server that leads instead of this one.
fn successor<'a>(model: &'a Model, node: &str) -> Option<&'a str> {
    model.cluster.raft.leader_name().filter(|leader| *leader != node && model.cluster.raft.has_leader())
}

fn has_lost_quorum(model: &Model) -> bool {
    matches!(model.cluster.verdict(), Verdict::NoQuorum { .. })
}

fn is_server(model: &Model, node: &str) -> bool {
    model.cluster.members.lan().any(|member| member.state.name == node && member.is_server())
}

fn killed_servers(model: &Model) -> impl Iterator<Item = &str> {
    let killed = model.demo.faults.iter().filter(|fault| fault.kind == FaultKind::Killed);
    killed.map(|fault| fault.node.as_str()).filter(|node| is_server(model, node))
}

/// The next running server to kill. The one in use is spared, so that the console stays connected.
fn next_victim(model: &Model) -> Option<&str> {
    let is_running = |node: &&str| killed_servers(model).all(|killed| killed != *node);
    let servers = model.cluster.servers.iter().map(|row| row.node.as_str());
    servers.filter(is_running).filter(|node| *node != model.cluster.agent_node()).min()
}
