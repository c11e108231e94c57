//! The decisions of a rolling restart: which server is next, when it may go, and what is a reason to stop.

use serde::{Deserialize, Serialize};
use shared_cluster::diagnosis::names;
use shared_cluster::quorum::{Quorum, Verdict};
use shared_cluster::server::{ServerRow, settling_us};
use shared_text::{format, t};
use shared_time::WallTime;

use super::dialog::raft_servers::version_without_transfer;
use super::{Agent, Model};
use crate::connection::AgentId;
use crate::status::are_votes_known;

/// Another server is down, not only late with a report, after this time.
const TROUBLE_US: u64 = 3_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// The servers that have not been restarted, each with whether it must have a vote.
    pending: Vec<(String, bool)>,
    /// The server whose restart has begun last, until it is back.
    current: Option<(String, bool)>,
    /// The operator's command; without one, the operator restarts each server by hand.
    pub command: Option<String>,
    /// The limit of each step.
    pub limit_us: u64,
    /// The command gets the terminal.
    pub is_attached: bool,
    /// The leader and the other servers that were up when `current` began. They must stay as they are.
    leader: Option<String>,
    bystanders: Vec<String>,
    has_transferred: bool,
    /// The start of the process of `current` before its restart, if its agent reports that.
    started: Option<WallTime>,
    /// `current` was seen down or with a new process.
    has_restarted: bool,
    waiting_since: Option<WallTime>,
    steady_since: Option<WallTime>,
    trouble_since: Option<WallTime>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Move {
    /// For this reason.
    Wait(String),
    /// This server is back. Without `was_seen`, nothing has shown that it was away.
    Returned {
        node: String,
        was_seen: bool,
    },
    Transfer {
        to: String,
        id: String,
    },
    /// With `is_leading`, the leadership could not be transferred.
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
    #[error("{}", t!("with fewer than three voters the cluster can never lose one"))]
    TooFewVoters,
    #[error("{}", t!("{name} is no server of the Raft configuration", name = format!("{:?}", .0)))]
    NoServer(String),
    #[error("{}", t!("the server {name} is refused: its name is no plain host name, or its address no IP address", name = format!("{:?}", .0)))]
    UnsafeName(String),
}

/// Names come from gossip, and a command may hand them to another shell, as `ssh` does.
fn is_plain(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    name.len() <= 253 && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

fn host(row: &ServerRow) -> Option<String> {
    Some(row.address.parse::<std::net::SocketAddr>().ok()?.ip().to_string())
}

impl Rollout {
    /// For these servers, or for all if there are none.
    pub fn plan(model: &Model, nodes: &[String], command: Option<String>, limit_us: u64) -> Result<Self, PlanError> {
        let peers = || model.servers.iter().filter(|row| row.in_raft);
        if peers().next().is_none() || !are_votes_known(model) {
            return Err(PlanError::VotersUnknown);
        }
        if let Some(unknown) = nodes.iter().find(|node| peers().all(|row| row.node != **node)) {
            return Err(PlanError::NoServer(unknown.clone()));
        }
        if Quorum::of(&model.servers).voters < 3 {
            return Err(PlanError::TooFewVoters);
        }
        let mut chosen: Vec<&ServerRow> = peers().filter(|row| nodes.is_empty() || nodes.contains(&row.node)).collect();
        if let Some(row) = chosen.iter().find(|row| !is_plain(&row.node) || host(row).is_none()) {
            return Err(PlanError::UnsafeName(row.name().to_owned()));
        }
        chosen.sort_by_key(|row| model.raft.leader_id() == Some(&row.id));
        Ok(Self {
            pending: chosen.into_iter().map(|row| (row.node.clone(), row.vote == Some(true))).collect(),
            current: None,
            command,
            limit_us,
            is_attached: false,
            leader: None,
            bystanders: Vec::new(),
            has_transferred: false,
            started: None,
            has_restarted: false,
            waiting_since: None,
            steady_since: None,
            trouble_since: None,
        })
    }

    /// The servers that are still to be restarted, in the expected order.
    pub fn remaining(&self) -> Vec<String> {
        self.pending.iter().map(|(node, _)| node.clone()).collect()
    }

    /// The server that the last [`Move::Restart`] named has been restarted.
    pub fn restarted(&mut self) {
        let Self { pending, current, .. } = self;
        pending.retain(|server| Some(server) != current.as_ref());
    }

    /// Looks for a sign of the current restart, also while its command runs.
    pub fn observe(&mut self, model: &Model) {
        let Some((node, _)) = &self.current else { return };
        let is_away =
            |agent: &Agent| agent.lost_at.is_some() || self.started.is_some_and(|at| agent.started > Some(at));
        let is_up = model.servers.iter().any(|row| row.node == *node && is_healthy(row));
        self.has_restarted |= !is_up || agent_of(model, node).is_some_and(is_away);
    }

    /// Decides between two jobs.
    pub fn next(&mut self, model: &Model) -> Move {
        let waited_us = model.now.micros_since(*self.waiting_since.get_or_insert(model.now));
        if let Some(surprise) = self.surprise(model) {
            return Move::Stop(surprise);
        }
        let obstacle = self.obstacle(model);
        self.steady_since = self.steady_since.or(Some(model.now)).filter(|_| obstacle.is_none());
        let steady_us = self.steady_since.map_or(0, |since| model.now.micros_since(since));
        match obstacle {
            Some(why) if waited_us > self.limit_us => {
                return Move::Stop(t!("{why}, after {time}", why, time = format::age_whole(waited_us)));
            }
            Some(why) => return Move::Wait(why),
            None if steady_us < settling_us(&model.servers) => return Move::Wait(String::new()),
            None => {}
        }
        if let Some((node, votes)) = self.current.take() {
            if self.has_restarted || self.started.is_none() {
                return Move::Returned { node, was_seen: self.has_restarted };
            }
            let why = t!("{node} has not been restarted: its process is the same", node);
            self.pending.insert(0, (node, votes));
            return Move::Stop(why);
        }
        (self.waiting_since, self.steady_since) = (None, None);
        self.begin_next(model)
    }

    fn begin_next(&mut self, model: &Model) -> Move {
        let leader = model.raft.leader_name().unwrap_or_default();
        let Some(next) = self.pending.iter().min_by_key(|(node, _)| node == leader).cloned() else { return Move::Done };
        let is_leading = next.0 == leader;
        if is_leading && version_without_transfer(model).is_none() {
            let is_fit = |row: &&ServerRow| row.node != leader && row.vote == Some(true) && is_healthy(row);
            let successor = model.servers.iter().filter(is_fit).min_by_key(|row| row.behind);
            return match successor.filter(|_| !std::mem::replace(&mut self.has_transferred, true)) {
                Some(row) => Move::Transfer { to: row.name().to_owned(), id: row.id.clone() },
                None => Move::Stop(t!("{leader} has kept the leadership", leader)),
            };
        }
        let Some(address) = model.servers.iter().find(|row| row.node == next.0).and_then(host) else {
            return Move::Stop(PlanError::UnsafeName(next.0).to_string());
        };
        let others = model.servers.iter().filter(|row| row.node != next.0 && row.up == Some(true));
        self.bystanders = others.map(|row| row.node.clone()).collect();
        self.leader = Some(leader.to_owned()).filter(|_| !is_leading);
        self.started = agent_of(model, &next.0).filter(|agent| agent.lost_at.is_none()).and_then(|agent| agent.started);
        (self.current, self.has_restarted) = (Some(next.clone()), false);
        Move::Restart { node: next.0, address, is_leading }
    }

    /// Something that the restart of the current server does not explain.
    fn surprise(&mut self, model: &Model) -> Option<String> {
        let (current, _) = self.current.as_ref().filter(|_| model.is_live() && !model.is_catching_up())?;
        let leader = model.raft.leader_name().filter(|_| model.raft.has_leader());
        if let Some((before, now)) = self.leader.as_deref().zip(leader).filter(|(before, now)| before != now) {
            return Some(t!(
                "the leadership went from {before} to {now} during the restart of {current}",
                before,
                now,
                current
            ));
        }
        let is_down = |node: &&String| model.servers.iter().any(|row| row.node == **node && row.up == Some(false));
        let down = names(self.bystanders.iter().filter(is_down).map(String::as_str));
        self.trouble_since = self.trouble_since.or(Some(model.now)).filter(|_| !down.is_empty());
        let is_lasting = self.trouble_since.is_some_and(|since| model.now.micros_since(since) >= TROUBLE_US);
        is_lasting.then(|| t!("{down} failed during the restart of {current}", down, current))
    }

    /// Why no server may go now.
    fn obstacle(&self, model: &Model) -> Option<String> {
        let is_back = |(node, votes): &&(String, bool)| {
            model
                .servers
                .iter()
                .any(|row| row.node == *node && row.in_raft && is_healthy(row) && (!votes || row.vote == Some(true)))
        };
        let missing =
            self.current.iter().chain(&self.pending).find(|server| !is_back(server)).map(|(node, _)| node.as_str());
        // Also one that an earlier run has left behind.
        let missing =
            missing.or_else(|| model.servers.iter().find(|row| row.in_raft && !is_healthy(row)).map(ServerRow::name));
        match (model.verdict(), missing) {
            _ if !model.is_live() => Some(t!("no agent answers").to_owned()),
            (verdict, _) if verdict.has_writes() != Some(true) => Some(t!("there is no leader").to_owned()),
            (_, Some(node)) => Some(t!("{node} is not a healthy server yet", node)),
            (Verdict::Ok(quorum), None) if quorum.spare() > 0 => None,
            _ => Some(t!("the cluster cannot lose a server").to_owned()),
        }
    }
}

fn agent_of<'a>(model: &'a Model, node: &str) -> Option<&'a Agent> {
    (0..).zip(&model.agents).find(|(id, _)| model.node_of(AgentId(*id)) == node).map(|(_, agent)| agent)
}

fn is_healthy(row: &ServerRow) -> bool {
    row.up == Some(true) && row.progress.healthy != Some(false)
}

#[cfg(test)]
mod tests {
    use super::is_plain;

    #[test]
    fn only_plain_host_names_reach_a_command() {
        for name in ["srv-1", "node2_201", "a.example.com", "10.0.0.1"] {
            assert!(is_plain(name), "{name}");
        }
        for name in ["", "-oProxyCommand=x", ".", "a b", "a;b", "$(x)", "a\nb", "a@b", "a/b", "é"] {
            assert!(!is_plain(name), "{name}");
        }
    }
}
