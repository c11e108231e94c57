//! Keeps the Raft configuration in step with the servers in the pool while this server leads, and publishes the
//! servers' health.
//!
//! `voters` plans the changes and `health` assesses the servers. One task carries out one change at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_backend::calls::operator::AutopilotGet;
use agent_backend::{Backend, Error, ReadOptions};
use agent_gossip::{Gossip, NEW_LEADER};
use agent_raft::{ChangeError, Follower, Raft};
use agent_runtime::clock;
use agent_store::command::{AutopilotCommand, AutopilotFields};
use shared_events::{MemberState, RaftPeer, RaftState};
use tokio::time::sleep;
use uuid::Uuid;

use super::Duties;
use super::health::{AutopilotConfig, FollowerProgress, HealthHistory, LeaderView};
use super::voters::{Change, RemovalReason, VoterPlanner};

/// The pause after a failed change.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// How often the servers' health is assessed, as in Consul.
const HEALTH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Autopilot {
    pub raft: Raft,
    pub lan: Gossip,
    pub wan: Option<Gossip>,
    /// The autopilot settings from the agent's configuration. The first leader of a cluster writes them to the store,
    /// whose settings apply from then on.
    pub initial_config: AutopilotFields,
    /// `bootstrap` is set on this server.
    pub bootstrap: bool,
}

/// The state of one leadership.
struct Leadership {
    planner: VoterPlanner,
    health: HealthHistory,
    config: AutopilotConfig,
    /// The modify index of `config`.
    config_index: u64,
}

impl Autopilot {
    /// Fires a user event with the new leader's name, as Consul does. Clients log that event.
    pub(super) async fn announce_leader(&self, name: &str) {
        if let Err(error) = self.lan.fire(NEW_LEADER.to_owned(), name.as_bytes().to_vec()).await {
            tracing::warn!(target: "agent.server", error = %error, "failed to announce the new leader to the pool");
        }
    }

    /// Runs autopilot for one leadership. Returns only when gossip or Raft ends.
    pub(super) async fn run(&self, duties: &Duties, inherited_peers: Vec<RaftPeer>) {
        let mut members = duties.members.clone();
        let mut state = duties.raft.clone();
        let mut lost = self.raft.reconfiguration().lost_voters();
        let (config_index, config) = self.stored_config(&duties.backend).await;
        let planner = VoterPlanner::new(inherited_peers);
        let health = HealthHistory::default();
        let mut leadership = Leadership { planner, health, config, config_index };
        loop {
            let now_members = members.borrow_and_update().clone();
            let now = state.borrow_and_update().clone();
            lost.mark_unchanged();
            let pause = match self.step(duties, &mut leadership, &now, &now_members).await {
                Ok(retry_in) => retry_in.unwrap_or(HEALTH_INTERVAL),
                Err(error) => {
                    tracing::error!(target: "agent.server", %error, "failed to change the Raft configuration, trying again");
                    RETRY_INTERVAL
                }
            };
            let is_changed = |s: &RaftState| s.peers != now.peers;
            tokio::select! {
                changed = members.changed() => if changed.is_err() { return },
                changed = state.wait_for(is_changed) => if changed.is_err() { return },
                changed = lost.changed() => if changed.is_err() { return },
                (index, config) = next_config(&duties.backend, leadership.config_index) => {
                    (leadership.config_index, leadership.config) = (index, config);
                    tracing::info!(target: "agent.server.autopilot", ?config, "the autopilot configuration has changed");
                }
                () = sleep(pause) => {}
            }
        }
    }

    /// Reads the settings from the store with the index of the answer, after writing the initial ones if there are
    /// none.
    async fn stored_config(&self, backend: &Backend) -> (u64, AutopilotConfig) {
        loop {
            let failure = match read_config(backend, 0).await {
                Ok(Some(found)) => return found,
                Ok(None) => {
                    let initial = AutopilotCommand::Cas { fields: self.initial_config.clone(), index: 0 };
                    backend.write(initial.into()).await.err()
                }
                Err(failure) => Some(failure),
            };
            if let Some(error) = failure {
                tracing::debug!(target: "agent.server.autopilot", %error, "failed to read the autopilot configuration, trying again");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Publishes the servers' health and makes the next change, if any. Returns when to plan again.
    async fn step(
        &self,
        duties: &Duties,
        leadership: &mut Leadership,
        state: &RaftState,
        members: &[MemberState],
    ) -> Result<Option<Duration>, ChangeError> {
        let raft = self.raft.reconfiguration();
        let progress = |follower: &Follower| FollowerProgress {
            matched: follower.matched,
            matched_term: follower.matched_term,
            last_contact: follower.last_contact,
            has_lost_log: follower.has_lost_log,
        };
        let followers: BTreeMap<String, FollowerProgress> =
            raft.followers().iter().map(|follower| (follower.id.to_string(), progress(follower))).collect();
        let view = LeaderView {
            server_id: &duties.server_id,
            datacenter: &duties.datacenter,
            bootstrap: self.bootstrap,
            term: state.term,
            state_format: self.raft.store().format(),
            has_bootstrapped_acls: self.raft.store().has_bootstrapped_acls(),
            last_log: state.last_log,
            heartbeat: raft.heartbeat_interval(),
            peers: &state.peers,
            followers: &followers,
        };
        let Leadership { planner, health, config, .. } = leadership;
        let assessed = health.assess((clock::now(), clock::wall()), config, &view, members);
        duties.backend.publish_health(state.term, assessed);
        raft.finish_change().await?;
        let plan = planner.plan(clock::now(), config, &view, members, health);
        for warning in plan.warnings {
            tracing::error!(target: "agent.server", "{warning}");
        }
        if let Some(change) = plan.change {
            self.carry_out(change, planner, &duties.datacenter).await?;
        }
        Ok(plan.retry_in)
    }

    async fn carry_out(&self, change: Change, planner: &mut VoterPlanner, datacenter: &str) -> Result<(), ChangeError> {
        let raft = self.raft.reconfiguration();
        let parsed = |id: &str| id.parse::<Uuid>().map_err(|_| ChangeError::Refused(format!("invalid server ID {id}")));
        match change {
            Change::AddLearner { id, name, address } => {
                let added = raft.add_learner(parsed(&id)?, &name, &address).await;
                if let Err(ChangeError::Refused(reason)) = &added
                    && planner.postpone(clock::now(), &id)
                {
                    tracing::warn!(target: "agent.server", "{reason}");
                }
                added?;
                tracing::info!(target: "agent.server.raft", command = "AddNonvoter", server_id = %id, server_addr = %address, "updating configuration");
                tracing::info!(target: "agent.server.raft", peer = %id, "added peer, starting replication");
            }
            Change::Promote { id, name } => {
                tracing::info!(target: "agent.server.autopilot", %id, %name, "Promoting server to voter");
                raft.promote(parsed(&id)?).await?;
            }
            Change::Update { id, name, address } => {
                tracing::info!(target: "agent.server.raft", server_id = %id, %name, server_addr = %address, "updating the address or name of a server");
                raft.set_name_and_address(parsed(&id)?, &name, &address).await?;
            }
            Change::Remove { id, name, reason } => {
                match reason {
                    RemovalReason::LostLog => {
                        tracing::warn!(target: "agent.server", server = %name, "removing server that has lost its Raft log, it is added again")
                    }
                    RemovalReason::Left => {
                        tracing::info!(target: "agent.server", server = %name, "removing server by ID")
                    }
                    RemovalReason::Replaced => {
                        tracing::info!(target: "agent.server", server = %name, "removing server, another one has its name or address")
                    }
                    RemovalReason::Unknown => {
                        tracing::info!(target: "agent.server.autopilot", %id, "Attempting removal of stale server")
                    }
                    RemovalReason::Dead => {
                        tracing::info!(target: "agent.server.autopilot", %name, "Attempting removal of failed server node")
                    }
                }
                raft.remove(parsed(&id)?).await?;
                tracing::info!(target: "agent.server.raft", peer = %id, "removed peer, stopping replication");
                if reason == RemovalReason::Dead {
                    self.force_leave(name, datacenter).await;
                }
            }
        }
        Ok(())
    }

    /// Forces a server that was removed from Raft to the status left, in the LAN and the WAN pool, as Consul does.
    async fn force_leave(&self, name: String, datacenter: &str) {
        if let Err(error) = self.lan.force_leave(name.clone(), false).await {
            tracing::warn!(target: "agent.server.autopilot", %name, ?error, "failed to force the removed server out of the pool");
        }
        if let Some(wan) = &self.wan {
            // The error is ignored, because the server may never have been in the WAN pool.
            let _ = wan.force_leave(format!("{name}.{datacenter}"), false).await;
        }
    }
}

/// Waits until the settings have another modify index than `index`.
async fn next_config(backend: &Backend, index: u64) -> (u64, AutopilotConfig) {
    loop {
        match read_config(backend, index).await {
            Ok(Some(found)) if found.0 != index => return found,
            Ok(_) => {}
            Err(_) => sleep(RETRY_INTERVAL).await,
        }
    }
}

/// Reads the autopilot settings with a blocking query. Returns the unchanged settings if the query times out.
async fn read_config(backend: &Backend, index: u64) -> Result<Option<(u64, AutopilotConfig)>, Error> {
    let options = ReadOptions { min_index: index, ..ReadOptions::default() };
    let reply = backend.call(AutopilotGet, options).await?;
    // Return the reply's index. The entry's own index is lower after a restore, so the next query would not wait.
    Ok(reply.answer.map(|entry| (reply.index, to_config(&entry.fields))))
}

fn to_config(fields: &AutopilotFields) -> AutopilotConfig {
    AutopilotConfig {
        cleanup_dead_servers: fields.cleanup_dead_servers,
        last_contact_threshold: fields.last_contact_threshold,
        max_trailing_logs: fields.max_trailing_logs,
        min_quorum: usize::try_from(fields.min_quorum).unwrap_or(usize::MAX),
        server_stabilization_time: fields.server_stabilization_time,
    }
}
