//! PURE: compares the servers that gossip knows with the Raft configuration, and returns the next change that brings
//! the two together: one at a time, and none that puts the quorum at risk.
//!
//! `autopilot` carries the changes out. A new server is added as a learner and promoted to voter once it has been
//! healthy for a while. Dead servers are removed by Consul's autopilot rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_store::command::FORMAT_MIN;
use shared_events::consul_server::{AclMode, CLUSTER_TAG, ConsulServer, DEV_TAG, JOINS_LOST, JOINS_NONE, JOINS_TAG};
use shared_events::{MemberState, MemberStatus, RaftPeer};
use shared_time::Moment;

use super::health::{AutopilotConfig, HealthHistory, LeaderView, server_of};

/// A server is removed once it has been dead for this long, so that a restarted server keeps its place.
///
/// Consul checks every ten seconds and removes the servers that are dead by then. Since it notices deaths and elections
/// late, a killed server has 5 to 27 seconds there. Quorate notices both at once, and so needs an explicit delay.
const DEAD_TIME_BEFORE_REMOVAL: Duration = Duration::from_secs(30);
/// How long a server that gossip reports as left keeps its place in Raft while it still answers there. The report may
/// be about an earlier server of that name, as when new servers join the clients of the old ones, and the server then
/// refutes it.
const REFUTATION_TIME_MAX: Duration = Duration::from_secs(5);
/// A server that something else removed and that goes on running is not added again for this long. Consul compares once
/// a minute, and then adds servers that are still there.
const READD_DELAY: Duration = Duration::from_secs(60);
/// When to plan again while a server waits for its promotion or removal.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Replaces [`RETRY_INTERVAL`] while a wiped voter catches up.
const RETURN_INTERVAL: Duration = Duration::from_millis(50);
/// Two members with one ID count as a copied data directory after this time. The delay is needed because a server that
/// was killed and came back under another name is listed twice until its death is noticed.
const DUPLICATE_TIME_MAX: Duration = Duration::from_secs(30);

/// A change of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a server as a learner, which receives the log and does not vote.
    AddLearner {
        id: String,
        name: String,
        address: String,
    },
    Promote {
        id: String,
        name: String,
    },
    /// The server has another address or name.
    Update {
        id: String,
        name: String,
        address: String,
    },
    Remove {
        id: String,
        name: String,
        reason: RemovalReason,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    Left,
    /// A voter has lost its log. It is added again as a new server.
    LostLog,
    /// Another server now has this server's name or address.
    Replaced,
    /// The server has been failed for [`DEAD_TIME_BEFORE_REMOVAL`].
    Dead,
    /// Gossip has not known the server for [`DEAD_TIME_BEFORE_REMOVAL`].
    Unknown,
}

/// Plans the changes of one leadership.
#[derive(Debug, Default)]
pub struct VoterPlanner {
    /// Since when each server has been dead, by server ID.
    dead_since: BTreeMap<String, Moment>,
    /// The time of each removal that this planner did not make, by server ID. Such a server is leaving, or an operator
    /// has removed it.
    removed_by_others: BTreeMap<String, Moment>,
    /// When Raft last refused to add each server.
    postponed: BTreeMap<String, Moment>,
    /// The Raft configuration that the previous plan was made for.
    peers: Vec<RaftPeer>,
    /// The names and addresses of the voters that were removed because they had lost their data. They get their votes
    /// back as soon as they have caught up, since a rolling restart stops the next server at that moment.
    wiped: BTreeSet<String>,
    /// The server whose removal was planned last.
    removing: Option<String>,
    /// The members that have the node ID of another server, by address, each with the time at which it was first seen.
    duplicates: BTreeMap<String, Moment>,
    /// The last warning about each subject, so that the same warning is not logged twice in a row.
    warned: BTreeMap<String, String>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub change: Option<Change>,
    /// The warnings for the caller to log.
    pub warnings: Vec<String>,
    /// When to plan again if neither members nor configuration change.
    pub retry_in: Option<Duration>,
}

impl VoterPlanner {
    /// Creates a planner that starts from the Raft configuration as it was before the election. A leader that leaves
    /// has its successor remove it before the first plan, and must not then be mistaken for a new server.
    pub fn new(inherited_peers: Vec<RaftPeer>) -> Self {
        Self { peers: inherited_peers, ..Self::default() }
    }

    pub fn plan(
        &mut self,
        now: Moment,
        config: &AutopilotConfig,
        leader: &LeaderView<'_>,
        members: &[MemberState],
        health: &HealthHistory,
    ) -> Plan {
        let mut plan = Plan::default();
        let mut servers: Vec<Server<'_>> =
            members.iter().filter_map(|member| Server::from_member(leader, members, member)).collect();
        self.forget_warnings(leader, &servers);
        self.update_duplicates(now, &servers, &mut plan.warnings);
        servers.retain(|server| !self.duplicates.contains_key(&server.address) && server.duplicate_of.is_none());
        self.update_dead(now, leader, &servers);
        self.update_removed_by_others(now, leader, &servers);
        let is_outside = |id: &str| leader.peers.iter().all(|peer| peer.id != id);
        self.postponed
            .retain(|id, _| is_outside(id) && servers.iter().any(|server| server.id == id && server.is_alive));
        servers.sort_by_key(|server| self.postponed.get(server.id).copied());
        plan.change = self.next_change(now, config, leader, &servers, health, &mut plan.warnings);
        self.removing = match &plan.change {
            Some(Change::Remove { id, .. }) => Some(id.clone()),
            _ => None,
        };
        self.update_wiped(leader, &servers, plan.change.as_ref());
        // Plan again soon while waiting for followers: a new leader has no answers yet, and their arrival may not wake
        // the caller.
        let is_waiting = !has_majority(leader, leader.peers.iter())
            || leader.followers.values().any(|follower| follower.has_lost_log)
            || leader.peers.iter().any(|peer| !peer.voter)
            || !self.dead_since.is_empty()
            || !self.duplicates.is_empty()
            || !self.postponed.is_empty()
            || !self.removed_by_others.is_empty();
        let interval = if self.wiped.is_empty() { RETRY_INTERVAL } else { RETURN_INTERVAL };
        plan.retry_in = (is_waiting || plan.change.is_some()).then_some(interval);
        plan
    }

    fn update_wiped(&mut self, leader: &LeaderView<'_>, servers: &[Server<'_>], change: Option<&Change>) {
        let voters = || leader.peers.iter().filter(|peer| peer.voter);
        let is_out = |server: &&Server<'_>| server.is_alive && voters().all(|peer| peer.id != server.id);
        self.wiped
            .retain(|key| servers.iter().filter(is_out).any(|server| server.name == key || server.address == *key));
        if let Some(Change::Remove { id, reason: RemovalReason::LostLog | RemovalReason::Replaced, .. }) = change {
            let removed = voters().filter(|peer| peer.id == *id);
            self.wiped.extend(removed.flat_map(|peer| [peer.node.clone(), peer.address.clone()]));
        }
    }

    /// Whether a learner gets a vote now.
    fn is_due(&self, now: Moment, config: &AutopilotConfig, health: &HealthHistory, server: &Server<'_>) -> bool {
        let was_voter = self.wiped.contains(server.name) || self.wiped.contains(&server.address);
        let time = if was_voter { Duration::ZERO } else { config.server_stabilization_time };
        !server.is_nonvoter && health.is_healthy_for(now, time, server.id)
    }

    /// Postpones the next attempt to add this server until all other changes are made. Returns true if the server was
    /// not postponed already.
    pub fn postpone(&mut self, now: Moment, id: &str) -> bool {
        self.postponed.insert(id.to_owned(), now).is_none()
    }

    fn next_change(
        &mut self,
        now: Moment,
        config: &AutopilotConfig,
        leader: &LeaderView<'_>,
        servers: &[Server<'_>],
        health: &HealthHistory,
        warnings: &mut Vec<String>,
    ) -> Option<Change> {
        if let Some(change) = self.remove_voter_without_log(leader, warnings) {
            return Some(change);
        }
        if !has_majority(leader, leader.peers.iter()) {
            return None;
        }
        if let Some(change) = self.remove_gone(now, config, leader, servers, warnings) {
            return Some(change);
        }
        for server in servers.iter().filter(|server| server.is_alive) {
            let id = server.id.to_owned();
            let name = server.name.to_owned();
            let address = server.address.clone();
            match leader.peers.iter().find(|peer| peer.id == server.id) {
                Some(peer) if peer.address != address || peer.node != name => {
                    return Some(Change::Update { id, name, address });
                }
                Some(peer) if !peer.voter && is_standby(leader, server) => {
                    let text = format!(
                        "{name} gets no vote until this server stops, since both have bootstrap set; to let both vote, \
                         remove that from the configuration of {name} and start it again"
                    );
                    self.warn(&id, text, warnings);
                }
                Some(peer) if !peer.voter && self.is_due(now, config, health, server) => {
                    return Some(Change::Promote { id, name });
                }
                Some(_) => {}
                None if self.removed_by_others.contains_key(server.id)
                    || matches!(server.joins, Some(JOINS_NONE | JOINS_LOST)) => {}
                None if self.postponed.get(server.id).is_some_and(|at| now.since(*at) < RETRY_INTERVAL) => {}
                None => match refusal(leader, servers, server) {
                    Some(why) => self.warn(&id, why, warnings),
                    None => return Some(Change::AddLearner { id, name, address }),
                },
            }
        }
        None
    }

    /// Forgets the warnings about servers that are gone. Warnings about the whole cluster have an empty subject, and
    /// are kept.
    fn forget_warnings(&mut self, leader: &LeaderView<'_>, servers: &[Server<'_>]) {
        let is_peer = |subject: &str| leader.peers.iter().any(|peer| peer.id == subject);
        let is_member = |subject: &str| servers.iter().any(|server| server.id == subject || server.address == subject);
        self.warned.retain(|subject, _| subject.is_empty() || is_peer(subject) || is_member(subject));
    }

    /// Adds the warning unless it was the last one about this subject.
    fn warn(&mut self, subject: &str, text: String, warnings: &mut Vec<String>) {
        if self.warned.insert(subject.to_owned(), text.clone()).as_ref() != Some(&text) {
            warnings.push(text);
        }
    }

    /// Plans the removal of a voter that has lost its log, if the others have a majority without it. Such a voter
    /// cannot vote safely, and holds up the others.
    fn remove_voter_without_log(&mut self, leader: &LeaderView<'_>, warnings: &mut Vec<String>) -> Option<Change> {
        let has_lost_log = |id: &str| leader.followers.get(id).is_some_and(|follower| follower.has_lost_log);
        let peer = leader.peers.iter().find(|peer| peer.voter && has_lost_log(&peer.id))?;
        let others = || leader.peers.iter().filter(|other| other.id != peer.id);
        if has_majority(leader, others()) && has_majority(leader, leader.peers.iter()) {
            return Some(removal(peer, RemovalReason::LostLog));
        }
        let voters = others().filter(|other| other.voter).count();
        let text = format!(
            "{} has lost its Raft log and cannot be removed: too few of the {voters} other voters answer; bring one of \
             them back, or stop all servers and recover with raft/peers.json, which raft/peers.info explains",
            peer.node
        );
        self.warn(&peer.id, text, warnings);
        None
    }

    /// Plans the removal of a server that left or was replaced, or of a dead one if few enough servers are dead.
    fn remove_gone(
        &mut self,
        now: Moment,
        config: &AutopilotConfig,
        leader: &LeaderView<'_>,
        servers: &[Server<'_>],
        warnings: &mut Vec<String>,
    ) -> Option<Change> {
        let mut dead = Vec::new();
        for peer in leader.peers.iter().filter(|peer| peer.id != leader.server_id) {
            let server = servers.iter().find(|server| server.id == peer.id);
            // Only a server outside the configuration can replace a peer. One that is in the configuration has merely
            // moved to that address.
            let is_new = |s: &Server<'_>| s.is_alive && !leader.peers.iter().any(|other| other.id == s.id);
            let replaces_peer = |s: &Server<'_>| is_new(s) && (s.address == peer.address || s.name == peer.node);
            let since = self.dead_since.get(&peer.id).copied().unwrap_or(now);
            let may_refute = answers(leader, peer) && now.since(since) < REFUTATION_TIME_MAX;
            let reason = match server {
                Some(server) if server.has_left && may_refute => continue,
                Some(server) if server.has_left => RemovalReason::Left,
                Some(server) if server.is_alive => continue,
                _ if servers.iter().any(replaces_peer) => RemovalReason::Replaced,
                Some(_) => RemovalReason::Dead,
                None => RemovalReason::Unknown,
            };
            match reason {
                RemovalReason::Left | RemovalReason::LostLog | RemovalReason::Replaced => {
                    let others = leader.peers.iter().filter(|other| other.id != peer.id);
                    if has_majority(leader, others) {
                        return Some(removal(peer, reason));
                    }
                }
                RemovalReason::Dead | RemovalReason::Unknown => {
                    dead.push((peer, reason, now.since(since) >= DEAD_TIME_BEFORE_REMOVAL));
                }
            }
        }
        if !config.cleanup_dead_servers {
            return None;
        }
        let voters = leader.peers.iter().filter(|peer| peer.voter).count();
        let dead_voters = dead.iter().filter(|(peer, ..)| peer.voter).count();
        let (peer, reason, _) = dead.iter().find(|(.., is_due)| *is_due)?;
        if voters.saturating_sub(dead_voters) < config.min_quorum || dead_voters > voters.saturating_sub(1) / 2 {
            let text =
                format!("{dead_voters} of {voters} voters are dead: not removing any, the quorum would be at risk");
            self.warn("", text, warnings);
            return None;
        }
        let others = leader.peers.iter().filter(|other| other.id != peer.id);
        has_majority(leader, others).then(|| removal(peer, *reason))
    }

    /// Records members that have the ID of another server. The original keeps its place in the configuration. The copy
    /// stays a duplicate for as long as it lives, even if the original is gone, because it does not know what the
    /// original has voted for and acknowledged since the copying.
    fn update_duplicates(&mut self, now: Moment, servers: &[Server<'_>], warnings: &mut Vec<String>) {
        let mut duplicates = BTreeMap::new();
        for Server { id, name, address, duplicate_of, .. } in servers.iter().filter(|server| server.is_alive) {
            let since = self.duplicates.get(address).copied();
            let is_copy = since.is_some_and(|since| now.since(since) >= DUPLICATE_TIME_MAX);
            if duplicate_of.is_some() || is_copy {
                duplicates.insert(address.clone(), since.unwrap_or(now));
            }
            if !is_copy {
                continue;
            }
            let Some(first) = duplicate_of else { continue };
            let text = format!(
                "{name} at {address} has the node ID {id} of {first}, which is alive and keeps its place: the data \
                 directory of {name} is a copy. Stop {name}, move the contents of its data directory aside and start \
                 it again: it then joins as a new server"
            );
            self.warn(address, text, warnings);
        }
        self.duplicates = duplicates;
    }

    fn update_removed_by_others(&mut self, now: Moment, leader: &LeaderView<'_>, servers: &[Server<'_>]) {
        let removed = self.peers.iter().filter(|old| !leader.peers.iter().any(|peer| peer.id == old.id));
        let by_others = removed.filter(|old| self.removing.as_ref() != Some(&old.id));
        self.removed_by_others.extend(by_others.map(|old| (old.id.clone(), now)));
        // Forget the removal of a server that is no longer alive, so that it is added again as soon as it is back.
        let is_alive = |id: &str| servers.iter().any(|server| server.id == id && server.is_alive);
        self.removed_by_others.retain(|id, at| now.since(*at) < READD_DELAY && is_alive(id));
        self.peers = leader.peers.to_vec();
    }

    fn update_dead(&mut self, now: Moment, leader: &LeaderView<'_>, servers: &[Server<'_>]) {
        let is_alive = |id: &str| servers.iter().any(|server| server.id == id && server.is_alive);
        let others = leader.peers.iter().filter(|peer| peer.id != leader.server_id);
        let dead = others.filter(|peer| !is_alive(&peer.id));
        let since = |id: &String| self.dead_since.get(id).copied().unwrap_or(now);
        self.dead_since = dead.map(|peer| (peer.id.clone(), since(&peer.id))).collect();
    }
}

/// A server of this datacenter, as gossip knows it.
struct Server<'a> {
    id: &'a str,
    name: &'a str,
    address: String,
    is_alive: bool,
    has_left: bool,
    is_nonvoter: bool,
    is_bootstrap: bool,
    is_dev: bool,
    is_quorate: bool,
    state_format: u32,
    has_acls: bool,
    acl_mode: Option<AclMode>,
    cluster: Option<&'a str>,
    /// For a server that has no cluster yet, the cluster that it found at its join addresses.
    joins: Option<&'a str>,
    /// The name of the member that holds this ID in the Raft configuration, if that is another one.
    duplicate_of: Option<&'a str>,
}

impl<'a> Server<'a> {
    /// Converts a member to a server. Returns `None` for clients, for servers of other datacenters and for servers
    /// without an ID.
    fn from_member(leader: &LeaderView<'_>, members: &'a [MemberState], member: &'a MemberState) -> Option<Self> {
        let server = ConsulServer::from_member(member)?;
        let tags = server.tags;
        if tags.datacenter != leader.datacenter || tags.id.is_empty() {
            return None;
        }
        let configured = leader.peers.iter().find(|peer| peer.id == tags.id).map_or("", |peer| &peer.address);
        let holder = server_of(members, tags.id, configured).map(|holder| &*holder.member.name);
        let tag = |name| member.tags.get(name).map(String::as_str).filter(|value| !value.is_empty());
        Some(Self {
            id: tags.id,
            name: &member.name,
            address: server.rpc_address(),
            is_alive: server.is_alive(),
            has_left: member.status == MemberStatus::Left,
            is_nonvoter: tags.is_nonvoter,
            is_bootstrap: tags.is_bootstrap,
            is_dev: member.tags.contains_key(DEV_TAG),
            is_quorate: tags.is_quorate,
            state_format: tags.state_format,
            has_acls: server.has_acls(),
            acl_mode: server.acl_mode(),
            cluster: tag(CLUSTER_TAG),
            joins: tag(JOINS_TAG),
            duplicate_of: holder.filter(|holder| *holder != member.name),
        })
    }
}

/// Returns the reason why a server must not be added to Raft, if there is one.
fn refusal(leader: &LeaderView<'_>, servers: &[Server<'_>], server: &Server<'_>) -> Option<String> {
    let name = server.name;
    if !server.is_quorate {
        return Some(format!(
            "not adding {name} to Raft: it is HashiCorp's Consul, which speaks another Raft protocol"
        ));
    }
    if server.state_format < FORMAT_MIN {
        return Some(format!(
            "not adding {name} to Raft: it runs a release before 0.7.0; upgrade {name} to the release of this server, \
             and take a running cluster through 0.7.0 first"
        ));
    }
    if server.state_format < leader.state_format {
        return Some(format!(
            "not adding {name} to Raft: it runs an earlier version, which cannot read the state of this cluster; \
             upgrade {name}"
        ));
    }
    let own = servers.iter().find(|own| own.id == leader.server_id);
    // A server before 0.8.0 does not say whether its ACLs are off by choice, so the leader's choice counts.
    let acl_mode = server.acl_mode.or(own.and_then(|own| own.acl_mode));
    if leader.has_bootstrapped_acls && !server.has_acls && acl_mode != Some(AclMode::Off) {
        return Some(format!(
            "not adding {name} to Raft: this cluster has ACLs, and {name} would give its keys and tokens to anybody; \
             set acl.enabled in the configuration of {name}, and start it again"
        ));
    }
    let own = own?;
    if let (Some(own), Some(other)) = (own.cluster, server.joins)
        && own != other
    {
        return Some(format!(
            "not adding {name} to Raft: its join addresses belong to the cluster {other}; to add it to this one, run \
             the command join between {name} and this server"
        ));
    }
    // A `-dev` server names only a `-dev` cluster, so it never gets a vote in a durable one.
    let has_named_cluster = own.cluster.is_some() && [server.cluster, server.joins].contains(&own.cluster);
    (server.is_dev != own.is_dev && !has_named_cluster).then(|| {
        format!(
            "not adding {name} to Raft: only one of it and this server runs with -dev; to add a durable server to a \
             -dev cluster, run the command join on it"
        )
    })
}

/// Whether a server is meant to replace the only voter, not to be a second one: both have `bootstrap`. With a vote, it
/// would take the quorum with it if it was started by mistake.
fn is_standby(leader: &LeaderView<'_>, server: &Server<'_>) -> bool {
    let is_only_voter = leader.peers.iter().filter(|peer| peer.voter).count() == 1;
    is_only_voter && leader.bootstrap && server.is_bootstrap && !server.is_dev
}

fn removal(peer: &RaftPeer, reason: RemovalReason) -> Change {
    Change::Remove { id: peer.id.clone(), name: peer.node.clone(), reason }
}

/// Whether more than half of the voters among `peers` answer. The leader counts as one that does.
fn has_majority<'a>(leader: &LeaderView<'_>, peers: impl Iterator<Item = &'a RaftPeer>) -> bool {
    let mut voters = 0;
    let mut answering = 0;
    for peer in peers.filter(|peer| peer.voter) {
        voters += 1;
        if answers(leader, peer) {
            answering += 1;
        }
    }
    answering > voters / 2
}

fn answers(leader: &LeaderView<'_>, peer: &RaftPeer) -> bool {
    let last_contact = leader.followers.get(&peer.id).and_then(|follower| follower.last_contact);
    peer.id == leader.server_id || last_contact.is_some_and(|age| age < leader.contact_age_max())
}

#[cfg(test)]
#[path = "voters_tests.rs"]
mod tests;
