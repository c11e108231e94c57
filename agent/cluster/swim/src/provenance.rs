//! Builds the notices about members, with the cause of each change: who reported it, over which channel, and what
//! changed.

use std::collections::BTreeMap;

use shared_events::{Cause, MemberEvent, MemberReport, Provenance, Source};
use shared_time::{Moment, millis};

use super::member::{Member, to_tags};
use super::suspicion::Suspicion;
use super::{Notice, Output, Swim};

/// A member's fields before a change.
#[derive(Debug)]
pub(super) struct PreviousState {
    status: shared_events::MemberStatus,
    address: std::net::SocketAddr,
    meta: std::sync::Arc<[u8]>,
}

impl PreviousState {
    pub(super) fn of(member: &Member) -> Self {
        Self { status: member.shown_status(), address: member.address, meta: std::sync::Arc::clone(&member.meta) }
    }

    /// Adds the differences to `provenance`.
    pub(super) fn record_changes(&self, member: &Member, provenance: &mut Provenance) {
        provenance.status_before = (self.status != member.shown_status()).then_some(self.status);
        provenance.address_before = (self.address != member.address).then(|| self.address.to_string());
        if self.meta != member.meta {
            provenance.tags_changed = changed_tags(&to_tags(&self.meta), &to_tags(&member.meta));
        }
    }
}

/// Names of tags that were added, removed or changed.
fn changed_tags(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<String> {
    let removed = before.iter().filter(|(name, _)| !after.contains_key(*name));
    let mut names: Vec<String> = removed.map(|(name, _)| name.clone()).collect();
    names.extend(after.iter().filter(|(name, value)| before.get(*name) != Some(*value)).map(|(name, _)| name.clone()));
    names.sort_unstable();
    names
}

/// Adds the accusers and the timing of a suspicion.
pub(super) fn record_suspicion(now: Moment, suspicion: &Suspicion, provenance: &mut Provenance) {
    provenance.suspected_by = suspicion.suspected_by().iter().map(ToString::to_string).collect();
    provenance.confirmations = Some(suspicion.confirmations());
    provenance.expected = Some(suspicion.confirmations_expected());
    provenance.suspected_ms = Some(millis(now.since(suspicion.start)));
}

/// Adds the state of a suspicion that goes on.
pub(super) fn record_ongoing_suspicion(now: Moment, suspicion: &Suspicion, provenance: &mut Provenance) {
    record_suspicion(now, suspicion, provenance);
    provenance.fails_in_ms = Some(millis(suspicion.deadline().since(now)));
    provenance.cause = suspicion.is_refused.then_some(Cause::Refused);
}

impl Swim {
    /// A provenance with `from` as the reporting member and the current input as the source.
    pub(super) fn provenance(&self, from: Option<&str>) -> Provenance {
        Provenance { from: from.map(str::to_owned), source: Some(self.source), ..Provenance::default() }
    }

    /// The provenance of a change that an intent has caused. It names this agent if this agent requested the operation.
    /// The intents of other members do not name their sender.
    pub(super) fn provenance_of_operation(&self) -> Provenance {
        self.provenance((self.source == Source::Own).then_some(&*self.me))
    }

    pub(super) fn notify_member(
        &self,
        name: &str,
        provenance: Provenance,
        event: impl FnOnce(MemberReport) -> MemberEvent,
        out: &mut Output,
    ) {
        let Some(member) = self.members.get(name).filter(|member| !member.is_hidden) else { return };
        let state = member.to_state(self.config.pool);
        out.notices.push(Notice::Member(event(MemberReport { state, provenance })));
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use shared_events::{MemberStatus, Pool};

    use super::super::codec::{Accusation, Alive, Message};
    use super::super::packet::pack;
    use super::super::timing::Timing;
    use super::super::{Config, Input, Operation, VERSIONS};
    use super::*;

    fn address(last: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, last], 8301))
    }

    fn alive<'a>(node: &'a str, last: u8, incarnation: u32, meta: &'a [u8]) -> Message<'a> {
        Message::Alive(Alive { incarnation, node, address: address(last), meta, versions: VERSIONS })
    }

    fn suspect<'a>(node: &'a str, from: &'a str) -> Message<'a> {
        Message::Suspect(Accusation { incarnation: 1, node, from })
    }

    fn start() -> (Swim, Moment) {
        let config = Config {
            pool: Pool::Lan,
            name: "me".to_owned(),
            address: address(1),
            tags: BTreeMap::new(),
            timing: Timing::lan(),
            encryption_bytes: 0,
            coordinates: true,
        };
        let now = Moment::from_micros(1_000_000);
        let mut swim = Swim::new(config, now, 7, &mut Output::default());
        for (last, name) in [(2, "a"), (3, "b"), (4, "c"), (5, "d")] {
            receive(&mut swim, now, &alive(name, last, 1, b"\xff\x80"));
        }
        (swim, now)
    }

    fn receive(swim: &mut Swim, now: Moment, message: &Message<'_>) -> Vec<MemberEvent> {
        let bytes = pack(&[message.to_bytes()], false);
        member_events(swim, now, Input::Packet { from: address(9), bytes: &bytes })
    }

    fn member_events(swim: &mut Swim, now: Moment, input: Input<'_>) -> Vec<MemberEvent> {
        let mut out = Output::default();
        swim.handle(now, input, &mut out);
        let member = |notice| if let Notice::Member(event) = notice { Some(event) } else { None };
        out.notices.into_iter().filter_map(member).collect()
    }

    #[track_caller]
    fn one(events: Vec<MemberEvent>) -> MemberEvent {
        let [event] = <[_; 1]>::try_from(events).expect("one event");
        event
    }

    #[test]
    fn suspicion_events_name_the_accusers_and_the_refutation() {
        let (mut swim, now) = start();
        let MemberEvent::Suspected(first) = one(receive(&mut swim, now, &suspect("a", "b"))) else {
            panic!("suspected")
        };
        assert_eq!((first.provenance.from.as_deref(), first.provenance.source), (Some("b"), Some(Source::Gossip)));
        assert_eq!((first.provenance.confirmations, first.provenance.expected), (Some(0), Some(2)));
        assert_eq!((first.provenance.fails_in_ms, first.state.status), (Some(24_000), MemberStatus::Suspect));

        let later = now + Duration::from_secs(1);
        let MemberEvent::Confirmed(second) = one(receive(&mut swim, later, &suspect("a", "c"))) else {
            panic!("confirmed");
        };
        assert_eq!((second.provenance.from.as_deref(), second.provenance.confirmations), (Some("c"), Some(1)));
        assert_eq!(
            (second.provenance.suspected_by, second.provenance.suspected_ms),
            (vec!["b".into(), "c".into()], Some(1000))
        );
        assert!(receive(&mut swim, later, &suspect("a", "c")).is_empty(), "a repeated accusation does not confirm");

        let refuted = receive(&mut swim, later, &alive("a", 2, 2, b"\xff\x80"));
        let MemberEvent::Refuted(third) = one(refuted) else { panic!("refuted") };
        assert_eq!((third.state.incarnation, third.provenance.status_before), (2, Some(MemberStatus::Suspect)));
        assert_eq!((third.provenance.from.as_deref(), third.provenance.suspected_by.len()), (Some("a"), 2));
    }

    #[test]
    fn failure_events_have_a_cause() {
        let (mut swim, now) = start();
        receive(&mut swim, now, &suspect("a", "b"));
        let over = now + Duration::from_secs(24);
        let failed = member_events(&mut swim, over, Input::Wake).into_iter().find_map(|event| match event {
            MemberEvent::Failed(report) if report.state.name == "a" => Some(report.provenance),
            _ => None,
        });
        let provenance = failed.expect("a has failed");
        assert_eq!(
            (provenance.from.as_deref(), provenance.source, provenance.cause),
            (Some("me"), Some(Source::Own), Some(Cause::SuspicionTimedOut))
        );
        assert_eq!((provenance.suspected_ms, provenance.suspected_by), (Some(24_000), vec!["b".to_owned()]));

        let dead = Message::Dead(Accusation { incarnation: 1, node: "b", from: "c" });
        let MemberEvent::Failed(failed) = one(receive(&mut swim, over, &dead)) else { panic!("failed") };
        assert_eq!(
            (failed.provenance.from.as_deref(), failed.provenance.cause),
            (Some("c"), Some(Cause::DeclaredByOther))
        );
        let force_leave =
            Input::Operation(Operation::ForceLeave { id: 1, name: "b".into(), prune: true, unresponsive: false });
        let events = member_events(&mut swim, over, force_leave);
        let [MemberEvent::Left(left), MemberEvent::Reaped(reaped)] = &events[..] else { panic!("{events:?}") };
        assert_eq!((left.provenance.from.as_deref(), left.provenance.cause), (Some("me"), Some(Cause::Forced)));
        assert_eq!(reaped.provenance.cause, Some(Cause::Pruned));
    }

    #[test]
    fn rejoin_from_another_address_reports_both_addresses() {
        let (mut swim, now) = start();
        let bye = Message::Dead(Accusation { incarnation: 1, node: "a", from: "a" });
        let MemberEvent::Left(left) = one(receive(&mut swim, now, &bye)) else { panic!("left") };
        assert_eq!(left.provenance.cause, Some(Cause::Announced));
        let back = receive(&mut swim, now, &alive("a", 77, 1, b"\xff\x80"));
        let MemberEvent::Rejoined(back) = one(back) else { panic!("rejoined") };
        assert_eq!(back.provenance.address_before.as_deref(), Some("10.0.0.2:8301"));
        assert_eq!(
            (back.state.address.as_str(), back.provenance.status_before),
            ("10.0.0.77", Some(MemberStatus::Left))
        );
    }

    #[test]
    fn update_event_names_the_changed_tags() {
        let (mut swim, now) = start();
        let tags = |pairs: &[(&str, &str)]| {
            let pairs = pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            super::super::member::to_meta(&pairs.collect())
        };
        receive(&mut swim, now, &alive("a", 2, 2, &tags(&[("kept", "1"), ("gone", "1"), ("other", "1")])));
        let event =
            one(receive(&mut swim, now, &alive("a", 2, 3, &tags(&[("kept", "1"), ("new", "1"), ("other", "2")]))));
        let MemberEvent::Updated(report) = event else { panic!("updated") };
        assert_eq!(report.provenance.tags_changed, ["gone", "new", "other"]);
    }
}
