//! Gathers the pool's evidence for `identity`, and carries its decisions out.
//!
//! An agent without a cluster judges the listed servers after each input. One with a cluster judges only the servers
//! that have just answered a liveness check.

use std::collections::BTreeMap;
use std::time::Duration;

use shared_events::cluster_id::Kinship;
use shared_events::consul_server::{CLUSTER_TAG, DEV_TAG, JOINS_LOST, JOINS_NONE, JOINS_TAG, SNAPSHOT_TAG};
use shared_events::{MemberEvent, Pool};
use shared_time::Moment;

use super::admission::Exchange;
use super::cluster::{Cluster, Server, is_founder};
use super::codec::{Alive, State};
use super::deadlines::Timer;
use super::identity::choice::{ClusterChoice, Sighting};
use super::identity::rules::Agent;
use super::identity::{Identity, Membership, StartOver};
use super::join::JoinCause;
use super::liveness_check::Liveness;
use super::member::to_meta;
use super::push_pull::DialPurpose;
use super::strangers::has_sent_state;
use super::{Notice, Output, Swim};

/// How long a server searches for a cluster before it founds one. The time is long enough for agents that are started
/// together, and shorter than the time for which requests wait for a leader.
const SEARCH_TIME: Duration = Duration::from_secs(4);

impl Swim {
    /// Sets what the agent knows at its start. Call it after the admission policy is set, and before the first input.
    pub fn start_identity(&mut self, now: Moment, last: Option<Membership>, has_addresses: bool, out: &mut Output) {
        if last.is_none() && self.is_server() && !self.has_data() {
            self.deadlines.arm(Timer::Search, now + SEARCH_TIME);
        }
        self.choice = ClusterChoice::new(now, self.is_server(), self.config.tags.contains_key(DEV_TAG), last);
        self.choice.join_addresses.configured = has_addresses.then(BTreeMap::new);
        self.review_servers(now, out);
    }

    pub fn identity(&self) -> Identity {
        let other = self.choice.other.as_ref().map(|it| format!("{} at {}", it.name, it.address));
        // The command runs at the other end, since an agent without a leader could not resolve its token.
        let advise = |other| format!("if that cluster is meant, run `agent join {}` on {other}", self.config.address);
        Identity {
            decision: self.choice.decision,
            join_advice: other.as_ref().map(advise).unwrap_or_default(),
            other: other.unwrap_or_default(),
            conflict: self.choice.conflict.clone(),
            membership: self.choice.membership(),
            is_dev: self.choice.is_dev,
            strangers: self.reported_strangers(),
            clusters: self.clusters_at_join_addresses(),
        }
    }

    /// Whether this agent is a server with Raft state.
    pub(super) fn has_data(&self) -> bool {
        self.config.tags.get(CLUSTER_TAG).is_some_and(|id| !id.is_empty())
    }

    /// Announces the cluster ID of this server.
    pub(super) fn announce_cluster(&mut self, id: String, out: &mut Output) {
        self.config.tags.remove(JOINS_TAG);
        self.announce_tag(CLUSTER_TAG, &id, out);
        self.choice.own = Some(Cluster::Id(id));
        self.strangers = Default::default();
    }

    fn announce_tag(&mut self, name: &str, value: &str, out: &mut Output) {
        if self.config.tags.get(name).is_some_and(|known| known == value) || self.leave_phase.is_leaving() {
            return;
        }
        self.config.tags.insert(name.to_owned(), value.to_owned());
        let Some(us) = self.members.get_mut(&self.me) else { return };
        us.meta = to_meta(&self.config.tags).into();
        self.announce_alive(self.incarnation, out);
        self.notify_member(&self.me, self.provenance(Some(&self.me)), MemberEvent::Updated, out);
    }

    pub(super) fn remember_addresses(&mut self, now: Moment) {
        let choice = &self.choice;
        let runs =
            if self.is_server() { self.standing.has_leader } else { self.living_servers().any(|it| choice.is_own(it)) };
        let is_newcomer =
            |it: &&Server| it.cluster == Cluster::New || choice.join_addresses.newcomers.contains(&it.address);
        let newcomers = self.living_servers().filter(|it| !self.is_server() && !choice.is_own(it)).filter(is_newcomer);
        self.choice.join_addresses.newcomers = newcomers.map(|server| server.address).collect();
        let listed = self.own_servers().map(|server| server.address).collect();
        self.choice.remember_addresses(now, listed, runs);
    }

    /// Notes the cluster of a peer's state `members`, if the peer is at a join address.
    pub(super) fn note_peer(&mut self, now: Moment, members: &[(Alive<'_>, State)], exchange: Exchange) {
        let lists = |peer| members.iter().any(|(alive, _)| alive.address == peer);
        let (peer, named_at) = match (exchange, members, &self.choice.join_addresses.named) {
            (Exchange::OwnPreflight { to, cause: JoinCause::Configured }, ..) => (to, None),
            (Exchange::OwnPreflight { to, cause: JoinCause::Operator }, ..) => (to, Some(now)),
            (Exchange::TheirPreflight { is_by_operator: true }, [(sender, _)], _) => (sender.address, Some(now)),
            // The preflight of a client does not show its cluster, and its join does.
            (Exchange::TheirJoin, _, Some((peer, None, at))) if lists(*peer) => (*peer, Some(*at)),
            _ => return,
        };
        let living = members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let servers: Vec<Server> = living.filter_map(|(alive, _)| self.server_of(alive)).collect();
        let has_data = |server: &Server| matches!(server.cluster, Cluster::Id(_)) && !server.is_dev;
        let addresses = &mut self.choice.join_addresses;
        addresses.has_met_data |= servers.iter().any(|it| has_data(it) && has_sent_state(it, members, exchange));
        addresses.note(peer, named_at, &servers, self.choice.own.as_ref());
    }

    /// Applies the rules to the clusters of these running servers.
    pub(super) fn choose_cluster(&mut self, now: Moment, liveness: &Liveness, out: &mut Output) {
        let Some(agent) = self.agent_in_rules(liveness) else { return };
        let running: Vec<_> = liveness.running.iter().map(|server| self.sighting(now, server, liveness)).collect();
        match (agent, self.choice.choose(now, agent, &running)) {
            (Agent::EmptyServer { .. }, chosen) => self.announce_choice(chosen.as_ref(), out),
            (Agent::Server { .. }, Some(server)) => {
                let is_successor = self.choice.kinship_of(&server.cluster) == Kinship::Successor;
                let inherited = self.choice.inherited_by(&server.cluster, &running).unwrap_or_default();
                let inherited = is_successor.then_some(inherited);
                out.notices.push(Notice::StartOver(StartOver { peer: server.address, inherited }));
            }
            (Agent::Client { .. } | Agent::NewClient, Some(server)) => self.move_to(now, &server, &running, out),
            (_, None) => {}
        }
    }

    fn sighting(&self, now: Moment, server: &Server, liveness: &Liveness) -> Sighting {
        let is_original = |listed: &Server| self.choice.is_own(listed) && listed.node_id == server.node_id;
        Sighting {
            server: server.clone(),
            standing: liveness.standings.get(&server.address).cloned().unwrap_or_default(),
            // A server that is not recorded yet has been met by this very input.
            met_at: self.strangers.first_met_at(server).unwrap_or(now),
            is_namesake: self.servers.get(&server.name).is_some_and(is_original),
            is_copy: self.strangers.is_copy(server),
        }
    }

    /// Returns `None` if no rule applies: in the WAN pool, and while the cluster of a server has no ID.
    fn agent_in_rules(&self, liveness: &Liveness) -> Option<Agent> {
        let policy = self.admission.policy.as_ref().filter(|policy| policy.pool == Pool::Lan)?;
        let goes_first = |it: &Server| {
            it.cluster == Cluster::New
                && it.is_founder
                && it.is_dev == self.choice.is_dev
                && it.node_id < policy.node_id
        };
        let tags = &self.config.tags;
        let expects_others = !is_founder(tags) && !tags.contains_key(SNAPSHOT_TAG);
        let have_others_met_cluster = self.living_servers().all(|server| server.joins.is_some());
        let has_searched = self.deadlines.at(&Timer::Search).is_none();
        Some(match (policy.server, self.choice.own.is_some()) {
            (true, true) => Agent::Server { is_lone_founder: is_founder(tags) && self.own_servers().next().is_none() },
            (true, false) if self.has_data() => return None,
            (true, false) => Agent::EmptyServer {
                may_found: has_searched && !self.living_servers().any(goes_first),
                is_answered: self.choice.join_addresses.has_met_data && expects_others && have_others_met_cluster,
            },
            (false, false) => Agent::NewClient,
            (false, true) => Agent::Client {
                servers: self.choice.addresses.len(),
                is_answered: !self.is_lost(liveness),
                is_leaderless: self.own_servers().all(|server| liveness.shows_no_leader_at(server)),
            },
        })
    }

    /// Whether the check shows that no server of this client answers. A server may have been listed after the check
    /// began, and on a slow link the join of a restarted client takes longer than the check.
    fn is_lost(&self, liveness: &Liveness) -> bool {
        let is_joining =
            self.dials.values().any(|purpose| matches!(purpose, DialPurpose::Join { .. } | DialPurpose::Reconnect));
        self.own_servers().all(|server| liveness.gone.contains(server)) && !(is_joining && self.choice.expects_servers)
    }

    /// Tells the leaders which cluster may add this server. Every pool admits it, and may pass its record on.
    fn announce_choice(&mut self, chosen: Option<&Server>, out: &mut Output) {
        let value = match chosen.map(|server| &server.cluster) {
            Some(Cluster::Id(id)) => id,
            None if self.choice.join_addresses.has_met_data => JOINS_LOST,
            None if self.choice.join_addresses.configured.is_some() => JOINS_NONE,
            _ if self.config.tags.contains_key(JOINS_TAG) => "",
            _ => return,
        };
        self.announce_tag(JOINS_TAG, value, out);
    }

    fn move_to(&mut self, now: Moment, chosen: &Server, running: &[Sighting], out: &mut Output) {
        self.choice.move_to(now, chosen, running);
        // The former servers are hidden first, since the new ones refuse a push/pull that lists them as alive.
        self.hide_strangers(now, out);
        for server in running.iter().map(|it| &it.server).filter(|server| server.cluster == chosen.cluster) {
            if !self.living_servers().any(|listed| listed == server) {
                self.dial_push_pull(server.address, true, DialPurpose::Reconnect, out);
            }
        }
    }
}
