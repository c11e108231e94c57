//! Dead members: turned into tombstones, reconnected to at intervals, and finally removed. No timer runs while there
//! are none.

use shared_events::{Cause, MemberEvent, MemberReport, MemberStatus, Provenance};
use shared_time::Moment;

use super::broadcast::BroadcastClass;
use super::deadlines::Timer;
use super::member::{Member, to_tags};
use super::name::Name;
use super::push_pull::DialPurpose;
use super::timing::Timing;
use super::{LogEvent, Notice, Output, RECONNECT_TIMEOUT_TAG, Swim};

impl Swim {
    pub(super) fn schedule_reap(&mut self, at: Moment) {
        if self.deadlines.at(&Timer::Reap).is_none_or(|armed| at < armed) {
            self.deadlines.arm(Timer::Reap, at);
        }
    }

    pub(super) fn reap(&mut self, now: Moment, out: &mut Output) {
        let timing = self.config.timing.clone();
        let dead: Vec<Name> = self
            .members
            .values()
            .filter(|member| member.is_dead_or_left() && member.name != self.me)
            .map(|member| Name::clone(&member.name))
            .collect();
        for name in dead {
            let Some(member) = self.members.get_mut(&name) else { continue };
            if !member.is_tombstone && now >= member.state_changed + timing.gossip_to_the_dead_time {
                member.is_tombstone = true;
                self.dead_or_left -= 1;
                self.probe_order.retain(|known| *known != name);
            }
            let Some(member) = self.members.get(&name) else { continue };
            if now >= reap_time(member, &timing) {
                self.broadcasts.cancel(&(BroadcastClass::Membership, Name::clone(&name)));
                self.remove_member(&name, Cause::Expired, out);
            } else {
                let next = if member.is_tombstone {
                    reap_time(member, &timing)
                } else {
                    member.state_changed + timing.gossip_to_the_dead_time
                };
                self.schedule_reap(next);
            }
        }
    }

    /// Removes a dead member from the list. The broadcast of its death goes on, since others may still list it as alive.
    pub(super) fn remove_member(&mut self, name: &Name, cause: Cause, out: &mut Output) {
        let Some(mut member) = self.members.remove(name) else { return };
        self.vivaldi.forget(&mut member.coordinate);
        if member.status == MemberStatus::Failed {
            self.failed -= 1;
        }
        if !member.is_tombstone {
            self.dead_or_left -= 1;
            self.probe_order.retain(|known| known != name);
        }
        out.members_changed = true;
        let provenance = Provenance { cause: Some(cause), ..self.provenance_of_operation() };
        let state = member.to_state(self.config.pool);
        out.notices.push(Notice::Member(MemberEvent::Reaped(MemberReport { state, provenance })));
    }

    /// Tries to reconnect to one failed member, with a chance that grows with the number of failed members. The failed
    /// members take turns: a member that is back may have no other way to rejoin, and a random choice could pass it
    /// over for many minutes.
    pub(super) fn reconnect(&mut self, out: &mut Output) {
        let failed: Vec<Name> = self
            .members
            .values()
            .filter(|member| member.status == MemberStatus::Failed)
            .map(|member| Name::clone(&member.name))
            .collect();
        if failed.is_empty() {
            return;
        }
        let live = self.live_count().max(1);
        if self.random_below(live) >= failed.len() {
            return;
        }
        let turn = match &self.last_reconnect {
            Some(last) => failed.partition_point(|name| name <= last) % failed.len(),
            // The first turn goes to a random failed member, so that not all members try the same one.
            None => self.random_below(failed.len()),
        };
        let name = Name::clone(&failed[turn]);
        let Some(member) = self.members.get(&name) else { return };
        let address = member.address;
        self.last_reconnect = Some(Name::clone(&name));
        out.notices.push(Notice::Log(LogEvent::Reconnecting { name, address }));
        self.dial_push_pull(address, true, DialPurpose::Reconnect, out);
    }
}

fn reap_time(member: &Member, timing: &Timing) -> Moment {
    let advertised = || shared_go::duration::parse(to_tags(&member.meta).get(RECONNECT_TIMEOUT_TAG)?).ok();
    let lifetime = match member.status {
        MemberStatus::Left => timing.tombstone_timeout,
        _ => advertised().unwrap_or(timing.reconnect_timeout),
    };
    member.state_changed + lifetime
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::codec::Alive;
    use crate::member::to_meta;

    #[test]
    fn a_failed_member_is_kept_for_as_long_as_it_asked() {
        let kept = |asked: &str| {
            let meta = to_meta(&[(RECONNECT_TIMEOUT_TAG.to_owned(), asked.to_owned())].into());
            let alive = Alive {
                incarnation: 1,
                node: "a",
                address: ([127, 0, 0, 1], 1).into(),
                meta: &meta,
                versions: crate::VERSIONS,
            };
            let member = Member { status: MemberStatus::Failed, ..Member::new(&alive, Moment::default()) };
            reap_time(&member, &Timing::lan()).since(Moment::default())
        };
        assert_eq!([kept("5m0s"), kept("soon")], [Duration::from_secs(300), Timing::lan().reconnect_timeout]);
    }
}
