//! Two nodes that claim one name: report the conflict, and if it is our name, ask the pool who owns it.
//!
//! The member that is listed keeps the name. A node that loses the vote about its own name has to stop, unless
//! it is a server with state.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::{MemberEvent, MemberReport, MemberStatus, NameHolder};
use shared_time::Moment;

use super::codec::{Alive, ip_bytes, to_ip};
use super::deadlines::Timer;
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
    /// Handles an alive message from another address for the name of a listed member, which may be us.
    pub(super) fn on_name_conflict(&mut self, now: Moment, name: &Name, claim: &Alive<'_>, out: &mut Output) {
        let Some(holder) = self.members.get(name) else { return };
        if *name == self.me {
            self.name_conflicts.is_copy = is_same_node(holder, claim);
            // We may have moved, or replaced a lost node, while the other members still list the old address. They
            // accept the new address some time after they have declared the old one dead, so the next push/pull is
            // brought forward.
            let soon = now + self.config.timing.push_pull_interval_for(self.live_count()) / MOVED_PUSH_PULL_SPEEDUP;
            if self.deadlines.at(&Timer::PushPull).is_none_or(|at| soon < at) {
                self.deadlines.arm(Timer::PushPull, soon);
            }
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
