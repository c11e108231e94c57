//! The decisions of a rolling restart: which server is next, when it may go, and what is a reason to stop.

use shared_cluster::quorum::{Quorum, Verdict};
use shared_cluster::server::ServerRow;
use shared_cluster::shell::is_plain;
use shared_cluster::wording::names;
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use super::process::{self, Process};
use crate::cluster::agent::Agent;
use crate::messages::connection::AgentKind;
use crate::model::Model;

/// The first version of Consul with `/v1/operator/raft/transfer-leader`.
const TRANSFER_SINCE: (u32, u32) = (1, 15);

/// How long another server must seem down before it stops the restart. Until then it may only be late with a report.
const BYSTANDER_DOWN_US: u64 = 3_000_000;
/// If no new process of a server is seen within this time after its restart command has exited, the server counts as
/// not restarted, and the rolling restart stops.
const UNCHANGED_US: u64 = 30_000_000;

/// The values of `--exec`, `--timeout` and `--trust-command`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestartOptions {
    /// Without a command, the operator restarts each server by hand.
    pub command: Option<String>,
    /// The limit of each step.
    pub limit_us: u64,
    /// Whether the end of the command counts as the restart of a server whose process cannot be observed.
    pub trusts_command: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollout {
    /// The servers that have not been restarted, each with whether it must have a vote.
    pending: Vec<(String, bool)>,
    /// The server that is being restarted, until it is back, and whether it must have a vote.
    current: Option<(String, bool)>,
    pub options: RestartOptions,
    /// The servers whose restart cannot be seen.
    trusted: Vec<String>,
    /// Whether the token's permission to transfer the leadership still has to be checked, because the restart will need
    /// it.
    pub needs_authorization: bool,
    /// The result of the last quorum check, unless something has happened since.
    quorum_check: Option<QuorumCheck>,
    /// Whether the restart command gets the terminal.
    pub is_attached: bool,
    /// The leader when the restart of `current` began. It must keep leading, and the `bystanders` must stay up.
    leader: Option<String>,
    bystanders: Vec<String>,
    has_transferred: bool,
    /// The process that the server being restarted had before its restart, if the console can observe it.
    process: Option<Process>,
    /// Whether `current` was seen stopped, or with a new process.
    has_restarted: bool,
    waiting_since: Option<WallTime>,
    unchanged_since: Option<WallTime>,
    bystander_down_since: Option<WallTime>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumCheck {
    Complete,
    /// Not all servers were confirmed, for this reason.
    Incomplete(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Move {
    /// Wait, for this reason.
    Wait(String),
    /// Check that the token may transfer the leadership later.
    Authorize,
    /// Check by new evidence that all servers follow the leader, since their reports may be from before one stopped.
    /// The result goes to [`Rollout::quorum_checked`].
    QuorumCheck,
    /// This server is back. If `was_seen` is false, the console has not seen its restart, and relies on the operator's
    /// word.
    Returned {
        node: String,
        was_seen: bool,
    },
    Transfer {
        to: String,
        id: String,
    },
    /// Restart this server. `is_leading` means that it still leads, because the leadership could not be transferred.
    Restart {
        node: String,
        address: String,
        is_leading: bool,
    },
    Done,
    Stop(String),
}

/// Why there can be no rolling restart.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("{}", t!("the voters are unknown: there must be a leader, and the token needs operator:read"))]
    VotersUnknown,
    #[error("{}", t!("with fewer than three voters, any restart loses the quorum"))]
    TooFewVoters,
    #[error("{}", t!("{name} is not a server in the Raft configuration", name = format!("{:?}", .0)))]
    NoServer(String),
    #[error("{}", t!("the server {name} is refused: its name is not a plain host name, or its address is not an IP address", name = format!("{:?}", .0)))]
    UnsafeName(String),
    #[error("{}", t!("a restart of {names} cannot be seen from here. Connect to each server, with --send-token or with --addr ssh://HOST --ssh-servers; or add --trust-command if the command returns only after the restart", names = .0))]
    OutOfSight(String),
    #[error("{}", t!("this needs an agent of that datacenter: give its address with --addr"))]
    OtherDatacenter,
}

fn host(row: &ServerRow) -> Option<String> {
    Some(row.address.parse::<std::net::SocketAddr>().ok()?.ip().to_string())
}

impl Rollout {
    /// Plans the restart of these servers, or of all servers if `nodes` is empty.
    pub fn plan(model: &Model, nodes: &[String], options: RestartOptions) -> Result<Self, PlanError> {
        if model.cluster.agent().is_some_and(Agent::is_remote) {
            return Err(PlanError::OtherDatacenter);
        }
        let peers = || model.cluster.servers.iter().filter(|row| row.in_raft);
        if peers().next().is_none() || !model.cluster.are_votes_known() {
            return Err(PlanError::VotersUnknown);
        }
        if let Some(unknown) = nodes.iter().find(|node| peers().all(|row| row.node != **node)) {
            return Err(PlanError::NoServer(unknown.clone()));
        }
        if Quorum::of(&model.cluster.servers).voters < 3 {
            return Err(PlanError::TooFewVoters);
        }
        let mut chosen: Vec<&ServerRow> = peers().filter(|row| nodes.is_empty() || nodes.contains(&row.node)).collect();
        if let Some(row) = chosen.iter().find(|row| !is_plain(&row.node) || host(row).is_none()) {
            return Err(PlanError::UnsafeName(row.name().to_owned()));
        }
        chosen.sort_by_key(|row| model.cluster.raft.leader_id() == Some(&row.id));
        // A server that is down does not count as unobservable yet, because it may come into sight while the restart
        // waits for it.
        let is_unseen = |row: &&&ServerRow| {
            !process::is_in_sight(model, &row.node) && (options.trusts_command || row.up != Some(false))
        };
        let mut trusted: Vec<String> = chosen.iter().filter(is_unseen).map(|row| row.node.clone()).collect();
        trusted.sort();
        if !trusted.is_empty() && !options.trusts_command {
            return Err(PlanError::OutOfSight(trusted.join(", ")));
        }
        let has_leader = chosen.iter().any(|row| model.cluster.raft.leader_id() == Some(&row.id));
        Ok(Self {
            needs_authorization: has_leader && version_without_transfer(model).is_none(),
            pending: chosen.into_iter().map(|row| (row.node.clone(), row.vote == Some(true))).collect(),
            current: None,
            options,
            trusted,
            quorum_check: None,
            is_attached: false,
            leader: None,
            bystanders: Vec::new(),
            has_transferred: false,
            process: None,
            has_restarted: false,
            waiting_since: None,
            unchanged_since: None,
            bystander_down_since: None,
        })
    }

    /// The servers that are still to be restarted, in the expected order.
    pub fn remaining(&self) -> Vec<String> {
        self.pending.iter().map(|(node, _)| node.clone()).collect()
    }

    /// Notes that the server of the last [`Move::Restart`] has been restarted.
    pub fn restarted(&mut self) {
        let Self { pending, current, .. } = self;
        pending.retain(|server| Some(server) != current.as_ref());
    }

    /// A warning that names the servers whose restart cannot be observed, and is taken on the operator's word.
    pub fn trust_warning(&self) -> Option<String> {
        let names = self.trusted.join(", ");
        (!names.is_empty()).then(|| t!("a restart of {names} cannot be seen from here: the command is trusted", names))
    }

    pub fn quorum_checked(&mut self, result: QuorumCheck) {
        self.quorum_check = Some(result);
    }

    pub fn saw_stopped(&mut self, node: &str) {
        self.has_restarted |= self.current.as_ref().is_some_and(|(current, _)| current == node);
    }

    /// Looks for the new process of the current server, also while its command runs.
    pub fn observe(&mut self, model: &Model) {
        let Some(((node, _), old)) = self.current.as_ref().zip(self.process.as_mut()) else { return };
        match Process::of(model, node) {
            Some(running) if running.replaces(old) => self.has_restarted = true,
            Some(running) => *old = running,
            None => self.unchanged_since = None,
        }
    }

    /// Decides the next move of the restart. It is called whenever no job runs.
    pub fn next(&mut self, model: &Model) -> Move {
        if self.needs_authorization {
            return Move::Authorize;
        }
        let waited_us = model.cluster.now.micros_since(*self.waiting_since.get_or_insert(model.cluster.now));
        let is_late = waited_us > self.options.limit_us;
        let wait = |why: String| {
            if is_late {
                return Move::Stop(t!("{why}, after {time}", why, time = format::age_whole(waited_us)));
            }
            Move::Wait(why)
        };
        if let Some(surprise) = self.surprise(model) {
            return Move::Stop(surprise);
        }
        let quorum_check = self.quorum_check.take();
        if let Some(why) = self.obstacle(model) {
            self.unchanged_since = None;
            return wait(why);
        }
        if let Some(next) = self.await_new_process(model, is_late) {
            return next;
        }
        match quorum_check {
            None => return Move::QuorumCheck,
            Some(QuorumCheck::Incomplete(why)) => return wait(why),
            Some(QuorumCheck::Complete) => {}
        }
        if let Some((node, _)) = self.current.take() {
            self.quorum_check = Some(QuorumCheck::Complete);
            return Move::Returned { node, was_seen: self.has_restarted };
        }
        self.waiting_since = None;
        self.begin_next(model)
    }

    /// Decides what to do while the restart command has exited but the server still has its old process: wait, since
    /// that process may stop at any moment, or give up after a time. `None` if there is no new process to wait for.
    fn await_new_process(&mut self, model: &Model, is_late: bool) -> Option<Move> {
        if self.process.is_none() || self.has_restarted {
            return None;
        }
        let (node, votes) = self.current.clone()?;
        let unchanged_us = model.cluster.now.micros_since(*self.unchanged_since.get_or_insert(model.cluster.now));
        if unchanged_us < UNCHANGED_US && !is_late {
            return Some(Move::Wait(t!("no new process of {node} was seen yet", node)));
        }
        let why = t!("{node} has not been restarted: no new process was seen", node);
        self.pending.insert(0, (node, votes));
        Some(Move::Stop(why))
    }

    fn begin_next(&mut self, model: &Model) -> Move {
        let leader = model.cluster.raft.leader_name().unwrap_or_default();
        let Some(next) = self.pending.iter().min_by_key(|(node, _)| node == leader).cloned() else { return Move::Done };
        let is_leading = next.0 == leader;
        if is_leading && version_without_transfer(model).is_none() {
            let is_fit = |row: &&ServerRow| row.node != leader && row.vote == Some(true) && is_healthy(row);
            let successor = model.cluster.servers.iter().filter(is_fit).min_by_key(|row| row.behind);
            return match successor {
                Some(row) if !self.has_transferred => {
                    self.has_transferred = true;
                    Move::Transfer { to: row.name().to_owned(), id: row.id.clone() }
                }
                _ => Move::Stop(t!("{leader} has kept the leadership", leader)),
            };
        }
        let Some(address) = model.cluster.servers.iter().find(|row| row.node == next.0).and_then(host) else {
            return Move::Stop(PlanError::UnsafeName(next.0).to_string());
        };
        let others = model.cluster.servers.iter().filter(|row| row.node != next.0 && row.up == Some(true));
        self.bystanders = others.map(|row| row.node.clone()).collect();
        self.leader = (!is_leading).then(|| leader.to_owned());
        self.process = Process::of(model, &next.0);
        self.unchanged_since = None;
        self.current = Some(next.clone());
        self.has_restarted = false;
        Move::Restart { node: next.0, address, is_leading }
    }

    /// A change of the cluster that the restart of the current server does not explain, and that stops the restart.
    fn surprise(&mut self, model: &Model) -> Option<String> {
        if !model.cluster.is_live() || model.cluster.is_catching_up() {
            return None;
        }
        let (current, _) = self.current.as_ref()?;
        let leader = if model.cluster.raft.has_leader() { model.cluster.raft.leader_name() } else { None };
        if let Some((before, now)) = self.leader.as_deref().zip(leader).filter(|(before, now)| before != now) {
            return Some(t!(
                "the leadership went from {before} to {now} during the restart of {current}",
                before,
                now,
                current
            ));
        }
        let is_down =
            |node: &&String| model.cluster.servers.iter().any(|row| row.node == **node && row.up == Some(false));
        let down = names(self.bystanders.iter().filter(is_down).map(String::as_str));
        self.bystander_down_since =
            if down.is_empty() { None } else { self.bystander_down_since.or(Some(model.cluster.now)) };
        let is_lasting =
            self.bystander_down_since.is_some_and(|since| model.cluster.now.micros_since(since) >= BYSTANDER_DOWN_US);
        is_lasting.then(|| t!("{down} failed during the restart of {current}", down, current))
    }

    /// Why no server may be restarted now, if that is so.
    fn obstacle(&self, model: &Model) -> Option<String> {
        let is_back =
            |(node, votes): &&(String, bool)| {
                model.cluster.servers.iter().any(|row| {
                    row.node == *node && row.in_raft && is_healthy(row) && (!votes || row.vote == Some(true))
                })
            };
        let missing =
            self.current.iter().chain(&self.pending).find(|server| !is_back(server)).map(|(node, _)| node.as_str());
        // Any other unhealthy server is an obstacle too, such as one that an earlier run has left behind.
        let missing = missing
            .or_else(|| model.cluster.servers.iter().find(|row| row.in_raft && !is_healthy(row)).map(ServerRow::name));
        let mut pending = self.pending.iter().map(|(node, _)| node);
        let unseen = pending.find(|node| !self.options.trusts_command && Process::of(model, node).is_none());
        match (model.cluster.verdict(), missing) {
            _ if !model.cluster.is_live() => Some(t!("no agent answers").to_owned()),
            (verdict, _) if verdict.has_writes() != Some(true) => Some(t!("there is no leader").to_owned()),
            (_, Some(node)) => Some(t!("{node} is not a healthy server yet", node)),
            _ if let Some(node) = unseen => Some(t!("the process of {node} is not known yet", node)),
            (Verdict::Ok(quorum), None) if quorum.spare() > 0 => None,
            _ => Some(t!("the cluster cannot lose a server").to_owned()),
        }
    }
}

fn is_healthy(row: &ServerRow) -> bool {
    row.up == Some(true) && row.progress.healthy != Some(false)
}

/// The version of the agent in use, if it is one of HashiCorp's that has no endpoint for a leadership transfer.
pub fn version_without_transfer(model: &Model) -> Option<&str> {
    model.cluster.agent().filter(|agent| agent.kind == Some(AgentKind::HashiCorp))?;
    let version = &model.cluster.identity()?.version;
    let mut numbers = version.split('.').map(|part| part.parse::<u32>().ok());
    ((numbers.next()??, numbers.next()??) < TRANSFER_SINCE).then_some(version)
}
