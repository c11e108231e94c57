//! State transitions: messages in, changes and output messages out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::{MemberEvent, MemberStatus, Pool};
use shared_time::Moment;

use super::codec::{Accusation, Alive, IndirectPing, Message, Ping, PingSource, State};
use super::name::Name;
use super::packet::{pack, unpack};
use super::serf_codec::{Intent, SerfState, write_intent};
use super::stream::{self, StreamMessage};
use super::timing::Timing;
use super::{Config, ForceLeaveRefusal, Input, LogEvent, Notice, Operation, Output, Swim, VERSIONS};

const SECOND: Duration = Duration::from_secs(1);

pub(super) fn address(last: u8) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, last], 8301))
}

pub(super) fn alive<'a>(node: &'a str, last: u8, incarnation: u32) -> Message<'a> {
    Message::Alive(Alive { incarnation, node, address: address(last), meta: b"\xff\x80", versions: VERSIONS })
}

fn suspect<'a>(node: &'a str, from: &'a str, incarnation: u32) -> Message<'a> {
    Message::Suspect(Accusation { incarnation, node, from })
}

pub(super) fn dead<'a>(node: &'a str, from: &'a str, incarnation: u32) -> Message<'a> {
    Message::Dead(Accusation { incarnation, node, from })
}

/// The member `me` at 10.0.0.1, with its clock.
pub(super) struct Subject {
    pub(super) swim: Swim,
    pub(super) now: Moment,
}

impl Subject {
    fn alone() -> Self {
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
        Self { swim: Swim::new(config, now, 0xF0CA, &mut Output::default()), now }
    }

    /// `me` in a pool with `a` at 10.0.0.2, `b` at 10.0.0.3, …
    pub(super) fn among(others: &[&str]) -> Self {
        let mut subject = Self::alone();
        for (last, name) in (2..).zip(others) {
            subject.receive(&[alive(name, last, 1)]);
        }
        subject
    }

    pub(super) fn handle(&mut self, input: Input<'_>) -> Output {
        let mut out = Output::default();
        self.swim.handle(self.now, input, &mut out);
        out
    }

    pub(super) fn receive(&mut self, messages: &[Message<'_>]) -> Output {
        let parts: Vec<Vec<u8>> = messages.iter().map(Message::to_bytes).collect();
        self.handle(Input::Packet { from: address(9), bytes: &pack(&parts, true) })
    }

    /// Advances the clock and fires every timer at its time.
    pub(super) fn advance(&mut self, span: Duration) -> Output {
        let end = self.now + span;
        let mut all = Output::default();
        while let Some(at) = self.swim.next_deadline().filter(|at| *at <= end) {
            self.now = at.max(self.now);
            let out = self.handle(Input::Wake);
            all.packets.extend(out.packets);
            all.dials.extend(out.dials);
            all.notices.extend(out.notices);
        }
        self.now = end;
        all
    }

    pub(super) fn status(&self, name: &str) -> Option<MemberStatus> {
        self.swim.members.get(name).map(super::member::Member::shown_status)
    }

    fn incarnation(&self, name: &str) -> u32 {
        self.swim.members[name].incarnation
    }
}

/// All messages in the output's packets that `wanted` accepts.
pub(super) fn sent(out: &Output, wanted: impl Fn(&Message<'_>) -> bool) -> Vec<(SocketAddr, Vec<u8>)> {
    let mut found = Vec::new();
    for packet in &out.packets {
        unpack(&packet.bytes, &mut |bare| {
            if Message::read(bare).is_ok_and(|message| wanted(&message)) {
                found.push((packet.to, bare.to_vec()));
            }
        })
        .expect("our own packet");
    }
    found
}

fn log_events(out: &Output) -> Vec<&LogEvent> {
    out.notices
        .iter()
        .filter_map(|notice| if let Notice::Log(log_event) = notice { Some(log_event) } else { None })
        .collect()
}

/// Puts member `a` into state `before` at incarnation 5, sends `message`, and checks the result.
#[track_caller]
fn check(before: State, message: &Message<'_>, status: MemberStatus, incarnation: u32) {
    let mut subject = Subject::among(&[]);
    subject.receive(&[alive("a", 2, 5)]);
    match before {
        State::Alive => {}
        State::Suspect => drop(subject.receive(&[suspect("a", "b", 5)])),
        State::Dead => drop(subject.receive(&[dead("a", "b", 5)])),
        State::Left => drop(subject.receive(&[dead("a", "a", 5)])),
    }
    subject.receive(&[*message]);
    assert_eq!((subject.status("a"), subject.incarnation("a")), (Some(status), incarnation), "{before:?} {message:?}");
}

#[test]
fn higher_incarnation_wins_and_worse_state_wins_a_tie() {
    use MemberStatus::{Alive, Failed, Left, Suspect};
    check(State::Alive, &alive("a", 2, 4), Alive, 5);
    check(State::Alive, &alive("a", 2, 6), Alive, 6);
    check(State::Alive, &suspect("a", "b", 4), Alive, 5);
    check(State::Alive, &suspect("a", "b", 5), Suspect, 5);
    check(State::Alive, &suspect("a", "b", 7), Suspect, 7);
    check(State::Alive, &dead("a", "b", 4), Alive, 5);
    check(State::Alive, &dead("a", "b", 5), Failed, 5);
    check(State::Alive, &dead("a", "a", 5), Left, 5);
    check(State::Suspect, &alive("a", 2, 5), Suspect, 5);
    check(State::Suspect, &alive("a", 2, 6), Alive, 6);
    check(State::Suspect, &suspect("a", "c", 4), Suspect, 5);
    check(State::Suspect, &suspect("a", "c", 7), Suspect, 7);
    check(State::Suspect, &dead("a", "b", 5), Failed, 5);
    check(State::Dead, &alive("a", 2, 5), Failed, 5);
    check(State::Dead, &alive("a", 2, 6), Alive, 6);
    check(State::Dead, &suspect("a", "b", 9), Failed, 5);
    check(State::Left, &alive("a", 2, 6), Alive, 6);
    check(State::Left, &dead("a", "b", 9), Left, 5);
}

#[test]
fn unknown_members_are_added_by_alive_messages_only() {
    let mut subject = Subject::alone();
    let out = subject.receive(&[suspect("x", "a", 1), dead("y", "a", 1), alive("z", 4, 1)]);
    let names: Vec<_> = subject.swim.members().map(|member| &*member.name).collect();
    assert_eq!(names, ["me", "z"]);
    assert!(matches!(&out.notices[..], [Notice::Member(MemberEvent::Joined(report))] if report.state.name == "z"));
}

#[test]
fn accusation_against_us_is_refuted_with_a_higher_incarnation() {
    for accusation in [suspect("me", "a", 7), dead("me", "a", 7)] {
        let mut subject = Subject::among(&["a"]);
        let mut out = subject.receive(&[accusation]);
        assert_eq!(subject.incarnation("me"), 8);
        assert_eq!(subject.status("me"), Some(MemberStatus::Alive));
        assert_eq!(subject.swim.stats().health_score, 1, "an accusation lowers our own health");
        out.packets.extend(subject.advance(SECOND).packets);
        let refutations = sent(&out, |message| matches!(message, Message::Alive(alive) if alive.incarnation == 8));
        assert!(!refutations.is_empty());
    }
}

#[test]
fn refuted_suspicion_stops_the_timeout() {
    let mut subject = Subject::among(&["a", "b", "c"]);
    subject.receive(&[suspect("a", "b", 1)]);
    subject.receive(&[alive("a", 2, 2)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Alive));
    assert_eq!(subject.swim.deadlines.at(&super::deadlines::Timer::Suspicion(Name::from("a"))), None);
}

#[test]
fn suspicion_with_newer_incarnation_implies_a_refutation_and_starts_anew() {
    let mut subject = Subject::among(&["a", "b", "c", "d"]);
    let deadline = |subject: &Subject| subject.swim.deadlines.at(&super::deadlines::Timer::Suspicion(Name::from("a")));
    for doubter in ["b", "c"] {
        subject.receive(&[suspect("a", doubter, 1)]);
    }
    subject.advance(SECOND / 100);
    let out = subject.receive(&[suspect("a", "d", 2)]);
    let [Notice::Member(MemberEvent::Refuted(refuted)), Notice::Member(MemberEvent::Suspected(suspected))] =
        &out.notices[..]
    else {
        panic!("{:?}", out.notices)
    };
    let accusers =
        |provenance: &shared_events::Provenance| (provenance.from.clone(), provenance.suspected_by.join(" "));
    assert_eq!(accusers(&refuted.provenance), (Some("a".to_owned()), "b c".to_owned()));
    assert_eq!((refuted.state.status, refuted.state.incarnation), (MemberStatus::Alive, 2));
    assert_eq!(accusers(&suspected.provenance), (Some("d".to_owned()), "d".to_owned()));
    assert_eq!((subject.status("a"), subject.incarnation("a")), (Some(MemberStatus::Suspect), 2));
    assert_eq!(deadline(&subject), Some(subject.now + 24 * SECOND), "nobody has confirmed the new suspicion");

    // Late copies: the refutation, the new suspicion, and the old accusations.
    let before = deadline(&subject);
    let out = subject.receive(&[alive("a", 2, 2), suspect("a", "d", 2), suspect("a", "b", 1), dead("a", "c", 1)]);
    assert!(out.notices.is_empty(), "{:?}", out.notices);
    assert_eq!((subject.status("a"), deadline(&subject)), (Some(MemberStatus::Suspect), before));
}

/// Checks the suspicion timeout in a pool of `others` and us, after these accusers.
#[track_caller]
fn check_doubt(others: &[&str], doubters: &[&str], seconds: u64) {
    let mut subject = Subject::among(others);
    for doubter in doubters {
        subject.receive(&[suspect("a", doubter, 1)]);
    }
    let deadline = subject.swim.deadlines.at(&super::deadlines::Timer::Suspicion(Name::from("a")));
    assert_eq!(deadline, Some(subject.now + Duration::from_secs(seconds)));
}

#[test]
fn confirmations_shorten_the_suspicion_timeout() {
    check_doubt(&["a", "b"], &["b"], 4);
    check_doubt(&["a", "b", "c", "d"], &["b"], 24);
    check_doubt(&["a", "b", "c", "d"], &["b", "b"], 24);
    check_doubt(&["a", "b", "c", "d"], &["b", "c", "d"], 4);
}

#[test]
fn member_that_acks_is_not_suspected() {
    let mut subject = Subject::among(&["a"]);
    for _ in 0..20 {
        let out = subject.advance(SECOND);
        for (_, bytes) in sent(&out, |message| matches!(message, Message::Ping(_))) {
            let Ok(Message::Ping(ping)) = Message::read(&bytes) else { unreachable!("a ping was picked") };
            subject.receive(&[Message::Ack { seq: ping.seq, payload: &[] }]);
        }
    }
    assert_eq!(subject.status("a"), Some(MemberStatus::Alive));
}

#[test]
fn member_without_acks_gets_indirect_and_tcp_pings_then_is_suspect_then_failed() {
    let mut subject = Subject::among(&["a", "b"]);
    let out = subject.advance(3 * SECOND);
    let indirect_pings = sent(&out, |message| matches!(message, Message::IndirectPing(_)));
    assert!(!indirect_pings.is_empty());
    assert!(!out.dials.is_empty(), "the stream was tried");
    let suspected = ["a", "b"].iter().any(|name| subject.status(name) == Some(MemberStatus::Suspect));
    assert!(suspected);
    subject.advance(Duration::from_secs(30));
    assert_eq!(subject.status("a"), Some(MemberStatus::Failed));
    assert_eq!(subject.status("b"), Some(MemberStatus::Failed));
}

/// Lets the host of `a` refuse connections until `a` has failed, and returns the events about it. `b` acks its own
/// probes. Also returns whether the failure was gossiped.
fn refuse_until_failed(does_helper_answer: bool) -> (Vec<MemberEvent>, bool) {
    let mut subject = Subject::among(&["a", "b"]);
    let mut events = Vec::new();
    let mut is_gossiped = false;
    for _ in 0..600 {
        let out = subject.advance(SECOND / 10);
        for dial in out.dials.iter().filter(|dial| dial.to == address(2)) {
            subject.handle(Input::DialFailed { dial: dial.id, reason: String::new(), refused: true });
        }
        for (_, bytes) in sent(&out, |_| true) {
            match Message::read(&bytes).expect("our own message") {
                Message::Ping(ping) if ping.node == "b" => {
                    subject.receive(&[Message::Ack { seq: ping.seq, payload: &[] }]);
                }
                Message::IndirectPing(ping) if does_helper_answer => {
                    subject.receive(&[Message::Nack { seq: ping.seq }]);
                }
                Message::Dead(_) => is_gossiped = true,
                _ => {}
            }
        }
        events.extend(
            out.notices.into_iter().filter_map(|it| if let Notice::Member(event) = it { Some(event) } else { None }),
        );
    }
    (events, is_gossiped)
}

#[track_caller]
fn check_refused_member(does_helper_answer: bool, suspected_ms: u64) {
    let (events, is_gossiped) = refuse_until_failed(does_helper_answer);
    let [MemberEvent::Suspected(suspected), MemberEvent::Failed(failed)] = &events[..] else { panic!("{events:?}") };
    assert_eq!([suspected.provenance.cause, failed.provenance.cause], [Some(shared_events::Cause::Refused); 2]);
    assert_eq!((failed.provenance.suspected_ms, is_gossiped), (Some(suspected_ms), does_helper_answer));
}

#[test]
fn refused_connection_is_the_cause_of_a_suspicion_and_does_not_shorten_it() {
    check_refused_member(true, 4_000);
}

#[test]
fn witness_whose_helpers_are_silent_waits_longest_and_keeps_the_failure_to_itself() {
    check_refused_member(false, 24_000);
}

#[test]
fn accuser_that_has_missed_our_refutation_gets_it_again() {
    let mut subject = Subject::among(&["a", "b"]);
    subject.receive(&[suspect("me", "a", 1)]);
    let out = subject.receive(&[suspect("me", "b", 1)]);
    let answers = sent(&out, |message| matches!(message, Message::Alive(alive) if alive.incarnation == 2));
    assert_eq!((answers.last().map(|(to, _)| *to), subject.incarnation("me")), (Some(address(3)), 2));
}

#[test]
fn member_that_answers_only_over_tcp_is_not_suspected() {
    let mut subject = Subject::among(&["a"]);
    let mut seen = Vec::new();
    for _ in 0..40 {
        let out = subject.advance(Duration::from_millis(100));
        for dial in &out.dials {
            let Ok(StreamMessage::Bare(Message::Ping(ping))) = StreamMessage::read(&dial.bytes) else { continue };
            let ack = Message::Ack { seq: ping.seq, payload: &[] }.to_bytes();
            subject.handle(Input::DialAnswered { dial: dial.id, bytes: &ack });
        }
        seen.extend(log_events(&out).into_iter().cloned());
    }
    assert!(seen.iter().any(|log_event| matches!(log_event, LogEvent::OnlyTcpReachable { .. })), "{seen:?}");
    assert_eq!(subject.status("a"), Some(MemberStatus::Alive));
}

#[test]
fn ping_for_another_member_is_not_answered() {
    let mut subject = Subject::among(&["a"]);
    let out = subject.receive(&[Message::Ping(Ping { seq: 4, node: "you", source: None })]);
    assert!(sent(&out, |message| matches!(message, Message::Ack { .. })).is_empty());
    assert!(matches!(log_events(&out)[..], [LogEvent::MisdirectedPing { .. }]));
}

#[test]
fn ping_of_a_failed_member_from_another_address_is_logged() {
    let mut subject = Subject::among(&["a", "b"]);
    let ping =
        [Message::Ping(Ping { seq: 4, node: "me", source: Some(PingSource { address: address(77), node: "a" }) })];
    assert!(log_events(&subject.receive(&ping)).is_empty());
    subject.receive(&[Message::Dead(Accusation { incarnation: 9, node: "a", from: "b" })]);
    assert!(matches!(log_events(&subject.receive(&ping))[..], [LogEvent::PingFromOtherAddress { .. }]));
}

#[test]
fn ack_goes_to_the_address_in_the_ping() {
    let mut subject = Subject::among(&["a"]);
    let source = Some(PingSource { address: address(2), node: "a" });
    let out = subject.receive(&[Message::Ping(Ping { seq: 4, node: "me", source })]);
    assert_eq!(sent(&out, |message| matches!(message, Message::Ack { seq: 4, .. }))[0].0, address(2));
}

#[test]
fn indirect_ping_forwards_the_ack_or_sends_a_nack() {
    let indirect_ping = |seq| {
        let source = Some(PingSource { address: address(3), node: "b" });
        Message::IndirectPing(IndirectPing { seq, target: address(2), node: "a", nack: true, source })
    };
    let mut subject = Subject::among(&["a", "b"]);
    let out = subject.receive(&[indirect_ping(70)]);
    let (to, bytes) = sent(&out, |message| matches!(message, Message::Ping(_))).remove(0);
    let Ok(Message::Ping(ping)) = Message::read(&bytes) else { unreachable!("a ping was picked") };
    assert_eq!(to, address(2));
    let out = subject.receive(&[Message::Ack { seq: ping.seq, payload: &[] }]);
    assert_eq!(sent(&out, |message| matches!(message, Message::Ack { seq: 70, .. }))[0].0, address(3));
    subject.receive(&[indirect_ping(71)]);
    let out = subject.advance(SECOND);
    assert_eq!(sent(&out, |message| matches!(message, Message::Nack { seq: 71 }))[0].0, address(3));
}

#[test]
fn name_cannot_move_to_another_address_while_its_owner_is_alive() {
    let mut subject = Subject::among(&["a"]);
    let out = subject.receive(&[alive("a", 7, 9)]);
    assert!(matches!(log_events(&out)[..], [LogEvent::NameConflict { .. }]), "{out:?}");
    assert_eq!(subject.swim.members["a"].address, address(2));
    subject.receive(&[dead("a", "a", 1)]);
    subject.receive(&[alive("a", 7, 1)]);
    assert_eq!(subject.swim.members["a"].address, address(7), "who left gave its address up");
    assert_eq!(subject.status("a"), Some(MemberStatus::Alive));
}

#[test]
fn name_of_a_failed_member_can_move_after_the_reclaim_time() {
    let mut subject = Subject::among(&["a"]);
    subject.receive(&[dead("a", "b", 1)]);
    subject.receive(&[alive("a", 7, 9)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Failed));
    subject.advance(31 * SECOND);
    subject.receive(&[alive("a", 7, 1)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Alive));
}

#[test]
fn moved_node_is_accepted_once_it_refutes_its_death() {
    let id = |id: &str| super::member::to_meta(&BTreeMap::from([("id".to_owned(), id.to_owned())]));
    let same = id("1");
    let other = id("2");
    let at = |meta, last, incarnation| {
        Message::Alive(Alive { incarnation, node: "a", address: address(last), meta, versions: VERSIONS })
    };
    let mut subject = Subject::among(&[]);
    subject.receive(&[at(&same, 2, 1), at(&same, 7, 9)]);
    assert_eq!(subject.swim.members["a"].address, address(2), "the first is alive");
    subject.receive(&[dead("a", "b", 1)]);
    subject.receive(&[at(&same, 7, 1), at(&other, 7, 9)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Failed), "a late echo, and another node");
    subject.receive(&[at(&same, 7, 2)]);
    assert_eq!((subject.status("a"), subject.swim.members["a"].address), (Some(MemberStatus::Alive), address(7)));
}

#[test]
fn moved_node_starts_a_push_pull_soon() {
    let mut subject = Subject::among(&["b"]);
    let meta = super::member::to_meta(&BTreeMap::from([("id".to_owned(), "1".to_owned())]));
    subject.swim.members.get_mut("me").expect("ourselves").meta = (&*meta).into();
    let old = Alive { incarnation: 4, node: "me", address: address(8), meta: &meta, versions: VERSIONS };
    subject.receive(&[Message::Alive(old)]);
    let compared = subject.advance(4 * SECOND).dials.iter().any(|dial| dial.to == address(2));
    assert!(compared, "not only after half a minute");
}

#[test]
fn node_listed_at_another_address_for_a_minute_starts_a_vote() {
    let mut subject = Subject::among(&["b"]);
    let meta = super::member::to_meta(&BTreeMap::from([("id".to_owned(), "1".to_owned())]));
    subject.swim.members.get_mut("me").expect("ourselves").meta = (&*meta).into();
    let first = Alive { incarnation: 4, node: "me", address: address(8), meta: &meta, versions: VERSIONS };
    let mut asks_after = |seconds: u32| {
        subject.advance(seconds * SECOND);
        subject.receive(&[Message::Alive(first)]);
        subject.swim.queries.recent_ids.entries().next().is_some()
    };
    assert!(!asks_after(0) && !asks_after(59), "it may have moved");
    assert!(asks_after(1), "it is a copy");
}

#[test]
fn member_that_is_dead_to_a_peer_becomes_suspect() {
    [State::Dead, State::Left].into_iter().for_each(check_merge_of_running_member);
}

fn check_merge_of_running_member(reported: State) {
    let mut subject = Subject::among(&["a", "b"]);
    let dial = subject
        .handle(Input::Operation(Operation::Join { id: 1, to: address(3), cause: crate::JoinCause::Configured }))
        .dials
        .remove(0);
    let entry = |node, last, incarnation, state| {
        (Alive { incarnation, node, address: address(last), meta: b"\xff\x80", versions: VERSIONS }, state)
    };
    let members = vec![entry("a", 2, 1, reported), entry("b", 3, 2, State::Alive), entry("c", 4, 3, State::Left)];
    let user = SerfState { ltime: 40, ..SerfState::default() }.to_bytes();
    let bytes =
        stream::decompress_message(stream::push_pull(false, members.into_iter(), &user)).expect("our own bytes");
    let out = subject.handle(Input::DialAnswered { dial: dial.id, bytes: &bytes });
    assert_eq!(subject.status("a"), Some(MemberStatus::Suspect));
    assert_eq!(subject.incarnation("b"), 2);
    assert_eq!(subject.status("c"), None);
    assert!(out.notices.contains(&Notice::JoinEnded { id: 1, outcome: Ok(()) }));
    assert!(subject.swim.member_clock.now() >= 40, "Lamport time is caught up with");
}

#[test]
fn intent_that_arrives_before_its_member_is_applied_later() {
    let mut subject = Subject::alone();
    let intent = write_intent(&Intent { is_leave: true, ltime: 9, node: "a", prune: false });
    subject.receive(&[Message::User(&intent)]);
    subject.receive(&[alive("a", 2, 1)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Leaving));
    subject.receive(&[dead("a", "b", 1)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Left), "its leave intent was applied");
}

#[test]
fn member_that_never_finishes_its_leave_is_alive_again() {
    let mut subject = Subject::among(&["a"]);
    let intent = write_intent(&Intent { is_leave: true, ltime: 9, node: "a", prune: false });
    subject.receive(&[Message::User(&intent)]);
    assert_eq!(subject.status("a"), Some(MemberStatus::Leaving));
    let timer = super::deadlines::Timer::LeaveIntent(Name::from("a"));
    let at = subject.swim.deadlines.at(&timer).expect("it is watched");
    subject.swim.leave_intent_expired(&Name::from("a"), &mut Output::default());
    assert_eq!(subject.status("a"), Some(MemberStatus::Alive));
    assert_eq!(at, subject.now + Duration::from_secs(60));
}

#[test]
fn leave_intent_about_us_from_others_is_refuted() {
    let mut subject = Subject::among(&["a"]);
    let intent = write_intent(&Intent { is_leave: true, ltime: 9, node: "me", prune: false });
    let mut out = subject.receive(&[Message::User(&intent)]);
    assert!(log_events(&out).contains(&&LogEvent::LeaveIntentRefuted));
    out.packets.extend(subject.advance(SECOND).packets);
    let join = write_intent(&Intent { is_leave: false, ltime: 10, node: "me", prune: false });
    assert!(!sent(&out, |message| *message == Message::User(&join)).is_empty());
}

#[test]
fn only_failed_or_unresponsive_members_can_be_forced_to_leave() {
    let mut subject = Subject::among(&["a"]);
    let now = subject.now;
    let mut force = |name: &str, prune| subject.swim.force_leave(now, name, prune, &mut Output::default());
    assert_eq!(force("x", false), Err(ForceLeaveRefusal::Unknown));
    assert_eq!(force("a", false), Err(ForceLeaveRefusal::Alive));
    assert_eq!(force("me", false), Err(ForceLeaveRefusal::Alive));
    subject.receive(&[dead("a", "b", 1)]);
    let mut force = |name: &str, prune| subject.swim.force_leave(now, name, prune, &mut Output::default());
    assert_eq!(force("a", false), Ok(()));
    assert_eq!(subject.status("a"), Some(MemberStatus::Left));
    let mut force = |name: &str, prune| subject.swim.force_leave(now, name, prune, &mut Output::default());
    assert_eq!(force("a", true), Ok(()));
    assert_eq!(subject.status("a"), None);
    subject.receive(&[alive("b", 3, 1)]);
    let order = Operation::ForceLeave { id: 1, name: "b".to_owned(), prune: false, unresponsive: true };
    subject.handle(Input::Operation(order));
    assert_eq!(subject.status("b"), Some(MemberStatus::Left), "it did not answer a ping");
}

#[test]
fn failed_members_are_reaped_after_three_days_and_left_ones_after_one() {
    let mut subject = Subject::among(&["a", "b"]);
    subject.receive(&[dead("a", "x", 1), dead("b", "b", 1)]);
    let hour = 3600 * SECOND;
    subject.advance(23 * hour);
    assert_eq!(subject.status("b"), Some(MemberStatus::Left));
    subject.advance(2 * hour);
    assert_eq!(subject.status("b"), None);
    assert_eq!(subject.status("a"), Some(MemberStatus::Failed));
    subject.advance(48 * hour);
    assert_eq!(subject.status("a"), None);
    assert_eq!(subject.swim.next_deadline(), None, "alone again, nothing is awaited");
}

#[test]
fn malformed_packets_are_counted_and_ignored() {
    let mut subject = Subject::among(&["a"]);
    for bytes in [&b""[..], b"\xff", b"\x07\x05\x00", b"\x0c\x00\x00\x00\x00\x00", b"\x09\x81\xa4Algo\x00", b"\x04\x80"]
    {
        subject.handle(Input::Packet { from: address(9), bytes });
    }
    assert_eq!(subject.swim.stats().counters.malformed, 6);
    assert_eq!(subject.swim.members().count(), 2);
}

#[test]
fn reconnects_take_turns_among_failed_members() {
    let mut subject = Subject::among(&["a", "b", "c"]);
    subject.receive(&["a", "b", "c"].map(|name| dead(name, "x", 1)));
    let out = subject.advance(7 * 30 * SECOND);
    let tried: Vec<&str> = out
        .notices
        .iter()
        .filter_map(|notice| match notice {
            Notice::Log(LogEvent::Reconnecting { name, .. }) => Some(&**name),
            _ => None,
        })
        .collect();
    assert!(tried.len() >= 6, "{tried:?}");
    assert!(tried.windows(3).all(|three| BTreeSet::from_iter(three).len() == 3), "{tried:?}");
}
