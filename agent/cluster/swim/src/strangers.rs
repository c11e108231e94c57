//! Keeps strangers out of the pool: the servers of another cluster that has the same name of a datacenter.
//!
//! A stranger is not added, and the state of its pool is not merged. A join is refused only after a liveness check,
//! since a pool lists its former servers as alive for a while. `stranger_review` keeps track of the strangers.

use shared_events::Pool;
use shared_events::consul_server::SNAPSHOT_TAG;
use shared_time::Moment;

use super::Swim;
use super::admission::{Exchange, Rejection};
use super::cluster::{Cluster, Server};
use super::codec::{Alive, State};
use super::identity::Conflict;
use super::liveness_check::{Asked, Liveness};
use super::member::{Member, to_tags};

impl Swim {
    /// Whether to process an alive message, as far as clusters are concerned. A server of another cluster is refused,
    /// unless it has the name and address of a listed member, whose record it must replace.
    pub(super) fn admits_cluster(&mut self, now: Moment, alive: &Alive<'_>) -> bool {
        let Some(server) = self.server_of(alive).filter(|server| self.choice.is_stranger(server)) else { return true };
        let is_listed = self.is_listed(&server);
        self.meet_stranger(now, alive, server);
        is_listed
    }

    /// Notes the strangers in a peer's state, and returns the servers whose liveness decides about a join with it.
    pub(super) fn meet_pool(&mut self, now: Moment, members: &[(Alive<'_>, State)], exchange: Exchange) -> Vec<Asked> {
        self.note_peer(now, members, exchange);
        let strangers = self.strangers_in(members, exchange);
        for (alive, server) in &strangers {
            self.meet_stranger(now, alive, server.clone());
        }
        if strangers.is_empty() || exchange == Exchange::AntiEntropy {
            return Vec::new();
        }
        self.servers_to_ask(strangers.into_iter().map(|(_, server)| server).collect(), true)
    }

    /// Refuses the state of another cluster's pool, unless the `liveness` of its servers shows that they are gone.
    pub(super) fn check_pool(
        &mut self,
        members: &[(Alive<'_>, State)],
        exchange: Exchange,
        liveness: Option<&Liveness>,
    ) -> Result<(), Rejection> {
        let mut outcome = Ok(());
        for (alive, server) in self.strangers_in(members, exchange) {
            let is_gone = liveness.is_some_and(|liveness| liveness.gone.contains(&server));
            if !is_gone || has_sent_state(&server, members, exchange) {
                if self.choice.is_own(&server) && self.config.pool == Pool::Lan {
                    self.choice.conflict = Some(Conflict::Copy(server.name.to_string()));
                }
                outcome = Err(self.rejection(server));
                continue;
            }
            // In the WAN pool a silent server counts as gone: that pool has no clients to take over, and suspects a
            // member only after many seconds.
            let is_silent = liveness.is_some_and(|it| it.silent.contains(&server)) && self.config.pool == Pool::Lan;
            if is_silent && members.contains(&(*alive, State::Alive)) {
                outcome = outcome.and(Err(Rejection::OutOfReach { name: server.name.to_string() }));
            }
        }
        outcome
    }

    /// The live strangers that mark a state as that of another cluster's pool. That is the case if the state has no
    /// server of our cluster, or if one of the strangers has sent it.
    fn strangers_in<'a>(&self, members: &'a [(Alive<'a>, State)], exchange: Exchange) -> Vec<(&'a Alive<'a>, Server)> {
        // An agent's own join is not checked again: its preflight has found that the strangers are gone.
        if self.admission.policy.is_none() || exchange == Exchange::OwnJoin {
            return Vec::new();
        }
        let sender = if let Exchange::OwnPreflight { to, .. } = exchange { Some(to) } else { None };
        let is_preflight = sender.is_some() || matches!(exchange, Exchange::TheirPreflight { .. });
        let snapshot = self.snapshot_at_stake(members, exchange);
        let mut has_own_server = false;
        let mut has_predecessor = false;
        let mut strangers = Vec::new();
        let mut originals = Vec::new();
        for (alive, state) in members {
            let Some(server) = self.server_of(alive) else { continue };
            if server.cluster == Cluster::New && !self.choice.is_stranger(&server) {
                continue;
            }
            let is_living = matches!(state, State::Alive | State::Suspect);
            // A server without a cluster ID may join us, but we must not join it: its clients would mistake our cluster
            // for their own.
            let may_be_member = server.cluster == Cluster::Unassigned && sender.is_none();
            let has_other_data = snapshot.is_some_and(|own| to_tags(alive.meta).get(SNAPSHOT_TAG) != Some(own));
            if is_living && sender.is_some() && self.may_be_original(&server) {
                originals.push((alive, server));
            } else if self.choice.may_join(&server) && (!has_other_data || self.is_listed_in_its_cluster(&server)) {
                // For a client only a live server counts, since a pool that has moved on still lists the client's
                // former servers.
                has_own_server |= is_living || self.is_server();
            } else if alive.node == &*self.me && alive.address == self.config.address {
                has_predecessor |= is_living && server.cluster != Cluster::Consul;
            } else if is_living && !may_be_member && (self.is_server() || self.choice.is_stranger(&server)) {
                strangers.push((alive, server));
            }
        }
        // A running server with our node ID, of which this server is a copy, counts as another cluster only if it is
        // the sole server: the copy would then lead too, and share its clients. Among several servers, Raft detects a
        // copy.
        if !has_own_server {
            strangers.append(&mut originals);
        }
        strangers.retain(|(_, server)| {
            let is_ours = has_own_server && sender != Some(server.address);
            let is_merged = if self.is_server() && server.cluster == Cluster::Consul {
                // Anti-entropy with a pool that lists a HashiCorp server goes on: the admission policy leaves that
                // server out, and the pool's clients may be ours.
                exchange == Exchange::AntiEntropy
            } else {
                // The state of a pool that mistakes this server for its predecessor is merged, since that pool sends
                // requests here until it has this server's new record.
                !is_preflight && (has_predecessor || self.is_listed(server))
            };
            !is_ours && !is_merged
        });
        strangers
    }

    /// The snapshot that this server waits to found a cluster from, if a pool that it was never part of joins it
    /// unasked. A leader of that pool would replace the snapshot by its own data.
    fn snapshot_at_stake(&self, members: &[(Alive<'_>, State)], exchange: Exchange) -> Option<&String> {
        let is_unasked = exchange == Exchange::TheirJoin && self.choice.join_addresses.named.is_none();
        let is_new = self.choice.own.is_none() && members.iter().all(|(alive, _)| alive.node != &*self.me);
        self.config.tags.get(SNAPSHOT_TAG).filter(|_| is_unasked && is_new)
    }

    /// Whether this server may be a copy of `server`: both have the same cluster and node ID, but different addresses.
    /// It is a copy if `server` still runs.
    fn may_be_original(&self, server: &Server) -> bool {
        let has_own_id = self.admission.policy.as_ref().is_some_and(|policy| policy.node_id == server.node_id);
        self.is_server() && self.choice.is_own(server) && has_own_id && server.address != self.config.address
    }

    /// Whether a server of another cluster takes over the name of a former server, which is dead or hidden.
    pub(super) fn is_successor_of(&self, member: &Member, alive: &Alive<'_>) -> bool {
        let Some(former) = self.servers.get(&member.name) else { return false };
        let is_out = member.is_hidden || member.is_dead_or_left();
        let is_other = |server: Server| ![&server.cluster, &Cluster::New].contains(&&former.cluster);
        is_out && self.server_of(alive).filter(|server| server.cluster != Cluster::New).is_some_and(is_other)
    }

    pub(super) fn rejection(&self, server: Server) -> Rejection {
        match &self.admission.policy {
            Some(policy) if policy.server && server.cluster == Cluster::Consul => {
                Rejection::ForeignServer { name: server.name.to_string(), datacenter: policy.datacenter.clone() }
            }
            _ if self.choice.is_own(&server) => Rejection::Original { name: server.name.to_string() },
            _ => Rejection::OtherCluster(Box::new(server)),
        }
    }
}

/// Whether the server itself has answered this agent's preflight with the state `members`, which proves that it runs.
/// An agent that has got the address of a stopped server may list both itself and that server as alive.
pub(super) fn has_sent_state(server: &Server, members: &[(Alive<'_>, State)], exchange: Exchange) -> bool {
    let is_at_join_address = matches!(exchange, Exchange::OwnPreflight { to, .. } if to == server.address);
    let shares_address = members
        .iter()
        .any(|(alive, state)| *state == State::Alive && alive.address == server.address && alive.node != &*server.name);
    is_at_join_address && !shares_address
}
