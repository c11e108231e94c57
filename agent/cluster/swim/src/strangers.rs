//! Keeps strangers out of the pool: the servers of another cluster that has the same name of a datacenter.
//!
//! A server belongs to the cluster in its own tag; `cluster_choice` decides for a client. A stranger is not added, and
//! the state of its pool is not merged. `stranger_review` handles a listed member that turns out to be one. A join is
//! refused, and a client moves, only after a liveness check.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use shared_events::consul_server::{
    AWAITS_TAG, CLUSTER_TAG, DEV_TAG, JOINS_TAG, SNAPSHOT_TAG, ServerTags, UNASSIGNED_CLUSTER,
};
use shared_events::{MemberEvent, Pool};
use shared_time::Moment;

use super::admission::{Exchange, Rejection};
use super::codec::{Alive, State};
use super::identity::Event;
use super::join::JoinCause;
use super::liveness_check::Liveness;
use super::member::{Member, to_meta, to_tags};
use super::name::Name;
use super::{Output, Swim};

/// The cluster that a server announces. If two clusters have equally many servers, a client prefers the variant that is
/// declared later.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cluster {
    /// A server without Raft state, which every pool admits.
    New,
    /// A server before 0.4.0, which announces no cluster. A cluster with an ID has no such server.
    EarlierVersion,
    /// A server that announces no cluster ID: it is an upgraded server of a cluster that has no ID yet, or it has not
    /// received its cluster's ID. Only Raft can tell which cluster it belongs to.
    Unassigned,
    Consul,
    Id(String),
}

/// A server of this datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    pub name: Name,
    pub address: SocketAddr,
    pub node_id: String,
    pub cluster: Cluster,
    pub is_dev: bool,
    /// The server has `bootstrap` and no snapshot, so without state it founds an empty cluster.
    pub is_founder: bool,
}

impl Server {
    pub(super) fn replaces(&self, name: &str, address: SocketAddr) -> bool {
        *self.name == *name || self.address == address
    }
}

#[derive(Debug, Default)]
pub(super) struct Clusters {
    pub(super) own: Option<Cluster>,
    /// This client has started or moved, and has listed no server of its cluster since.
    pub(super) awaits_own_servers: bool,
    /// This client's cluster is one of `-dev` agents.
    pub(super) is_dev: bool,
    /// The other listed servers of this datacenter, by name.
    pub(super) servers: BTreeMap<Name, Server>,
}

impl Cluster {
    /// The value of the tag that announces a client's move to this cluster.
    pub(super) fn to_tag(&self) -> &str {
        match self {
            Self::Id(id) => id,
            Self::Consul => "consul",
            Self::New | Self::EarlierVersion | Self::Unassigned => "",
        }
    }

    pub(super) fn from_tag(value: &str) -> Self {
        [Self::Consul, Self::New].into_iter().find(|it| it.to_tag() == value).unwrap_or(Self::Id(value.to_owned()))
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::New => f.write_str("it is a -dev server"),
            Self::EarlierVersion => {
                f.write_str("it runs an earlier version without a cluster ID; if it belongs here, upgrade it")
            }
            Self::Unassigned => f.write_str("its cluster has no ID yet"),
            Self::Consul => f.write_str("it is a HashiCorp Consul server"),
            Self::Id(id) => write!(f, "its cluster ID is {id}"),
        }
    }
}

impl Swim {
    /// Announces the cluster ID of this server.
    pub(super) fn announce_cluster(&mut self, id: String, out: &mut Output) {
        self.config.tags.remove(JOINS_TAG);
        self.announce_tag(CLUSTER_TAG, Some(&id), out);
        self.clusters.own = Some(Cluster::Id(id));
        out.identity_changed = true;
    }

    /// Sets or removes a tag of this agent. Returns whether that has changed it.
    pub(super) fn announce_tag(&mut self, name: &str, value: Option<&str>, out: &mut Output) -> bool {
        if self.config.tags.get(name).map(String::as_str) == value || self.leave_phase.is_leaving() {
            return false;
        }
        self.config.tags.remove(name);
        self.config.tags.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        let Some(us) = self.members.get_mut(&self.me) else { return false };
        us.meta = to_meta(&self.config.tags).into();
        self.announce_alive(self.incarnation, out);
        self.notify_member(&self.me, self.provenance(Some(&self.me)), MemberEvent::Updated, out);
        true
    }

    /// Whether to process an alive message, as far as clusters are concerned. A server of another cluster is refused,
    /// unless it has the name and address of a listed member, whose record it must replace.
    pub(super) fn admits_cluster(&mut self, now: Moment, alive: &Alive<'_>, out: &mut Output) -> bool {
        let Some(server) = self.server_of(alive) else { return true };
        if !self.is_stranger(&server) || self.is_listed(&server) {
            return true;
        }
        // A server that this client may move to is not reported yet, since its cluster may be the successor of the
        // client's own. Otherwise the next review of the servers reports it.
        if !self.add_candidate(now, alive, &server) {
            self.reject(now, alive, &self.rejection(server), out);
        }
        false
    }

    /// The servers whose liveness decides about a join with this state. Empty if nothing has to be asked.
    pub(super) fn disputed_servers(&self, members: &[(Alive<'_>, State)], exchange: Exchange) -> Vec<Server> {
        let is_decided_here = match exchange {
            Exchange::OwnPreflight { .. } | Exchange::TheirJoin => true,
            Exchange::TheirPreflight { .. } => !self.is_server(),
            Exchange::OwnJoin | Exchange::AntiEntropy => false,
        };
        if !is_decided_here {
            return Vec::new();
        }
        self.with_own_servers(self.strangers_in(members, exchange).into_iter().map(|(_, server)| server).collect())
    }

    /// Refuses the state of another cluster's pool. Once the `liveness` of the disputed servers is known, a client may
    /// move to that cluster instead, and a server ignores those servers of the other cluster that are gone.
    pub(super) fn check_pool(
        &mut self,
        now: Moment,
        members: &[(Alive<'_>, State)],
        exchange: Exchange,
        liveness: Option<&Liveness>,
        out: &mut Output,
    ) -> Result<(), Rejection> {
        if let Some(liveness) = liveness {
            let cause = match exchange {
                Exchange::OwnPreflight { cause, .. } => cause,
                // An operator's join from a `-dev` cluster does not count: the user of a laptop must not move the
                // clients of a real cluster.
                Exchange::TheirPreflight { is_by_operator: true } if liveness.running.iter().all(|it| !it.is_dev) => {
                    JoinCause::Operator
                }
                _ => JoinCause::Routine,
            };
            self.choose_cluster(now, liveness, cause, out);
        }
        if let Some(peer) = self.awaiting_member(members) {
            self.meet_home(now, peer, out);
        }
        let mut outcome = Ok(());
        for (alive, server) in self.strangers_in(members, exchange) {
            let is_gone = liveness.is_some_and(|liveness| liveness.gone.contains(&server));
            if self.is_server() && is_gone && !has_sent_state(&server, members, exchange) {
                if outcome.is_ok() && self.is_only_out_of_reach(&server, members, liveness) {
                    outcome = Err(Rejection::OutOfReach { name: server.name.to_string() });
                }
                continue;
            }
            if self.is_own(&server) && self.config.pool == Pool::Lan {
                self.fire(now, Event::MeetsOriginal, &server.name, out);
            } else if let Some(peer) = self.join_address_of(&server, exchange) {
                self.meet_home(now, peer, out);
            }
            let is_candidate = self.add_candidate(now, alive, &server);
            let rejection = self.rejection(server);
            if liveness.is_some() || !is_candidate {
                self.reject(now, alive, &rejection, out);
            }
            outcome = Err(rejection);
        }
        outcome
    }

    /// The address of a living member in a peer's state whose cluster awaits this server.
    fn awaiting_member(&self, members: &[(Alive<'_>, State)]) -> Option<SocketAddr> {
        // Only a founder needs to decode the tags of all members.
        self.own_record().filter(|own| own.is_founder)?;
        let awaits = |alive: &Alive<'_>| to_tags(alive.meta).get(AWAITS_TAG).is_some_and(|name| **name == *self.me);
        members.iter().find(|(alive, state)| *state == State::Alive && awaits(alive)).map(|(alive, _)| alive.address)
    }

    /// Whether a stranger is silent, although the peer's state `members` lists it as alive. In the WAN pool a silent
    /// server counts as gone: that pool has no clients to take over, and suspects a member only after many seconds.
    fn is_only_out_of_reach(
        &self,
        server: &Server,
        members: &[(Alive<'_>, State)],
        liveness: Option<&Liveness>,
    ) -> bool {
        let is_silent = liveness.is_some_and(|liveness| liveness.silent.contains(server));
        let is_trusted = members.iter().any(|(alive, state)| alive.node == &*server.name && *state == State::Alive);
        is_silent && is_trusted && self.config.pool == Pool::Lan
    }

    /// The live strangers that mark a state as that of another cluster's pool. That is the case if the state has no
    /// server of our cluster, or if one of the strangers has sent it.
    fn strangers_in<'a>(&self, members: &'a [(Alive<'a>, State)], exchange: Exchange) -> Vec<(&'a Alive<'a>, Server)> {
        // A server's own join is not checked again: its preflight has found that the strangers are gone.
        if self.admission.policy.is_none() || (self.is_server() && exchange == Exchange::OwnJoin) {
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
            if server.cluster == Cluster::New && !self.is_other(&server) {
                continue;
            }
            let is_living = matches!(state, State::Alive | State::Suspect);
            // A server without a cluster ID may join us, but we must not join it: its clients would mistake our cluster
            // for their own.
            let may_be_member = server.cluster == Cluster::Unassigned && sender.is_none();
            let has_other_data = snapshot.is_some_and(|own| to_tags(alive.meta).get(SNAPSHOT_TAG) != Some(own));
            if is_living && sender.is_some() && self.may_be_original(&server) {
                originals.push((alive, server));
            } else if self.may_join(&server) && (!has_other_data || self.is_listed_in_its_cluster(&server)) {
                // For a client only a live server counts, since a pool that has moved on still lists the client's
                // former servers.
                has_own_server |= is_living || self.is_server();
            } else if alive.node == &*self.me && alive.address == self.config.address {
                has_predecessor |= is_living && server.cluster != Cluster::Consul;
            } else if is_living && !may_be_member && (self.is_server() || self.is_stranger(&server)) {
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
        let is_unasked = exchange == Exchange::TheirJoin && !self.join_targets.is_by_operator;
        let is_new = self.clusters.own.is_none() && members.iter().all(|(alive, _)| alive.node != &*self.me);
        self.config.tags.get(SNAPSHOT_TAG).filter(|_| is_unasked && is_new)
    }

    /// Updates the index of servers. It is called after each change of a member's address or tags.
    pub(super) fn index_server(&mut self, name: &Name) {
        let Some(member) = self.members.get(name) else { return };
        if self.admission.policy.is_none() {
            return;
        }
        let tags = to_tags(&member.meta);
        match self.server_of(&member.to_alive()).filter(|_| *name != self.me) {
            Some(server) => self.clusters.servers.insert(Name::clone(name), server),
            None => self.clusters.servers.remove(name),
        };
        self.note_announcements(name, &tags);
    }

    /// The cluster that these tags announce. `None` for clients, and for servers of other datacenters.
    pub(super) fn cluster_of(&self, tags: &BTreeMap<String, String>) -> Option<Cluster> {
        let policy = self.admission.policy.as_ref()?;
        let server = ServerTags::parse(tags).filter(|server| server.datacenter == policy.datacenter)?;
        match tags.get(CLUSTER_TAG) {
            _ if !server.is_quorate => Some(Cluster::Consul),
            None => Some(Cluster::EarlierVersion),
            Some(id) if id == UNASSIGNED_CLUSTER => Some(Cluster::Unassigned),
            Some(id) if id.is_empty() => Some(Cluster::New),
            Some(id) => Some(Cluster::Id(id.clone())),
        }
    }

    pub(super) fn server_of(&self, alive: &Alive<'_>) -> Option<Server> {
        // Without a policy, as in the simulation of large pools, no tags need to be decoded.
        self.admission.policy.as_ref()?;
        let tags = to_tags(alive.meta);
        let cluster = self.cluster_of(&tags)?;
        Some(Server {
            name: alive.node.into(),
            address: alive.address,
            node_id: tags.get("id").cloned().unwrap_or_default(),
            cluster,
            is_dev: tags.contains_key(DEV_TAG),
            is_founder: tags.contains_key("bootstrap") && !tags.contains_key(SNAPSHOT_TAG),
        })
    }

    pub(super) fn own_record(&self) -> Option<Server> {
        self.server_of(&self.members.get(&self.me)?.to_alive())
    }

    pub(super) fn is_in_dev_cluster(&self) -> bool {
        self.clusters.is_dev || self.config.tags.contains_key(DEV_TAG)
    }

    /// Whether the server is of our cluster, or of one that this agent may become part of.
    pub(super) fn may_join(&self, server: &Server) -> bool {
        match &self.clusters.own {
            Some(own) => *own == server.cluster,
            // A `-dev` server joins only a `-dev` cluster: as a voter, a laptop would put the quorum of a durable
            // cluster at risk.
            None if self.config.tags.contains_key(DEV_TAG) => server.is_dev,
            None => server.cluster != Cluster::Consul,
        }
    }

    /// Whether this server may be a copy of `server`: both have the same cluster and node ID, but different addresses.
    /// It is a copy if `server` still runs.
    fn may_be_original(&self, server: &Server) -> bool {
        let has_own_id = self.admission.policy.as_ref().is_some_and(|policy| policy.node_id == server.node_id);
        self.is_server() && self.is_own(server) && has_own_id && server.address != self.config.address
    }

    /// Whether a server of another cluster takes over the name of a former server, which is dead or hidden.
    pub(super) fn is_successor_of(&self, member: &Member, alive: &Alive<'_>) -> bool {
        let Some(former) = self.clusters.servers.get(&member.name) else { return false };
        let is_out = member.is_hidden || member.is_dead_or_left();
        let is_other = |server: Server| ![&server.cluster, &Cluster::New].contains(&&former.cluster);
        is_out && self.server_of(alive).filter(|server| server.cluster != Cluster::New).is_some_and(is_other)
    }

    pub(super) fn is_stranger(&self, server: &Server) -> bool {
        let is_laptop = server.is_dev && !self.is_in_dev_cluster();
        self.is_other(server) && (is_laptop || self.may_own_cluster_run())
    }

    pub(super) fn is_other(&self, server: &Server) -> bool {
        let may_be_own = match server.cluster {
            Cluster::New => !server.is_dev || self.is_in_dev_cluster(),
            Cluster::Unassigned => true,
            _ => self.is_own(server),
        };
        self.clusters.own.is_some() && !may_be_own
    }

    /// Whether a server of our own cluster may still run, which only a liveness check can rule out. Former servers with
    /// the same names can make gossip list all of ours as failed.
    pub(super) fn may_own_cluster_run(&self) -> bool {
        self.clusters.awaits_own_servers || self.own_servers().next().is_some() || !self.are_holders_replaced(&[])
    }

    /// Adds the servers that a client has to ask before it moves to one of the `strangers`.
    pub(super) fn with_own_servers(&self, mut strangers: Vec<Server>) -> Vec<Server> {
        if !strangers.is_empty() && !self.is_server() {
            strangers.extend(self.remaining_own_servers().cloned());
        }
        strangers
    }

    pub(super) fn rejection(&self, server: Server) -> Rejection {
        match &self.admission.policy {
            Some(policy) if policy.server && server.cluster == Cluster::Consul => {
                Rejection::ForeignServer { name: server.name.to_string(), datacenter: policy.datacenter.clone() }
            }
            _ if self.is_own(&server) => Rejection::Original { name: server.name.to_string() },
            _ => Rejection::OtherCluster(Box::new(server)),
        }
    }

    pub(super) fn is_server(&self) -> bool {
        self.admission.policy.as_ref().is_some_and(|policy| policy.server)
    }

    pub(super) fn is_own(&self, server: &Server) -> bool {
        self.clusters.own.as_ref() == Some(&server.cluster)
    }

    pub(super) fn is_listed(&self, server: &Server) -> bool {
        self.members.get(&server.name).is_some_and(|member| member.address == server.address)
    }

    /// Whether the listed member with the server's name and address is that server, and not its successor or
    /// predecessor.
    pub(super) fn is_listed_in_its_cluster(&self, server: &Server) -> bool {
        let listed = self.clusters.servers.get(&server.name);
        self.is_listed(server) && listed.is_some_and(|listed| listed.cluster == server.cluster)
    }

    pub(super) fn servers(&self) -> impl Iterator<Item = (&Member, &Server)> + Clone {
        self.clusters.servers.iter().filter_map(|(name, server)| Some((self.members.get(name)?, server)))
    }

    pub(super) fn living_servers(&self) -> impl Iterator<Item = (&Member, &Server)> + Clone {
        self.servers().filter(|(member, _)| !member.is_dead_or_left())
    }

    pub(super) fn own_servers(&self) -> impl Iterator<Item = (&Member, &Server)> {
        self.servers().filter(|(_, server)| self.is_own(server))
    }

    /// The servers of our cluster that have not left, including failed ones.
    pub(super) fn remaining_own_servers(&self) -> impl Iterator<Item = &Server> {
        self.own_servers().filter(|(member, _)| !member.has_left()).map(|(_, server)| server)
    }
}

/// Whether the server itself has answered this agent's preflight with the state `members`, which proves that it runs.
/// An agent that has got the address of a stopped server may list both itself and that server as alive.
fn has_sent_state(server: &Server, members: &[(Alive<'_>, State)], exchange: Exchange) -> bool {
    let is_at_join_address = matches!(exchange, Exchange::OwnPreflight { to, .. } if to == server.address);
    let shares_address = members
        .iter()
        .any(|(alive, state)| *state == State::Alive && alive.address == server.address && alive.node != &*server.name);
    is_at_join_address && !shares_address
}
