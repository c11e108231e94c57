//! User events: delivered once and in order, within the limits.

use std::sync::Arc;

use super::codec::Message;
use super::codec_tests::captured_events;
use super::serf_codec::{EventsAtTime, SerfMessage, SerfState};
use super::serf_event_codec::EventMessage;
use super::stream::{self, StreamMessage};
use super::tests::Subject;
use super::user_event::FireEventRefusal;
use super::{Input, Notice, Operation, Output, packet};

fn delivered(out: &Output) -> Vec<(u64, String)> {
    let event = |notice: &Notice| match notice {
        Notice::UserEvent(event) => Some((event.ltime, event.name.to_string())),
        _ => None,
    };
    out.notices.iter().filter_map(event).collect()
}

fn message(ltime: u64, name: &str) -> Vec<u8> {
    EventMessage { ltime, name, payload: b"x", coalesce: false }.to_bytes()
}

fn receive(subject: &mut Subject, ltime: u64, name: &str) -> Output {
    subject.receive(&[Message::User(&message(ltime, name))])
}

fn fire(subject: &mut Subject, name: &str, payload: &[u8]) -> (Output, Result<(), FireEventRefusal>) {
    let order = Operation::FireEvent { id: 1, name: name.to_owned(), payload: payload.to_vec(), coalesce: false };
    let mut out = Output::default();
    subject.swim.handle(subject.now, Input::Operation(order), &mut out);
    let ended = |notice: &Notice| match notice {
        Notice::FireEventEnded { outcome, .. } => Some(*outcome),
        _ => None,
    };
    let outcome = out.notices.iter().find_map(ended).expect("an order is answered");
    (out, outcome)
}

#[test]
fn event_is_delivered_once_and_rebroadcast_once() {
    let mut subject = Subject::among(&["a", "b"]);
    assert_eq!(delivered(&receive(&mut subject, 5, "deploy")), [(5, "deploy".to_owned())]);
    assert_eq!(subject.swim.stats().event_queue, 1);
    assert_eq!(delivered(&receive(&mut subject, 5, "deploy")), []);
    assert_eq!((subject.swim.stats().event_queue, subject.swim.stats().event_time), (1, 6));
    assert_eq!(delivered(&receive(&mut subject, 5, "restart")), [(5, "restart".to_owned())]);
}

#[test]
fn event_older_than_the_buffer_is_not_delivered() {
    let mut subject = Subject::among(&["a"]);
    receive(&mut subject, 600, "now");
    assert_eq!(delivered(&receive(&mut subject, 88, "old")), []);
    assert_eq!(delivered(&receive(&mut subject, 89, "just")), [(89, "just".to_owned())]);
}

#[test]
fn our_own_event_is_delivered_locally_and_broadcast() {
    let mut subject = Subject::among(&["a"]);
    let (out, outcome) = fire(&mut subject, "deploy", b"7");
    assert_eq!((delivered(&out), outcome), (vec![(1, "deploy".to_owned())], Ok(())));
    assert_eq!((subject.swim.stats().event_queue, subject.swim.stats().event_time), (1, 2));
    let (out, _) = fire(&mut subject, "deploy", b"7");
    assert_eq!(delivered(&out), [(2, "deploy".to_owned())], "the same again is another event");
}

#[test]
fn event_above_the_size_limit_is_refused() {
    let mut subject = Subject::among(&["a"]);
    let (_, outcome) = fire(&mut subject, "deploy", &[0; 507]);
    assert_eq!(outcome, Err(FireEventRefusal::TooLong));
    let (_, outcome) = fire(&mut subject, "deploy", &[0; 500]);
    assert_eq!(outcome, Err(FireEventRefusal::TooLongEncoded));
    assert_eq!(subject.swim.stats().event_queue, 0);
}

#[test]
fn push_pull_delivers_missed_events_but_our_join_skips_older_ones() {
    let past = || vec![EventsAtTime { ltime: 7, events: vec![(Arc::from("deploy"), Arc::from(&b"x"[..]))] }];
    let mut subject = Subject::among(&["a"]);
    let mut out = Output::default();
    subject.swim.merge_events(false, 8, &past(), &mut out);
    assert_eq!(delivered(&out), [(7, "deploy".to_owned())]);
    assert_eq!(subject.swim.recent_events(), past());
    let mut newcomer = Subject::among(&["a"]);
    let mut out = Output::default();
    newcomer.swim.merge_events(true, 8, &past(), &mut out);
    assert_eq!(delivered(&out), []);
    assert_eq!(delivered(&receive(&mut newcomer, 7, "deploy")), [], "nor does a late rumour");
    assert_eq!(delivered(&receive(&mut newcomer, 8, "next")), [(8, "next".to_owned())]);
}

#[test]
fn flood_of_forged_events_is_limited_and_counted() {
    let mut subject = Subject::among(&["a"]);
    let name = "n".repeat(1000);
    for number in 0..10_000 {
        let body = EventMessage { ltime: 5, name: &name, payload: &u32::to_be_bytes(number), coalesce: false };
        subject.receive(&[Message::User(&body.to_bytes())]);
    }
    let stats = subject.swim.stats();
    assert!(
        stats.event_queue <= 4096 && stats.counters.refused > 0 && stats.counters.broadcasts_dropped > 0,
        "{stats:?}"
    );
}

#[test]
fn captured_events_survive_a_round_trip() {
    let mut names = Vec::new();
    for packet in captured_events("udp") {
        packet::unpack(&packet, &mut |bare| {
            let Ok(Message::User(body)) = Message::read(bare) else { return };
            if let Ok(SerfMessage::Event(event)) = SerfMessage::read(body) {
                assert_eq!(event.to_bytes(), body);
                names.push(event.name.to_owned());
            }
        })
        .expect("a packet");
    }
    assert_eq!(names, ["deploy", "restart"]);
}

#[test]
fn captured_push_pull_with_events_survives_a_round_trip() {
    let [sent] = &captured_events("tcp")[..] else { panic!("one stream") };
    let bytes = stream::decompress_message(sent.clone()).expect("a stream");
    let Ok(StreamMessage::PushPull(state)) = StreamMessage::read(&bytes) else { panic!("no push/pull") };
    let serf = SerfState::read(state.user).expect("serf's part");
    assert_eq!(serf.events.iter().map(|past| past.events.len()).sum::<usize>(), 2);
    assert_eq!(SerfState::read(&serf.to_bytes()), Ok(serf.clone()));
    // Serf encodes its map of status times in random order; compare the rest.
    let events = |bytes: &[u8]| {
        let at = bytes.windows(6).position(|window| window == b"Events").expect("events");
        bytes[at..at + 600].to_vec()
    };
    assert_eq!(events(&serf.to_bytes()), events(state.user));
}
