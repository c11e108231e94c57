//! Shuts the agent down: decides whether it leaves the cluster first, then stops its parts in the reverse order of
//! `build`. The log has the decision and its reason.

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::time::Duration;

use agent_config::Config;
use agent_raft::{ChangeError, Operation};
use shared_events::consul_server::ConsulServer;
use shared_events::{AgentEvent, MemberStatus, RaftState, Role};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::build::Running;
use super::control::Refused;
use super::quorum::{LeaveImpact, Voters, leave_impact};

/// Time for the handlers of watches to end.
const WATCHERS_END: Duration = Duration::from_secs(3);
/// Time for the HTTP and DNS servers to finish their responses.
const EDGES_END: Duration = Duration::from_secs(3);
/// Replaces [`EDGES_END`] on a leader without a quorum, whose waiting writes cannot commit anyway.
const EDGES_END_WITHOUT_QUORUM: Duration = Duration::from_millis(200);
/// Time for the HTTP and DNS servers to close their sockets before a restart binds them again.
const LISTENERS_END: Duration = Duration::from_millis(200);
const PARTS_END: Duration = Duration::from_secs(5);
/// How long the shutdown waits for the agent's last event, and the events queued before it, to be published.
const LAST_EVENT_MAX: Duration = Duration::from_secs(1);
/// The time limit for the removal from the Raft configuration, as in Consul.
const REMOVAL_MAX: Duration = Duration::from_secs(5);
/// The longest time for which a leadership transfer may delay the stop. Raft has its own limit for a transfer, which
/// adapts to the network and the disk.
const TRANSFER_MAX: Duration = Duration::from_secs(5);
/// The most entries that a learner may lack to take over from the only voter.
const HEIR_LAG_MAX: u64 = 250;
/// The shortest duration of a client's leave, even if it knows no other member. Other members may still know the
/// client, and a second signal must arrive while it is still leaving. Consul's clients take 4 s.
const CLIENT_LEAVE_MIN: Duration = Duration::from_secs(1);

/// Why the agent shuts down.
#[derive(Debug)]
pub(super) enum Cause {
    Interrupt,
    Terminate,
    Leave {
        lose_quorum: bool,
        answer: oneshot::Sender<Result<(), Refused>>,
    },
    /// A task failed. The text has the task's name and the reason.
    Failure(String),
}

/// The exit code after a failure, and after a stop without a leave.
const STOPPED: u8 = 1;

/// The effect of a signal, with the reason.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Leave(String),
    Stop(String),
}

/// A signal that ends the agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StopSignal {
    /// SIGINT to an agent whose standard input is a terminal.
    CtrlC,
    /// SIGINT without a terminal, which is how Debian's `consul.service` stops and restarts an agent.
    Interrupt,
    Terminate,
}

/// Decides what a signal does. `has_peers`: this is a server, and its Raft configuration has others. Pure.
pub(super) fn decide(config: &Config, signal: StopSignal, has_peers: bool, impact: LeaveImpact) -> Decision {
    match (signal, config.skip_leave_on_interrupt) {
        (StopSignal::Terminate, _) if config.leave_on_terminate => {
            leave_if_safe(config, impact, "leave_on_terminate is true")
        }
        (StopSignal::Terminate, _) => Decision::Stop("leave_on_terminate is false".to_owned()),
        (_, Some(true)) => Decision::Stop("skip_leave_on_interrupt is true".to_owned()),
        (StopSignal::Interrupt, None) if has_peers => {
            Decision::Stop("this server has no terminal, and skip_leave_on_interrupt is not false".to_owned())
        }
        _ => leave_if_safe(config, impact, "received an interrupt"),
    }
}

fn leave_if_safe(config: &Config, impact: LeaveImpact, why: &str) -> Decision {
    match impact {
        LeaveImpact::LosesQuorum { .. } if config.server => {
            Decision::Stop(format!("{impact}; use the command leave with -lose-quorum to leave anyway"))
        }
        LeaveImpact::None if !config.server => Decision::Leave(why.to_owned()),
        _ => Decision::Leave(format!("{why}; {impact}")),
    }
}

impl Running {
    /// The effect of a leave on the quorum, with the voters that this agent knows.
    pub(super) fn leave_impact(&self) -> LeaveImpact {
        let Some(raft) = self.backend.status().raft else { return LeaveImpact::None };
        let members = self.lan.members().borrow().clone();
        let servers = members.iter().filter_map(ConsulServer::from_member);
        // A suspect server may have ended seconds ago, so the quorum must not depend on it.
        let alive = servers.filter(|server| server.member.status == MemberStatus::Alive);
        let alive: BTreeSet<_> = alive.map(|server| server.tags.id).collect();
        let voters: Vec<_> = raft.peers.iter().filter(|peer| peer.voter).collect();
        leave_impact(Voters {
            total: voters.len(),
            up: voters.iter().filter(|peer| alive.contains(&*peer.id)).count(),
            includes_self: voters.iter().any(|peer| self.server_id == peer.id),
        })
    }

    fn has_peers(&self) -> bool {
        self.backend.status().raft.is_some_and(|raft| raft.peers.iter().any(|peer| peer.id != self.server_id))
    }

    /// Leaves the Raft configuration and both gossip pools. If `rejoins` is set, the saved members are kept, so that
    /// the next start joins them again.
    async fn leave(&self, config: &Config, rejoins: bool) {
        match self.raft {
            Some(_) => tracing::info!(target: "agent.server", "server starting leave"),
            None => tracing::info!(target: "agent.client", "client starting leave"),
        }
        self.local.stop_sync().await;
        // The node ID of a passive agent may be that of another server.
        if !self.lan.identity().borrow().is_passive() {
            self.promote_heir().await;
            self.leave_raft().await;
        }
        if !rejoins {
            for pool in self.wan.iter().chain([&self.lan]) {
                pool.forget_members().await;
            }
        }
        if let Some(wan) = &self.wan {
            wan.leave().await;
        }
        if self.raft.is_some() {
            self.lan.leave().await;
            tokio::time::sleep(config.performance.leave_drain_time).await;
        } else {
            tokio::join!(self.lan.leave(), tokio::time::sleep(CLIENT_LEAVE_MIN));
        }
    }

    /// The learner that takes over from this server, if this is the only voter, and whether it has `bootstrap`.
    fn heir(&self) -> Option<(uuid::Uuid, bool)> {
        let raft = self.raft.as_ref()?;
        let state = raft.state().borrow().clone();
        if !state.peers.iter().filter(|peer| peer.voter).map(|peer| &peer.id).eq([&self.server_id]) {
            return None;
        }
        let mut learners = raft.reconfiguration().followers();
        learners
            .retain(|it| it.matched > state.commit.saturating_sub(HEIR_LAG_MAX) && raft.reconfiguration().answers(it));
        let members = self.lan.members().borrow().clone();
        let servers = members.iter().filter_map(ConsulServer::from_member);
        servers.filter(|server| server.is_alive() && !server.tags.is_nonvoter).find_map(|server| {
            let learner = learners.iter().find(|learner| learner.id.to_string() == server.tags.id)?;
            Some((learner.id, server.tags.is_bootstrap))
        })
    }

    /// Gives a learner a vote before the only voter leaves, so that the cluster does not end with this server.
    async fn promote_heir(&self) {
        let Some((raft, (heir, _))) = self.raft.as_ref().zip(self.heir()) else { return };
        match raft.reconfiguration().promote(heir).await {
            Ok(()) => {
                tracing::info!(target: "agent.server", id = %heir, "promoted a learner to take over from this server");
                let is_promoted = |state: &RaftState| state.peers.iter().filter(|peer| peer.voter).count() > 1;
                let _ = timeout(REMOVAL_MAX, raft.state().wait_for(is_promoted)).await;
            }
            Err(error) => tracing::error!(target: "agent.server", %error, "failed to promote a learner"),
        }
    }

    /// Removes this server from the Raft configuration. A leader first transfers its leadership. The only voter stays.
    async fn leave_raft(&self) {
        let Some(raft) = &self.raft else { return };
        let state = raft.state().borrow().clone();
        let is_listed = state.peers.iter().any(|peer| peer.id == self.server_id);
        let others = state.peers.iter().any(|peer| peer.id != self.server_id && peer.voter);
        if !is_listed || !others {
            return;
        }
        let removal = Operation::Remove(raft.id().as_u128());
        let removed = async {
            match raft.operate(removal, REMOVAL_MAX).await {
                // Retry a removal whose outcome is unknown: an election may have interrupted it, and a second removal
                // does no harm.
                Err(ChangeError::Unknown(_)) => raft.operate(removal, REMOVAL_MAX).await,
                result => result,
            }
        };
        match timeout(REMOVAL_MAX, removed).await {
            Ok(Ok(_)) => {
                raft.reconfiguration().disable_elections();
                tracing::info!(target: "agent.server", "this server is no longer part of the Raft configuration");
            }
            Ok(Err(error)) => tracing::error!(target: "agent.server", %error, "failed to remove ourself as raft peer"),
            Err(_) => tracing::error!(target: "agent.server", "failed to remove ourself as raft peer in time"),
        }
    }

    /// Transfers the leadership, so that the cluster does not have to wait for an election.
    async fn transfer_leadership(&self) {
        let Some(raft) = &self.raft else { return };
        let state = raft.state().borrow().clone();
        if state.role != Role::Leader || state.peers.iter().filter(|peer| peer.voter).count() < 2 {
            return;
        }
        match timeout(TRANSFER_MAX, raft.reconfiguration().transfer_leadership(None)).await {
            Ok(Ok(leader)) => tracing::info!(target: "agent.server", %leader, "transferred the leadership"),
            Ok(Err(error)) => tracing::warn!(target: "agent.server", %error, "cannot transfer the leadership"),
            Err(_) => tracing::warn!(target: "agent.server", "cannot transfer the leadership in time"),
        }
    }

    /// Stops all parts in order and returns the exit code.
    pub(super) async fn stop(self, code: u8, reason: &str, leaving: bool) -> u8 {
        tracing::info!(target: "agent", "Requesting shutdown");
        if !self.watchers.end(WATCHERS_END).await {
            tracing::warn!(target: "agent", "some handlers of watches did not end in time");
        }
        self.transfer_leadership().await;
        let _ = self.agent_events.try_send(AgentEvent::Stopping { reason: reason.to_owned(), leaving });
        // Wait until the last event is published, before the event streams end.
        let _ = timeout(LAST_EVENT_MAX, self.agent_events.closed()).await;
        let servers = [
            ("DNS", "tcp", &self.addresses.dns),
            ("DNS", "udp", &self.addresses.dns),
            ("HTTP", "tcp", &self.addresses.http),
            ("HTTPS", "tcp", &self.addresses.https),
        ];
        for (protocol, network, addresses) in servers {
            for address in addresses {
                tracing::info!(target: "agent", protocol, %address, network, "Stopping server");
            }
        }
        for (protocol, path) in &self.addresses.unix {
            tracing::info!(target: "agent", protocol, address = %path.display(), network = "unix", "Stopping server");
        }
        tracing::info!(target: "agent", "Waiting for endpoints to shut down");
        let has_lost_quorum =
            self.backend.status().raft.is_some_and(|raft| raft.role == Role::Leader && !raft.confirmed);
        let edges_end = if has_lost_quorum { EDGES_END_WITHOUT_QUORUM } else { EDGES_END };
        if !self.edges.end(edges_end).await {
            tracing::warn!(target: "agent", "some endpoints did not end in time");
        }
        tracing::info!(target: "agent", "Endpoints down");
        if !self.backend.end_sent_writes(edges_end).await {
            tracing::warn!(target: "agent", "some writes of other agents did not end in time");
        }
        let server = self.raft.is_some();
        if server {
            tracing::info!(target: "agent.server", "shutting down server");
        } else {
            tracing::info!(target: "agent.client", "shutting down client");
        }
        self.stop_engines().await;
        let down = if server { "consul server down" } else { "consul client down" };
        tracing::info!(target: "agent", "{down}");
        tracing::info!(target: "agent", "shutdown complete");
        tracing::info!(target: "agent", code, "Exit code");
        self.stream.end(PARTS_END).await;
        code
    }

    /// Stops all parts while the process runs on. A request that waits for the restart stays open.
    pub(super) async fn stop_for_restart(self) {
        self.edges.end(LISTENERS_END).await;
        self.watchers.end(WATCHERS_END).await;
        self.stop_engines().await;
        self.stream.end(PARTS_END).await;
    }

    /// Stops the workers, Raft, gossip and the RPC server.
    async fn stop_engines(&self) {
        let workers = self.workers.end(PARTS_END).await;
        if let Some(raft) = &self.raft {
            raft.shutdown().await;
        }
        let engines = self.engines.end(PARTS_END).await;
        let server = self.server.end(PARTS_END).await;
        if !(workers && engines && server) {
            tracing::warn!(target: "agent", "some tasks did not end in time");
        }
    }

    /// Shuts the agent down and returns its exit code. If the cause is a request to leave that is refused, answers the
    /// request and returns the agent as the error, so that it keeps running.
    pub(super) async fn end(self, config: &Config, cause: Cause) -> Result<u8, Box<Self>> {
        match cause {
            Cause::Interrupt | Cause::Terminate => {
                let interrupt = matches!(cause, Cause::Interrupt);
                let name = if interrupt { "interrupt" } else { "terminated" };
                tracing::info!(target: "agent", signal = name, "Caught");
                self.systemd.stopping();
                let is_replaced = config.bootstrap && self.heir().is_some_and(|(_, has_bootstrap)| has_bootstrap);
                let decision = if is_replaced {
                    Decision::Leave("another server with bootstrap replaces this one".to_owned())
                } else {
                    let signal = match cause {
                        Cause::Interrupt if std::io::stdin().is_terminal() => StopSignal::CtrlC,
                        Cause::Interrupt => StopSignal::Interrupt,
                        _ => StopSignal::Terminate,
                    };
                    decide(config, signal, self.has_peers(), self.leave_impact())
                };
                match decision {
                    Decision::Leave(why) => {
                        tracing::info!(target: "agent", "Gracefully shutting down agent...");
                        tracing::info!(target: "agent", "leaving the cluster: {why}");
                        // In Consul a server does not leave on SIGINT by default, and so rejoins its members at the
                        // next start. This server does leave, but must rejoin in the same way.
                        let rejoins =
                            is_replaced || (config.server && interrupt && config.skip_leave_on_interrupt.is_none());
                        self.leave(config, rejoins).await;
                        tracing::info!(target: "agent", "Graceful exit completed");
                        Ok(self.stop(0, name, true).await)
                    }
                    Decision::Stop(why) => {
                        tracing::info!(target: "agent", "Graceful shutdown disabled. Exiting");
                        tracing::info!(target: "agent", "stopping without leaving the cluster: {why}");
                        Ok(self.stop(STOPPED, name, false).await)
                    }
                }
            }
            Cause::Leave { lose_quorum, answer } => {
                let impact = self.leave_impact();
                if matches!(impact, LeaveImpact::LosesQuorum { .. }) && !lose_quorum {
                    tracing::warn!(target: "agent.server", "leave refused: {impact}");
                    let _ = answer.send(Err(Refused::LosesQuorum(impact)));
                    return Err(Box::new(self));
                }
                self.systemd.stopping();
                self.leave(config, false).await;
                let _ = answer.send(Ok(()));
                Ok(self.stop(0, "leave", true).await)
            }
            Cause::Failure(text) => {
                tracing::error!(target: "agent", error = text, "the agent cannot continue");
                self.systemd.stopping();
                Ok(self.stop(STOPPED, &text, false).await)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::StopSignal::{CtrlC, Interrupt, Terminate};
    use super::*;
    use crate::agent::dev_config;

    const LOST: LeaveImpact = LeaveImpact::LosesQuorum { remain: 2, up: 1, need: 2 };
    const SAFE: LeaveImpact = LeaveImpact::KeepsQuorum { remain: 2, up: 2, need: 2 };

    #[track_caller]
    fn check(change: impl FnOnce(&mut Config), signal: StopSignal, impact: LeaveImpact, leaves: bool, reason: &str) {
        let mut config = dev_config();
        config.leave_on_terminate = false;
        config.skip_leave_on_interrupt = None;
        change(&mut config);
        let decision = decide(&config, signal, impact == SAFE || impact == LOST, impact);
        assert_eq!(matches!(decision, Decision::Leave(_)), leaves, "{decision:?}");
        let (Decision::Leave(why) | Decision::Stop(why)) = decision;
        assert!(why.contains(reason), "{why}");
    }

    #[test]
    fn ctrl_c_leaves_unless_the_quorum_would_be_lost() {
        check(|_| (), CtrlC, LeaveImpact::OnlyVoter, true, "start it first");
        check(|_| (), CtrlC, SAFE, true, "keep a quorum");
        check(|_| (), CtrlC, LOST, false, "1 of them up, 2 needed");
    }

    #[test]
    fn an_interrupt_without_a_terminal_stops_a_server_that_has_peers() {
        check(|_| (), Interrupt, SAFE, false, "no terminal");
        check(|_| (), Interrupt, LeaveImpact::OnlyVoter, true, "start it first");
        check(|c| c.skip_leave_on_interrupt = Some(false), Interrupt, SAFE, true, "keep a quorum");
    }

    #[test]
    fn skip_leave_on_interrupt_never_permits_an_unsafe_leave() {
        check(|c| c.skip_leave_on_interrupt = Some(true), CtrlC, SAFE, false, "skip_leave_on_interrupt is true");
        check(|c| c.skip_leave_on_interrupt = Some(false), Interrupt, LOST, false, "no quorum");
    }

    #[test]
    fn terminate_leaves_only_if_configured() {
        check(|_| (), Terminate, LeaveImpact::OnlyVoter, false, "leave_on_terminate is false");
        check(|c| c.leave_on_terminate = true, Terminate, LeaveImpact::OnlyVoter, true, "leave_on_terminate is true");
    }

    #[test]
    fn a_client_always_leaves_on_interrupt() {
        check(|c| c.server = false, Interrupt, LeaveImpact::None, true, "received an interrupt");
    }
}
