//! Two agents that claim one name or one node ID.
//!
//! The member that is listed keeps them, and the newcomer is passive. After a while it asks the pool who owns its name,
//! and has to stop if it loses that vote, unless it is a server with state.
//!
//! A server that has just started lists nobody, so there the catalog decides who keeps a name.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use shared_events::consul_server::is_client;
use shared_events::{MemberEvent, MemberReport, MemberStatus, NameHolder, Pool};
use shared_time::Moment;

use super::admission::{Exchange, Rejection};
use super::codec::{Alive, State, ip_bytes, to_ip};
use super::deadlines::Timer;
use super::identity::Conflict;
use super::liveness_check::{Asked, Liveness};
use super::member::{Member, to_tags};
use super::msgpack::{DecodeError, Reader, Writer};
use super::name::Name;
use super::query::{INTERNAL_PREFIX, QueryParams, QueryPurpose, QueryResult};
use super::transitions::is_same_node;
use super::{LogEvent, Notice, Output, Swim};

/// First byte of a vote's payload.
const CONFLICT_RESPONSE: u8 = 6;
/// Minimum time between two reports of one claim, and between two votes.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// After a move to a new address, push/pulls run this many times as often until the others accept it.
const MOVED_PUSH_PULL_SPEEDUP: u32 = 10;
/// The minimum age of a conflict about our own name before the pool is asked to vote on it. If we have moved from the
/// other address, or have replaced the node there, the pool detects that node's death within this time, and gives the
/// name to us.
pub(super) const VOTE_AFTER: Duration = Duration::from_secs(60);
/// Limit on remembered reports.
const REPORTED_MAX: usize = 64;

/// A server's view of the catalog.
pub trait Catalog: Send + Sync {
    /// Returns the address of the healthy node that has this name and another ID.
    fn other_owner(&self, name: &str, node_id: &str) -> Option<String>;
}

impl fmt::Debug for dyn Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Catalog")
    }
}

/// The presence of this agent in the member lists of its peers since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Listing {
    #[default]
    Unknown,
    /// No peer has listed this client, although it has joined. A server may keep the name for another agent.
    LeftOut,
    Listed,
}

/// Our record of the member that has the name, as serf encodes it; nil when there is none.
pub(super) fn write_name_holder(member: Option<&Member>) -> Vec<u8> {
    let mut out = vec![CONFLICT_RESPONSE];
    let mut writer = Writer(&mut out);
    let Some(member) = member else {
        writer.nil();
        return out;
    };
    let [protocol_min, protocol_max, protocol, serf_min, serf_max, serf] = member.versions.map(u64::from);
    let status = match member.status {
        MemberStatus::Alive | MemberStatus::Suspect => 1,
        MemberStatus::Leaving => 2,
        MemberStatus::Left => 3,
        MemberStatus::Failed => 4,
    };
    let tags = to_tags(&member.meta);
    writer.map(11);
    writer.field("Addr", |w| w.bytes(&ip_bytes(member.address.ip())));
    writer.field("DelegateCur", |w| w.uint(serf));
    writer.field("DelegateMax", |w| w.uint(serf_max));
    writer.field("DelegateMin", |w| w.uint(serf_min));
    writer.field("Name", |w| w.text(&member.name));
    writer.field("Port", |w| w.uint(u64::from(member.address.port())));
    writer.field("ProtocolCur", |w| w.uint(protocol));
    writer.field("ProtocolMax", |w| w.uint(protocol_max));
    writer.field("ProtocolMin", |w| w.uint(protocol_min));
    writer.field("Status", |w| w.uint(status));
    writer.field("Tags", |w| {
        w.map(tags.len());
        for (key, value) in &tags {
            w.field(key, |w| w.text(value));
        }
    });
    out
}

/// The address that the responder has for the name; none when it lists no such member.
pub(super) fn read_name_holder(payload: &[u8]) -> Result<Option<SocketAddr>, DecodeError> {
    let (&CONFLICT_RESPONSE, body) = payload.split_first().ok_or(DecodeError::Malformed)? else {
        return Err(DecodeError::Malformed);
    };
    let mut ip = &[][..];
    let mut port = 0u16;
    Reader::new(body).fields(|r, key| {
        match key {
            b"Addr" => ip = r.bytes()?,
            b"Port" => port = r.uint()?,
            _ => r.skip()?,
        }
        Ok(())
    })?;
    Ok(to_ip(ip).map(|ip| SocketAddr::new(ip, port)))
}

/// Reported conflicts and the vote about our own name.
#[derive(Debug, Default)]
pub(super) struct NameConflicts {
    reported: Vec<(Name, SocketAddr, Moment)>,
    last_vote: Option<Moment>,
    is_voting: bool,
    /// When another address with our name was first seen.
    disputed_since: Option<Moment>,
    /// The other claimant has our node ID too, so one data directory is a copy of the other.
    is_copy: bool,
    /// The agent because of which this one is passive.
    claimant: Option<(Name, SocketAddr)>,
    /// The last sign of life of that agent, if this is a client and that one has another node ID. It may only be
    /// restarting, so this client does not claim the name for the time in which the pool keeps that of a failed member.
    owner_seen_at: Option<Moment>,
    listing: Listing,
    catalog: Option<Arc<dyn Catalog>>,
}

impl NameConflicts {
    fn should_report(&mut self, now: Moment, name: &Name, claimant: SocketAddr) -> bool {
        self.reported.retain(|(_, _, at)| now.since(*at) < REPORT_INTERVAL);
        if self.reported.iter().any(|(known, at, _)| known == name && *at == claimant) {
            return false;
        }
        if self.reported.len() >= REPORTED_MAX {
            self.reported.remove(0);
        }
        self.reported.push((Name::clone(name), claimant, now));
        true
    }
}

impl Swim {
    pub fn set_catalog(&mut self, catalog: Arc<dyn Catalog>) {
        self.name_conflicts.catalog = Some(catalog);
    }

    /// Refuses an unlisted client whose name the catalog has for another host. The leader removes that node if its agent
    /// does not join. Servers are exempt, since those of a restore have the names of the former ones.
    pub(super) fn check_catalog(&self, alive: &Alive<'_>, tags: &BTreeMap<String, String>) -> Result<(), Rejection> {
        let is_new_client = is_client(tags) && !self.members.contains_key(alive.node);
        let catalog = self.name_conflicts.catalog.as_ref().filter(|_| is_new_client);
        let owner = catalog.zip(tags.get("id")).and_then(|(catalog, id)| catalog.other_owner(alive.node, id));
        match owner.filter(|owner| owner.parse() != Ok(alive.address.ip())) {
            Some(owner) => Err(Rejection::NameReserved { name: alive.node.to_owned(), owner }),
            None => Ok(()),
        }
    }

    /// Looks in a peer's state for another running agent with this agent's name or node ID, if this agent is the
    /// newcomer. The error ends a preflight: Consul's leader would give the node of that ID to this agent.
    pub(super) fn check_claims(
        &mut self,
        now: Moment,
        members: &[(Alive<'_>, State)],
        exchange: Exchange,
        liveness: Option<&Liveness>,
        out: &mut Output,
    ) -> Result<(), Rejection> {
        if let (Exchange::TheirPreflight { .. }, [(sender, _)]) = (exchange, members) {
            self.report_used_node_id(now, sender, out);
            return Ok(());
        }
        if self.admission.policy.is_none() {
            return Ok(());
        }
        self.note_listing(now, members, exchange);
        let is_passive = self.is_passive();
        if !self.may_lack_name() && self.has_live_peers() && !matches!(exchange, Exchange::OwnPreflight { .. }) {
            return Ok(());
        }
        let is_other = |(alive, state): &&(Alive<'_>, State)| {
            let is_gone = liveness.is_some_and(|it| it.gone.iter().any(|server| server.address == alive.address));
            let has_answered = liveness.is_some_and(|it| it.running_claimants.contains(&alive.address));
            let is_listed = matches!(state, State::Alive | State::Suspect) && alive.address != self.config.address;
            has_answered || (is_listed && !is_gone)
        };
        let others = members.iter().filter(is_other).count();
        let of_node: Vec<_> = members.iter().filter(|(alive, _)| self.claims_own_node(alive)).collect();
        let listed = of_node.iter().copied().find(is_other).map(|(alive, _)| alive);
        let is_namesake =
            |alive| !self.is_server() && self.members.get(&self.me).is_some_and(|us| !is_same_node(us, alive));
        let has_owner = listed.map_or(self.withholds_name(), is_namesake);
        let listed = listed.map(|alive| (Name::from(alive.node), alive.address));
        let is_running = |(_, address): &_| liveness.is_some_and(|it| it.running_claimants.contains(address));
        let known = self.name_conflicts.claimant.clone().filter(is_running);
        if is_passive {
            self.hasten_push_pull(now);
        }
        let Some((name, address)) = listed.or(known) else {
            let has_ended = match self.name_conflicts.owner_seen_at {
                Some(_) if of_node.iter().any(|(alive, _)| alive.address == self.config.address) => true,
                Some(at) => now.since(at) >= self.config.timing.dead_node_reclaim_time,
                // A peer without any record of the node may just have started.
                None => !of_node.is_empty(),
            };
            if has_ended {
                self.name_conflicts.owner_seen_at = None;
                self.name_conflicts.claimant = None;
                self.choice.conflict.take_if(|_| is_passive);
            }
            return Ok(());
        };
        // A claim counts only if a pool backs it. Otherwise a newcomer could make an only server passive.
        if others > 1 {
            self.name_conflicts.claimant = Some((Name::clone(&name), address));
            self.name_conflicts.owner_seen_at = has_owner.then_some(now);
            self.choice.conflict.get_or_insert_with(|| Conflict::Passive(format!("{name}@{}", address.ip())));
            self.hasten_push_pull(now);
        }
        match (&self.admission.policy, exchange) {
            (Some(policy), Exchange::OwnPreflight { .. }) if name != self.me && policy.pool == Pool::Lan => {
                Err(Rejection::OwnNodeId { name: name.to_string(), id: policy.node_id.clone() })
            }
            _ => Ok(()),
        }
    }

    fn note_listing(&mut self, now: Moment, members: &[(Alive<'_>, State)], exchange: Exchange) {
        let listed_at = members.iter().find(|(alive, _)| alive.node == &*self.me).map(|(alive, _)| alive.address);
        let is_left_out = listed_at.is_none() && exchange == Exchange::AntiEntropy && !self.is_server();
        let listing = &mut self.name_conflicts.listing;
        if listed_at == Some(self.config.address) {
            *listing = Listing::Listed;
        } else if is_left_out && *listing != Listing::Listed {
            *listing = Listing::LeftOut;
            self.hasten_push_pull(now);
        }
    }

    /// Whether the pool may have another agent under this one's name.
    pub(super) fn may_lack_name(&self) -> bool {
        self.is_passive() || self.name_conflicts.listing == Listing::LeftOut
    }

    /// Whether this agent keeps its own record out of gossip, except in a join.
    pub(super) fn withholds_name(&self) -> bool {
        self.name_conflicts.owner_seen_at.is_some()
    }

    fn is_passive(&self) -> bool {
        matches!(self.choice.conflict, Some(Conflict::Passive(_)))
    }

    fn claims_own_node(&self, alive: &Alive<'_>) -> bool {
        let has_own_id = || self.members.get(&self.me).is_some_and(|us| is_same_node(us, alive));
        (alive.node == &*self.me || has_own_id()) && to_tags(alive.meta).get("dc") == self.config.tags.get("dc")
    }

    /// The claimants that a client asks before it takes their node, since a peer lists them as failed or not at all.
    pub(super) fn doubtful_claimants(&self, members: &[(Alive<'_>, State)], exchange: Exchange) -> Vec<Asked> {
        let is_passive = self.is_passive();
        let is_newcomer = is_passive || matches!(exchange, Exchange::OwnPreflight { .. });
        let must_ask = is_newcomer && !self.is_server();
        let failed = members.iter().filter(|(_, state)| must_ask && *state == State::Dead).map(|(alive, _)| alive);
        let claimants = failed.filter(|alive| alive.address != self.config.address && self.claims_own_node(alive));
        let is_unlisted = |(_, address): &_| must_ask && members.iter().all(|(alive, _)| alive.address != *address);
        let known = self.name_conflicts.claimant.clone().filter(is_unlisted);
        let all = claimants.map(|alive| (alive.node.into(), alive.address)).chain(known);
        all.map(|(name, address)| Asked::Claimant(name, address)).collect()
    }

    /// Reports a joiner that has the node ID of another running member. The joiner finds that out too, and stays away.
    fn report_used_node_id(&mut self, now: Moment, joiner: &Alive<'_>, out: &mut Output) {
        let Some(id) = to_tags(joiner.meta).remove("id").filter(|id| !id.is_empty()) else { return };
        let has_id = |member: &Member| member.meta.windows(id.len()).any(|part| part == id.as_bytes());
        let is_other = |member: &Member| *member.name != *joiner.node && member.address != joiner.address;
        let holder = self.members.values().find(|it| !it.is_dead_or_left() && is_other(it) && has_id(it));
        let is_lan = self.config.pool == Pool::Lan;
        if let Some(holder) =
            holder.filter(|holder| is_lan && is_same_node(holder, joiner)).map(|it| it.name.to_string())
        {
            self.reject(now, joiner, &Rejection::NodeIdInUse { name: joiner.node.to_owned(), id, holder }, out);
        }
    }

    /// We may have moved, or replaced a lost node, while the other members still list the old address. They accept the
    /// new address some time after they have declared the old one dead, so the next push/pull is brought forward.
    pub(super) fn hasten_push_pull(&mut self, now: Moment) {
        let soon = now + self.config.timing.push_pull_interval_for(self.live_count()) / MOVED_PUSH_PULL_SPEEDUP;
        if self.deadlines.at(&Timer::PushPull).is_none_or(|at| soon < at) {
            self.deadlines.arm(Timer::PushPull, soon);
        }
    }

    /// Handles an alive message from another address for the name of a listed member, which may be us.
    pub(super) fn on_name_conflict(&mut self, now: Moment, name: &Name, claim: &Alive<'_>, out: &mut Output) {
        let Some(holder) = self.members.get(name).cloned() else { return };
        if *name == self.me {
            self.name_conflicts.is_copy = is_same_node(&holder, claim);
            self.hasten_push_pull(now);
            if now.since(*self.name_conflicts.disputed_since.get_or_insert(now)) >= VOTE_AFTER {
                return self.start_conflict_vote(now, out);
            }
        }
        if !self.name_conflicts.should_report(now, name, claim.address) {
            return;
        }
        self.counters.name_conflicts += 1;
        let claimant = Member::new(claim, now).to_state(self.config.pool);
        let id = |tags: &BTreeMap<String, String>| tags.get("id").cloned().unwrap_or_default();
        let held_by = NameHolder { address: holder.address.to_string(), id: id(&to_tags(&holder.meta)) };
        let theirs_id = id(&claimant.tags);
        out.notices.push(Notice::Log(LogEvent::NameConflict {
            name: Name::clone(name),
            ours: holder.address,
            ours_id: held_by.id.clone(),
            theirs: claim.address,
            theirs_id,
            is_us: *name == self.me,
        }));
        let mut provenance = self.provenance(None);
        provenance.held_by = Some(held_by);
        out.notices.push(Notice::Member(MemberEvent::Conflict(MemberReport { state: claimant, provenance })));
    }

    /// Asks all members which address has our name.
    fn start_conflict_vote(&mut self, now: Moment, out: &mut Output) {
        let recently = self.name_conflicts.last_vote.is_some_and(|at| now.since(at) < REPORT_INTERVAL);
        if self.name_conflicts.is_voting || recently || self.leave_phase.is_leaving() {
            return;
        }
        let params = QueryParams {
            name: format!("{INTERNAL_PREFIX}conflict"),
            payload: self.me.as_bytes().to_vec(),
            ..QueryParams::default()
        };
        // When the query is refused, the next claim tries again.
        self.name_conflicts.is_voting = self.start_query(now, QueryPurpose::NameConflict, &params, out).is_ok();
    }

    pub(super) fn finish_conflict_vote(&mut self, now: Moment, result: &QueryResult, out: &mut Output) {
        self.name_conflicts.is_voting = false;
        self.name_conflicts.last_vote = Some(now);
        let ours = self.config.address;
        let votes: Vec<_> = result.responses.iter().filter_map(|(_, payload)| read_name_holder(payload).ok()).collect();
        let matching = votes.iter().filter(|holder| **holder == Some(ours)).count();
        let responses = votes.len();
        let lost = responses > 0 && matching < responses / 2 + 1;
        out.notices.push(Notice::Log(LogEvent::ConflictVoteEnded { matching, responses, lost }));
        if lost {
            let is_copy = self.name_conflicts.is_copy;
            out.notices.push(Notice::NameConflictLost { matching, responses, is_copy });
        }
    }
}
