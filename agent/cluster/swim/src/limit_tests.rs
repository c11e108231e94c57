//! Every limit on input from untrusted peers, reached.

use std::net::SocketAddr;
use std::time::Duration;

use super::codec::{Alive, Message, Ping, State, kind};
use super::msgpack::{DecodeError, Writer};
use super::packet::{compress, pack, unpack};
use super::serf_codec::{Intent, SerfState, write_intent};
use super::stream::{self, Scan, StreamMessage};
use super::tests::{Subject, alive};
use super::{Input, VERSIONS};

fn address(last: u8) -> SocketAddr {
    SocketAddr::from(([10, 9, 9, last], 8301))
}

/// The number of visited messages, and whether the whole packet was accepted.
fn visits(packet: &[u8]) -> (usize, bool) {
    let mut visited = 0;
    let outcome = unpack(packet, &mut |_| visited += 1);
    (visited, outcome.is_ok())
}

fn compound(parts: &[Vec<u8>]) -> Vec<u8> {
    let mut out = vec![kind::COMPOUND, u8::try_from(parts.len()).expect("at most 255")];
    for part in parts {
        out.extend(u16::try_from(part.len()).expect("a short part").to_be_bytes());
    }
    parts.iter().for_each(|part| out.extend(part));
    out
}

#[test]
fn nested_compression_shares_one_size_limit() {
    let large = compress(&vec![kind::USER; 1000 << 10]).expect("it gets smaller");
    assert!(large.len() < 3000, "{}", large.len());
    assert_eq!(visits(&large), (1, true));
    // One such message alone is within the size limit, but thirty together are not.
    let bomb = compound(&vec![large; 30]);
    assert_eq!(visits(&bomb), (1, false));
    let twice = compress(&bomb).expect("it gets smaller still");
    assert_eq!(visits(&twice), (0, false), "what the outer one took the inner one has not");
}

#[test]
fn messages_in_one_packet_are_limited() {
    let full = compound(&vec![vec![kind::USER]; 255]);
    assert_eq!(visits(&full), (255, true));
    let (visited, whole) = visits(&compound(&vec![full; 20]));
    assert!((255..1024).contains(&visited) && !whole, "{visited}");
}

#[test]
fn nesting_depth_of_frames_is_limited() {
    let mut packet = vec![kind::USER];
    for _ in 0..4 {
        packet = compound(&[packet]);
    }
    assert_eq!(visits(&packet), (1, true));
    assert_eq!(visits(&compound(&[packet])), (0, false));
}

fn scan(bytes: &[u8]) -> Result<bool, DecodeError> {
    Scan::default().is_whole(bytes)
}

#[test]
fn invalid_stream_is_refused_before_its_end() {
    // Three invalid messages: a push/pull whose member is an endless array, a ping that is an endless array, and a
    // compressed message with an unknown field.
    let mut endless = vec![kind::PUSH_PULL];
    let mut writer = Writer(&mut endless);
    writer.map(1);
    writer.field("Nodes", |w| w.uint(1));
    writer.array(1 << 20);
    assert_eq!(scan(&endless), Ok(false), "it may still become one");
    endless.extend(vec![0xc0; 100 << 10]);
    assert!(scan(&endless).is_err());
    let mut ping = vec![kind::PING, 0xdd, 0x00, 0x10, 0x00, 0x00];
    ping.extend(vec![0xc0; 100 << 10]);
    assert!(scan(&ping).is_err());
    let mut packed = vec![kind::COMPRESS];
    let mut writer = Writer(&mut packed);
    writer.map(1);
    writer.field("Else", |w| w.array(1 << 20));
    assert!(scan(&packed).is_err());
    assert!(scan(&[kind::LABEL, 1, b'x']).is_err());
    assert!(scan(&vec![kind::USER; (20 << 20) + 1]).is_err(), "longer than any state");
}

#[test]
fn push_pull_is_limited_in_members_and_decompressed_size() {
    let mut claimed = vec![kind::PUSH_PULL];
    let mut writer = Writer(&mut claimed);
    writer.map(1);
    writer.field("Nodes", |w| w.uint(1 << 21));
    assert!(scan(&claimed).is_err() && StreamMessage::read(&claimed).is_err());
    let bomb = compress(&vec![0; 41 << 20]).expect("it gets smaller");
    assert!(bomb.len() < 100_000, "{}", bomb.len());
    assert!(stream::decompress_message(bomb).is_err());
}

#[test]
fn names_and_tags_above_the_limits_are_refused() {
    let long = "n".repeat(256);
    let mut subject = Subject::among(&["a"]);
    let meta = [0xff; 513];
    let member =
        |node, meta| Message::Alive(Alive { incarnation: 1, node, address: address(1), meta, versions: VERSIONS });
    subject.receive(&[member(&long, &[]), member("b", &meta), member("", &[])]);
    let intent = write_intent(&Intent { is_leave: false, ltime: 9, node: &long, prune: false });
    subject.receive(&[Message::User(&intent)]);
    assert_eq!(subject.swim.members().count(), 2);
    assert_eq!(subject.swim.stats().counters.malformed, 4);
    let mut state = SerfState::default();
    state.status_ltimes.insert(long.as_str().into(), 7);
    assert!(SerfState::read(&state.to_bytes()).is_err());
    state.status_ltimes.clear();
    state.left.push(long.as_str().into());
    assert!(SerfState::read(&state.to_bytes()).is_err());
}

/// Sends 20,000 different forged messages of each kind.
#[test]
fn floods_of_forged_messages_stay_within_the_limits() {
    let mut subject = Subject::among(&["a", "b"]);
    let before = subject.swim.stats().counters;
    for number in 0..20_000u32 {
        let name = format!("forged-{number}");
        let intent = write_intent(&Intent { is_leave: number % 2 == 0, ltime: 5, node: &name, prune: true });
        let accusation = super::codec::Accusation { incarnation: number, node: "a", from: &name };
        let indirect =
            super::codec::IndirectPing { seq: number, target: address(7), node: &name, nack: true, source: None };
        let messages = [
            Message::User(&intent),
            Message::Suspect(accusation),
            Message::IndirectPing(indirect),
            Message::Ping(Ping { seq: number, node: "me", source: None }),
            // Sequence numbers that none of our own pings has.
            Message::Ack { seq: u32::MAX - number, payload: b"\x01\x80" },
            Message::Nack { seq: u32::MAX - number },
        ];
        let parts: Vec<Vec<u8>> = messages.iter().map(Message::to_bytes).collect();
        subject.handle(Input::Packet { from: address(8), bytes: &pack(&parts, false) });
    }
    let stats = subject.swim.stats();
    assert!(stats.counters.refused > before.refused + 20_000, "relays and intents: {:?}", stats.counters);
    assert_eq!(subject.swim.members().count(), 3);
    assert!(stats.intent_queue <= 16_384, "{}", stats.intent_queue);
    assert!(subject.swim.deadlines.len() < 1100, "{}", subject.swim.deadlines.len());
    assert!(subject.swim.members["a"].suspicion.as_ref().is_none_or(|s| s.suspected_by().len() <= 3));
    subject.advance(Duration::from_secs(5));
    assert!(subject.swim.deadlines.len() < 20, "relays end: {}", subject.swim.deadlines.len());
}

#[test]
fn push_pull_with_an_incompatible_member_is_rejected_and_counted() {
    let mut subject = Subject::among(&["a"]);
    let stranger = Alive { incarnation: 1, node: "x", address: address(1), meta: &[], versions: [4, 5, 4, 2, 5, 4] };
    let state = stream::push_pull(true, [(stranger, State::Alive)].into_iter(), &SerfState::default().to_bytes());
    let out = subject.handle(Input::StreamRequest { stream: 1, from: address(1), bytes: &state });
    assert_eq!(out.replies.len(), 1, "it gets our state, as in memberlist");
    assert_eq!(subject.swim.members().count(), 2);
    assert_eq!(subject.swim.stats().counters.merges_rejected, 1);
    subject.receive(&[Message::Alive(stranger), alive("b", 3, 1)]);
    assert_eq!((subject.swim.members().count(), subject.swim.stats().counters.incompatible), (3, 1));
}
