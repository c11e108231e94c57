//! Decides which nodes may be members: Consul's rules for merging pools, and the rule that the living servers of a
//! datacenter are of one kind, HashiCorp's or ours. Agents of a release that is too old are kept out too.
//!
//! The state machine applies the policy before it adds or updates a member, and `join` before the agent joins.
//! A rejected member is reported once a minute and counted each time.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ipnet::IpNet;
use shared_events::consul_server::{OLDEST_PEER, ServerTags, is_client, is_too_old};
use shared_events::{MemberEvent, MemberReport, Pool, Provenance};
use shared_time::Moment;

use super::cluster::{Cluster, Server};
use super::codec::{Alive, State};
use super::identity::Conflict;
use super::join::JoinCause;
use super::liveness_check::Liveness;
use super::member::{Member, to_tags};
use super::{LogEvent, Notice, Output, Swim};

/// Limit on remembered reports.
const REPORTED_MAX: usize = 64;
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The local agent's properties that the rules compare with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdmissionPolicy {
    pub pool: Pool,
    pub name: String,
    pub node_id: String,
    pub datacenter: String,
    pub server: bool,
    /// Networks whose nodes may be members. Empty: all.
    pub allowed: Vec<IpNet>,
}

/// Why a node may not be a member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error(
        "Member '{name}' has conflicting node ID '{id}' with this agent's ID; where the data directory of one is a copy \
         of the other's, stop the copy, move the contents of its data directory aside and start it again"
    )]
    OwnNodeId { name: String, id: String },
    #[error("Member '{name}' has conflicting node ID '{id}' with member '{holder}'")]
    NodeIdInUse { name: String, id: String, holder: String },
    #[error("Member '{name}' has another node ID than the healthy node of that name at {owner}, which keeps the name")]
    NameReserved { name: String, owner: String },
    #[error("Member '{name}' part of wrong datacenter '{datacenter}'")]
    WrongDatacenter { name: String, datacenter: String },
    #[error("Member '{name}' part of wrong segment '{segment}' (expected '')")]
    WrongSegment { name: String, segment: String },
    #[error("Member '{name}' is not a server")]
    NotAServer { name: String },
    /// The address is in none of the permitted networks.
    #[error("{address} is not allowed")]
    ForbiddenAddress { name: String, address: IpAddr },
    /// A HashiCorp server in the datacenter of a Quorate server.
    #[error(
        "Member '{name}' is a HashiCorp Consul server of datacenter '{datacenter}', which can have one kind of server: \
         servers of Quorate need a datacenter of their own (-datacenter), or start this one as a client"
    )]
    ForeignServer { name: String, datacenter: String },
    #[error(
        "Member '{name}' runs a release of Quorate before {oldest}: upgrade all agents to {oldest} first, or stop all \
         agents and start them with the new release",
        oldest = OLDEST_PEER
    )]
    TooOld { name: String },
    #[error(
        "Member '{}' is a server of another cluster, and two clusters never merge: {}; to replace one cluster by the \
         other, stop all servers of the old one and run the command join on a new one with each client's address; to \
         add a server to the other cluster, move the contents of its data directory aside, and start it without \
         bootstrap",
        .0.name,
        .0.cluster
    )]
    OtherCluster(Box<Server>),
    /// This server's data directory is a copy of that of the pool's only server, which is still running.
    #[error("{}", Conflict::Copy(.name.clone()))]
    Original { name: String },
    /// A server that may be of another cluster does not answer, and its pool does not suspect it yet. If it has ended,
    /// a later attempt finds it suspect.
    #[error(
        "Member '{name}' may be a running server of another cluster: it does not answer, but its pool does not suspect it yet"
    )]
    OutOfReach { name: String },
}

/// The occasion of a push/pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exchange {
    /// The response to our own preflight, from the agent at `to`.
    OwnPreflight {
        to: SocketAddr,
        cause: JoinCause,
    },
    TheirPreflight {
        is_by_operator: bool,
    },
    OwnJoin,
    TheirJoin,
    AntiEntropy,
}

impl AdmissionPolicy {
    fn allows(&self, address: IpAddr) -> bool {
        self.allowed.is_empty() || self.allowed.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// Checks one member against the policy, with the checks and texts of Consul's LAN and WAN merge delegates. Consul
    /// 1.21 ignores case when it compares a name with its own. The rules about [`Rejection::ForeignServer`] and
    /// [`Rejection::TooOld`] are Quorate's.
    pub fn check(&self, name: &str, tags: &BTreeMap<String, String>) -> Result<(), Rejection> {
        let tag = |key: &str| tags.get(key).map_or("", String::as_str);
        let name = name.to_owned();
        let datacenter = tag("dc").to_owned();
        let server = ServerTags::parse(tags);
        if self.server && server.is_some_and(|server| !server.is_quorate) && datacenter == self.datacenter {
            return Err(Rejection::ForeignServer { name, datacenter });
        }
        // Other datacenters are called by Consul's RPC, so their release does not matter.
        if is_too_old(tags) && datacenter == self.datacenter {
            return Err(Rejection::TooOld { name });
        }
        if self.pool == Pool::Wan {
            return if server.is_some() { Ok(()) } else { Err(Rejection::NotAServer { name }) };
        }
        if !self.node_id.is_empty() && tag("id") == self.node_id && name != self.name {
            return Err(Rejection::OwnNodeId { name, id: self.node_id.clone() });
        }
        if (is_client(tags) || server.is_some()) && datacenter != self.datacenter {
            return Err(Rejection::WrongDatacenter { name, datacenter });
        }
        match tag("segment") {
            "" => Ok(()),
            segment => Err(Rejection::WrongSegment { segment: segment.to_owned(), name }),
        }
    }

    /// Checks the whole state of a push/pull, and rejects all of it if one member is inadmissible. Unlike in Consul,
    /// two other members with the same node ID are no reason for that: the pool has admitted both, and nobody could
    /// join it any more.
    fn check_all(&self, members: &[(Alive<'_>, State)]) -> Result<(), Rejection> {
        for (alive, state) in members.iter().filter(|(_, state)| *state != State::Left) {
            match self.check(alive.node, &to_tags(alive.meta)) {
                // A HashiCorp server among the members does not cause the whole state to be rejected here: `strangers`
                // decides which cluster the pool belongs to.
                Err(Rejection::ForeignServer { .. }) => {}
                // One forgotten agent must not prevent all joins, so it is only left out.
                Err(Rejection::TooOld { .. }) => {}
                // A dead member with this agent's node ID is this agent under an earlier name, or a stopped copy of it.
                // It is refused only if it comes back.
                Err(Rejection::OwnNodeId { .. }) if *state == State::Dead => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }
}

/// The policy and recent reports. Without a policy every node is admitted.
#[derive(Debug, Default)]
pub(super) struct AdmissionControl {
    pub(super) policy: Option<AdmissionPolicy>,
    reported: BTreeMap<String, Moment>,
}

impl AdmissionControl {
    fn is_reported(&self, now: Moment, name: &str) -> bool {
        self.reported.get(name).is_some_and(|at| now.since(*at) < REPORT_INTERVAL)
    }
}

impl Swim {
    /// Sets the policy, which applies to members that are added or change from now on.
    pub fn set_admission_policy(&mut self, policy: AdmissionPolicy) {
        self.admission.policy = Some(policy);
    }

    /// Whether to process an alive message. A listed member with unchanged tags has passed before.
    pub(super) fn admits(&mut self, now: Moment, alive: &Alive<'_>, out: &mut Output) -> bool {
        let Some(policy) = &self.admission.policy else { return true };
        if alive.node == &*self.me {
            return true;
        }
        let address = alive.address.ip();
        if !policy.allows(address) {
            self.reject(now, alive, &Rejection::ForbiddenAddress { name: alive.node.to_owned(), address }, out);
            return false;
        }
        if self.members.get(alive.node).is_some_and(|member| *member.meta == *alive.meta) {
            return true;
        }
        let tags = to_tags(alive.meta);
        let outcome = policy.check(alive.node, &tags).and_then(|()| self.check_catalog(alive, &tags));
        if !self.admits_cluster(now, alive) {
            return false;
        }
        outcome.inspect_err(|rejection| self.reject(now, alive, rejection, out)).is_ok()
    }

    /// Whether alive messages from this sender are processed. Consul: other messages are processed from any network.
    pub(super) fn admits_from(&mut self, from: SocketAddr, out: &mut Output) -> bool {
        let is_allowed = self.admission.policy.as_ref().is_none_or(|policy| policy.allows(from.ip()));
        if !is_allowed {
            self.counters.members_rejected += 1;
            out.notices.push(Notice::Log(LogEvent::SenderRejected { from }));
        }
        is_allowed
    }

    /// Whether to merge a peer's state.
    pub(super) fn check_merge(
        &mut self,
        now: Moment,
        members: &[(Alive<'_>, State)],
        exchange: Exchange,
        liveness: Option<&Liveness>,
        out: &mut Output,
    ) -> Result<(), Rejection> {
        if let Some(alive) = self.too_old_in(members) {
            let rejection = Rejection::TooOld { name: alive.node.to_owned() };
            self.reject(now, &alive, &rejection, out);
            return Err(rejection);
        }
        self.check_pool(members, exchange, liveness)?;
        let claim = self.check_claims(now, members, exchange, liveness, out);
        // Consul: the merge delegate checks joins. Other push/pulls are checked member by member.
        let is_join = matches!(exchange, Exchange::OwnJoin | Exchange::TheirJoin);
        let outcome = match &self.admission.policy {
            Some(policy) if is_join => policy.check_all(members),
            _ => claim,
        };
        if let Err(rejection) = &outcome {
            let name = rejection.name();
            if let Some((alive, _)) = members.iter().find(|(alive, _)| alive.node == name) {
                self.reject(now, alive, rejection, out);
            }
        }
        outcome
    }

    /// A living member that is too old, if nothing else in this state shows the cluster of its pool: neither a server
    /// nor this agent. After a stop of all agents, Consul's clients may still list them with their former release.
    fn too_old_in<'a>(&self, members: &[(Alive<'a>, State)]) -> Option<Alive<'a>> {
        let policy = self.admission.policy.as_ref()?;
        let living = members.iter().filter(|(_, state)| matches!(state, State::Alive | State::Suspect));
        let living = living.map(|(alive, _)| *alive);
        let is_us = |alive: &Alive<'_>| alive.node == &*self.me && alive.address == self.config.address;
        if living.clone().any(|alive| is_us(&alive) || self.server_of(&alive).is_some()) {
            return None;
        }
        let is_old =
            |alive: &Alive<'_>| matches!(policy.check(alive.node, &to_tags(alive.meta)), Err(Rejection::TooOld { .. }));
        // While the servers are down, a forgotten client must not keep the other clients from them.
        let are_all_old = living.clone().all(|alive| is_old(&alive));
        living.filter(is_old).find(|alive| are_all_old || ServerTags::parse(&to_tags(alive.meta)).is_some())
    }

    pub(super) fn reject(&mut self, now: Moment, alive: &Alive<'_>, rejection: &Rejection, out: &mut Output) {
        self.counters.members_rejected += 1;
        let stranger = match rejection {
            // Only the cluster is logged, since the refused side finds the next step in the error of its join.
            Rejection::OtherCluster(server) => Some(server.cluster.to_string()),
            // A HashiCorp server is reported as belonging to another cluster only once this server has a cluster. Until
            // then, gossip may still list the servers that this one replaces.
            Rejection::ForeignServer { .. } if self.choice.own.is_some() => Some(Cluster::Consul.to_string()),
            _ => None,
        };
        self.counters.strangers_refused += u64::from(stranger.is_some());
        if self.admission.is_reported(now, alive.node) {
            return;
        }
        let reported = &mut self.admission.reported;
        if reported.len() >= REPORTED_MAX {
            reported.retain(|_, at| now.since(*at) < REPORT_INTERVAL);
        }
        if reported.len() >= REPORTED_MAX {
            return;
        }
        reported.insert(alive.node.to_owned(), now);
        let reason = rejection.to_string();
        let name = alive.node.into();
        out.notices.push(Notice::Log(match (rejection, stranger) {
            (_, Some(reason)) => {
                LogEvent::Stranger { name: self.distinct_name(alive).into(), address: alive.address, reason }
            }
            (Rejection::ForbiddenAddress { address, .. }, _) => LogEvent::AddressRejected { name, address: *address },
            _ => LogEvent::Rejected { name, reason: rejection.clone() },
        }));
        let state = Member::new(alive, now).to_state(self.config.pool);
        let provenance = Provenance { reason: Some(reason), ..self.provenance(None) };
        out.notices.push(Notice::Member(MemberEvent::Rejected(MemberReport { state, provenance })));
    }

    /// The name of a refused node, with its address if the name alone would send an operator to a member.
    pub(super) fn distinct_name(&self, alive: &Alive<'_>) -> String {
        let is_namesake = self.members.get(alive.node).is_some_and(|member| member.address != alive.address);
        if is_namesake { format!("{}@{}", alive.node, alive.address.ip()) } else { alive.node.to_owned() }
    }
}

impl Rejection {
    pub fn name(&self) -> &str {
        match self {
            Self::OwnNodeId { name, .. }
            | Self::NodeIdInUse { name, .. }
            | Self::NameReserved { name, .. }
            | Self::WrongDatacenter { name, .. }
            | Self::WrongSegment { name, .. }
            | Self::NotAServer { name }
            | Self::TooOld { name }
            | Self::Original { name }
            | Self::OutOfReach { name }
            | Self::ForbiddenAddress { name, .. }
            | Self::ForeignServer { name, .. } => name,
            Self::OtherCluster(server) => &server.name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::packet::pack;
    use super::super::{Config, Input, VERSIONS};
    use super::*;
    use crate::codec::Message;

    fn tags(pairs: &str) -> BTreeMap<String, String> {
        let pair = |text: &str| text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        pairs.split_whitespace().filter_map(pair).collect()
    }

    #[track_caller]
    fn check(pool: Pool, server: bool, other: &str, expected: &str) {
        let name = "me".to_owned();
        let node_id = "id-1".to_owned();
        let policy = AdmissionPolicy { pool, name, node_id, datacenter: "dc1".to_owned(), server, allowed: Vec::new() };
        let message = policy.check("x", &tags(other)).err().map(|rejection| rejection.to_string()).unwrap_or_default();
        let fits = if expected.is_empty() { message.is_empty() } else { message.contains(expected) };
        assert!(fits, "{other}: {message:?}");
    }

    #[test]
    fn servers_of_one_datacenter_are_of_one_kind() {
        let theirs = "role=consul dc=dc1 port=8300 vsn=2 build=1.8.7:";
        for pool in [Pool::Lan, Pool::Wan] {
            check(pool, true, theirs, "is a HashiCorp Consul server of datacenter 'dc1'");
            check(pool, true, &format!("{theirs} impl=quorate-1"), "");
            check(pool, false, theirs, "");
        }
        check(Pool::Lan, true, "role=node dc=dc1", "");
        check(Pool::Wan, true, "role=consul dc=dc2 port=8300 vsn=2 build=1.8.7:", "");
    }

    #[test]
    fn a_release_is_too_old_only_in_the_own_datacenter() {
        let old = "role=consul port=8300 vsn=2 build=1.8.7: impl=quorate-0.6.0";
        check(
            Pool::Lan,
            true,
            &format!("{old} dc=dc1"),
            "before 0.7.0: upgrade all agents to 0.7.0 first, or stop all",
        );
        check(Pool::Wan, true, &format!("{old} dc=dc2"), "");
    }

    #[test]
    fn only_living_servers_of_the_other_kind_prevent_a_join() {
        let meta = super::super::member::to_meta(&tags("role=consul dc=dc1 port=8300 vsn=2 build=1.8.7:"));
        let theirs =
            Alive { incarnation: 1, node: "x", address: ([10, 0, 0, 2], 8301).into(), meta: &meta, versions: VERSIONS };
        for (state, is_refused) in
            [(State::Alive, true), (State::Suspect, true), (State::Dead, false), (State::Left, false)]
        {
            let mut swim = swim(&[]);
            let mut out = Output::default();
            assert_eq!(
                swim.check_merge(START, &[(theirs, state)], Exchange::TheirJoin, None, &mut out).is_err(),
                is_refused,
                "{state:?}"
            );
        }
    }

    #[test]
    fn only_a_living_member_with_the_own_node_id_prevents_a_join() {
        let meta = super::super::member::to_meta(&tags("role=node dc=dc1 id=id-1"));
        let address = ([10, 0, 0, 2], 8301).into();
        let named = |node| Alive { incarnation: 1, node, address, meta: &meta, versions: VERSIONS };
        let joins = |id: &str, state| {
            let name = "me".to_owned();
            let node_id = id.to_owned();
            let datacenter = "dc1".to_owned();
            let policy = AdmissionPolicy { pool: Pool::Lan, name, node_id, datacenter, server: false, allowed: vec![] };
            policy.check_all(&[(named("a"), state), (named("b"), state)]).is_ok()
        };
        assert!(joins("id-2", State::Alive) && joins("id-1", State::Dead) && !joins("id-1", State::Alive));
    }

    #[test]
    fn consuls_merge_rules_apply() {
        check(Pool::Lan, true, "role=node dc=dc2", "Member 'x' part of wrong datacenter 'dc2'");
        let server = "role=consul dc=dc2 port=8300 vsn=2 build=1.8.7:";
        check(Pool::Lan, false, server, "Member 'x' part of wrong datacenter 'dc2'");
        check(Pool::Lan, true, "role=node dc=dc1 id=id-1", "conflicting node ID 'id-1' with this agent's ID");
        check(Pool::Lan, true, "role=node dc=dc1 segment=a", "part of wrong segment 'a' (expected '')");
        check(Pool::Lan, true, "role=web", "");
        check(Pool::Wan, true, "role=node dc=dc2", "Member 'x' is not a server");
    }

    const START: Moment = Moment::from_micros(1_000_000);

    /// A server that admits nodes of these networks.
    fn swim(allowed: &[&str]) -> Swim {
        let config = Config {
            pool: Pool::Lan,
            name: "me".to_owned(),
            address: ([10, 0, 0, 1], 8301).into(),
            tags: BTreeMap::new(),
            timing: super::super::timing::Timing::lan(),
            encryption_bytes: 0,
            coordinates: false,
        };
        let mut swim = Swim::new(config, START, 7, &mut Output::default());
        let name = "me".to_owned();
        let node_id = String::new();
        let datacenter = "dc1".to_owned();
        let allowed = allowed.iter().map(|text| text.parse().expect("a network")).collect();
        let policy = AdmissionPolicy { pool: Pool::Lan, name, node_id, datacenter, server: true, allowed };
        swim.set_admission_policy(policy);
        swim.start_identity(START, None, false, &mut Output::default());
        swim
    }

    #[test]
    fn nodes_of_other_networks_are_neither_admitted_nor_heard() {
        let check = |from: [u8; 4], address: [u8; 4], expected: &str| {
            let mut swim = swim(&["10.1.0.0/16", "10.3.0.0/16"]);
            let mut out = Output::default();
            let alive =
                Alive { incarnation: 1, node: "x", address: (address, 8301).into(), meta: &[], versions: VERSIONS };
            let bytes = pack(&[Message::Alive(alive).to_bytes()], false);
            swim.handle(START, Input::Packet { from: (from, 8301).into(), bytes: &bytes }, &mut out);
            let told = out.notices.iter().find_map(|notice| match notice {
                Notice::Log(LogEvent::AddressRejected { address, .. }) => Some(format!("address {address}")),
                Notice::Log(LogEvent::SenderRejected { from }) => Some(format!("sender {from}")),
                _ => None,
            });
            assert_eq!(told.as_deref().unwrap_or_default(), expected, "{address:?} from {from:?}");
            let is_admitted = expected.is_empty();
            assert_eq!(
                (swim.members().count(), swim.stats().counters.members_rejected == 0),
                (1 + usize::from(is_admitted), is_admitted)
            );
        };
        check([10, 1, 0, 2], [10, 3, 0, 2], "");
        check([10, 1, 0, 2], [10, 2, 0, 2], "address 10.2.0.2");
        check([10, 2, 0, 2], [10, 1, 0, 2], "sender 10.2.0.2:8301");
    }

    #[test]
    fn rejected_member_is_counted_each_time_and_reported_once_a_minute() {
        let mut now = START;
        let mut swim = swim(&[]);
        let meta = super::super::member::to_meta(&tags("role=consul dc=dc1 port=8300 vsn=2 build=1.8.7:"));
        let address = ([10, 0, 0, 2], 8301).into();
        let stranger = Alive { incarnation: 1, node: "x", address, meta: &meta, versions: VERSIONS };
        let bytes = pack(&[Message::Alive(stranger).to_bytes()], false);
        let mut receive = |now| {
            let mut out = Output::default();
            swim.handle(now, Input::Packet { from: address, bytes: &bytes }, &mut out);
            let is_told = |notice: &&Notice| matches!(notice, Notice::Member(MemberEvent::Rejected(_)));
            (out.notices.iter().filter(is_told).count(), swim.stats().counters.members_rejected, swim.members().count())
        };
        assert_eq!(receive(now), (1, 1, 1));
        assert_eq!(receive(now), (0, 2, 1));
        now = now + REPORT_INTERVAL;
        assert_eq!(receive(now), (1, 3, 1));
    }
}
