//! Vivaldi: encoding as serf's, convergence, and rejected input.

use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use shared_api::coordinate::Coordinate;

use super::codec::{Message, kind};
use super::coordinate::{ORIGIN, Vivaldi, read, write};
use super::tests::{Subject, alive, dead};
use super::{Input, Operation, packet};

const MILLISECOND: Duration = Duration::from_millis(1);

fn at(first: f64) -> Coordinate {
    let mut coordinate = Coordinate { error: 0.5, ..ORIGIN };
    coordinate.vec[0] = first;
    coordinate
}

#[test]
fn captured_coordinates_survive_a_round_trip() {
    let mut seen = 0;
    for packet in super::codec_tests::captured("udp") {
        packet::unpack(&packet, &mut |bare| {
            if bare[0] == kind::ACK
                && let Ok(Message::Ack { payload, .. }) = Message::read(bare)
                && !payload.is_empty()
            {
                let coordinate = read(payload).expect("a coordinate of serf's");
                assert_eq!(write(&coordinate), payload);
                seen += 1;
            }
        })
        .expect("a packet");
    }
    assert!(seen >= 4, "{seen}");
}

#[test]
fn coordinates_converge_to_the_real_distances() {
    let count = 6;
    let spacing = 0.010;
    let mut rng = SmallRng::seed_from_u64(7);
    let mut members: Vec<Vivaldi> = (0..count).map(|_| Vivaldi::default()).collect();
    let truth = |a: usize, b: usize| a.abs_diff(b) as f64 * spacing;
    for round in 0..500 {
        for me in 0..count {
            let peer = (me + 1 + round % (count - 1)) % count;
            let theirs = members[peer].own;
            members[me].update(&theirs, truth(me, peer), &mut rng);
        }
    }
    for a in 0..count {
        for b in 0..a {
            let estimated = members[a].own.distance_to(&members[b].own);
            let error = (estimated - truth(a, b)).abs() / truth(a, b);
            assert!(error < 0.25, "{a} to {b}: {estimated} for {}", truth(a, b));
        }
    }
    assert!(members.iter().all(|member| member.own.error < 0.5 && member.resets == 0));
}

#[test]
fn invalid_coordinates_are_refused() {
    let good = at(0.01);
    assert_eq!(read(&write(&good)), Some(good));
    let bad = |change: fn(&mut Coordinate)| {
        let mut coordinate = good;
        change(&mut coordinate);
        assert_eq!(read(&write(&coordinate)), None, "{coordinate:?}");
    };
    bad(|c| c.vec[7] = f64::NAN);
    bad(|c| c.vec[0] = f64::INFINITY);
    bad(|c| c.vec[0] = -1e9);
    bad(|c| c.height = -0.1);
    bad(|c| c.height = f64::NEG_INFINITY);
    bad(|c| c.error = -1.0);
    bad(|c| c.adjustment = f64::NAN);
    let mut other_version = write(&good);
    other_version[0] = 2;
    assert_eq!(read(&other_version), None);
    let bytes = write(&good);
    for length in 0..bytes.len() {
        assert_eq!(read(&bytes[..length]), None, "{length} bytes");
    }
    let mut seven = bytes;
    let head = seven.iter().rposition(|byte| *byte == 0x98).expect("an array of eight");
    seven[head] = 0x97;
    assert_eq!(read(&seven), None, "another number of dimensions");
}

#[test]
fn coordinate_that_is_not_finite_is_reset() {
    let mut vivaldi = Vivaldi::default();
    vivaldi.own.vec[3] = f64::NAN;
    vivaldi.update(&at(0.01), 0.01, &mut SmallRng::seed_from_u64(1));
    assert_eq!((vivaldi.own, vivaldi.resets), (ORIGIN, 1));
}

impl Subject {
    /// Waits for our next ping and answers it after `round_trip`.
    fn answer_next_ping(&mut self, round_trip: Duration, payload: &[u8]) {
        let seq = self.next_ping();
        self.now = self.now + round_trip;
        self.receive(&[Message::Ack { seq, payload }]);
    }

    fn next_ping(&mut self) -> u32 {
        for _ in 0..1000 {
            self.now = self.swim.next_deadline().expect("a probe is due").max(self.now);
            let out = self.handle(Input::Wake);
            for packet in &out.packets {
                let mut seq = None;
                packet::unpack(&packet.bytes, &mut |bare| {
                    if let Ok(Message::Ping(ping)) = Message::read(bare) {
                        seq = Some(ping.seq);
                    }
                })
                .expect("our own packet");
                if let Some(seq) = seq {
                    return seq;
                }
            }
        }
        panic!("no ping went out");
    }

    fn coordinate_names(&self) -> Vec<String> {
        self.swim.coordinates().map(|(name, _)| name.to_string()).collect()
    }
}

#[test]
fn direct_ack_updates_both_coordinates() {
    let mut subject = Subject::among(&["a"]);
    assert_eq!((subject.coordinate_names(), subject.swim.coordinate()), (vec!["me".to_owned()], Some(ORIGIN)));
    let before = subject.swim.stats().coordinate_index;
    subject.answer_next_ping(10 * MILLISECOND, &write(&at(0.0)));
    assert_eq!(subject.coordinate_names(), ["a", "me"]);
    assert_ne!(subject.swim.coordinate(), Some(ORIGIN));
    assert!(subject.swim.stats().coordinate_index > before);
    assert_eq!(subject.swim.stats().counters.coordinates_rejected, 0);
}

#[test]
fn one_slow_round_trip_of_three_is_filtered_out() {
    let coordinate = |spike: Duration| {
        let mut subject = Subject::among(&["a"]);
        for round_trip in [10 * MILLISECOND, 10 * MILLISECOND, spike] {
            subject.answer_next_ping(round_trip, &write(&at(0.0)));
        }
        subject.swim.coordinate()
    };
    assert_eq!(coordinate(10 * MILLISECOND), coordinate(100 * MILLISECOND));
}

#[test]
fn ack_with_an_invalid_coordinate_counts_as_an_ack_only() {
    let mut subject = Subject::among(&["a"]);
    subject.answer_next_ping(10 * MILLISECOND, &write(&at(f64::NAN)));
    subject.answer_next_ping(10 * MILLISECOND, b"\x01\xff\xff");
    assert_eq!((subject.coordinate_names(), subject.swim.coordinate()), (vec!["me".to_owned()], Some(ORIGIN)));
    assert_eq!(subject.swim.stats().counters.coordinates_rejected, 2);
    assert_eq!(subject.status("a"), Some(shared_events::MemberStatus::Alive));
}

#[test]
fn forwarded_and_late_acks_do_not_change_coordinates() {
    let mut subject = Subject::among(&["a", "b"]);
    subject.answer_next_ping(10 * MILLISECOND, &[]);
    subject.answer_next_ping(600 * MILLISECOND, &write(&at(0.0)));
    assert_eq!((subject.coordinate_names(), subject.swim.coordinate()), (vec!["me".to_owned()], Some(ORIGIN)));
}

#[test]
fn coordinate_is_removed_after_a_leave_or_reap() {
    let mut subject = Subject::among(&["a"]);
    subject.answer_next_ping(10 * MILLISECOND, &write(&at(0.0)));
    subject.receive(&[dead("a", "me", 1)]);
    assert_eq!(subject.coordinate_names(), ["a", "me"], "one that failed keeps its place, as in Consul's catalog");
    subject.advance(subject.swim.config.timing.reconnect_timeout + Duration::from_secs(60));
    assert_eq!(subject.coordinate_names(), ["me"], "reaped");
    subject.receive(&[alive("b", 3, 1)]);
    subject.answer_next_ping(10 * MILLISECOND, &write(&at(0.0)));
    assert_eq!(subject.coordinate_names(), ["b", "me"]);
    let before = subject.swim.stats().coordinate_index;
    subject.receive(&[dead("b", "b", 1)]);
    assert_eq!(subject.coordinate_names(), ["me"], "left");
    assert!(subject.swim.stats().coordinate_index > before);
}

#[test]
fn disabled_coordinates_are_neither_sent_nor_used() {
    let mut subject = Subject::among(&["a"]);
    subject.swim.config.coordinates = false;
    assert!(subject.swim.ack_payload().is_empty());
    subject.answer_next_ping(10 * MILLISECOND, &write(&at(0.0)));
    assert_eq!((subject.coordinate_names(), subject.swim.coordinate()), (Vec::new(), None));
}

#[test]
fn only_a_member_gets_a_coordinate_from_outside() {
    let mut subject = Subject::among(&["a"]);
    for name in ["a", "external"].map(str::to_owned) {
        subject.handle(Input::Operation(Operation::SetCoordinate { name, coordinate: at(0.5) }));
    }
    assert_eq!(subject.coordinate_names(), ["a", "me"]);
}
