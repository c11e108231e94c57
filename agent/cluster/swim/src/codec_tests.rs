//! Decodes messages that Debian's serf 0.9.4 sent (`golden/`), and compares the encoded result byte for byte.

use super::codec::{Message, kind};
use super::packet::{self, pack};
use super::serf_codec::{SerfMessage, SerfState, write_intent};
use super::stream::{self, Scan, StreamMessage};

/// Joins, probes, leaves and failures; and user events, queries and their responses, relayed ones included.
const CAPTURED: [&str; 2] = [include_str!("golden/serf-0.9.4.txt"), include_str!("golden/serf-0.9.4-user.txt")];

/// Captured from three members while user events were fired and queries sent.
pub(super) fn captured_events(carrier: &str) -> Vec<Vec<u8>> {
    read(include_str!("golden/serf-0.9.4-events.txt"), carrier)
}

pub(super) fn captured(carrier: &str) -> Vec<Vec<u8>> {
    CAPTURED.iter().flat_map(|text| read(text, carrier)).collect()
}

fn read(text: &str, carrier: &str) -> Vec<Vec<u8>> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.filter(|(on, _)| *on == carrier).map(|(_, digits)| hex::decode(digits).expect("hexadecimal")).collect()
}

#[test]
fn captured_messages_survive_a_round_trip() {
    let mut kinds = std::collections::BTreeSet::new();
    for packet in captured("udp") {
        packet::unpack(&packet, &mut |bare| {
            let message = Message::read(bare).expect("a message");
            assert_eq!(message.to_bytes(), bare, "{message:?}");
            kinds.insert(bare[0]);
        })
        .expect("a packet");
    }
    let all =
        [kind::PING, kind::INDIRECT_PING, kind::ACK, kind::SUSPECT, kind::ALIVE, kind::DEAD, kind::USER, kind::NACK];
    assert_eq!(kinds.into_iter().collect::<Vec<_>>(), all);
}

#[test]
fn captured_packets_are_framed_the_same() {
    for packet in captured("udp") {
        let mut parts = Vec::new();
        packet::unpack(&packet, &mut |bare| parts.push(bare.to_vec())).expect("a packet");
        assert_eq!(pack(&parts, packet[0] == kind::HAS_CRC), packet);
    }
}

#[test]
fn captured_intents_survive_a_round_trip() {
    let mut intents = 0;
    for packet in captured("udp") {
        let check = &mut |bare: &[u8]| {
            if let Ok(Message::User(body)) = Message::read(bare)
                && let Ok(SerfMessage::Intent(intent)) = SerfMessage::read(body)
            {
                assert_eq!(write_intent(&intent), body);
                intents += 1;
            }
        };
        packet::unpack(&packet, check).expect("a packet");
    }
    assert!(intents > 0);
}

#[test]
fn captured_push_pulls_survive_a_round_trip() {
    for sent in captured("tcp") {
        let bytes = stream::decompress_message(sent.clone()).expect("a stream");
        let Ok(StreamMessage::PushPull(state)) = StreamMessage::read(&bytes) else { panic!("no push/pull: {bytes:?}") };
        let serf = SerfState::read(state.user).expect("serf's part");
        assert_eq!(SerfState::read(&serf.to_bytes()), Ok(serf));
        assert_eq!(stream::push_pull(state.join, state.members.into_iter(), state.user), sent);
    }
}

#[test]
fn scan_finds_the_last_byte_of_a_stream_message() {
    for sent in captured("tcp") {
        for bytes in [sent.clone(), stream::decompress_message(sent).expect("a stream")] {
            let mut scan = Scan::default();
            for end in 0..bytes.len() {
                assert_eq!(scan.is_whole(&bytes[..end]), Ok(false), "at {end} of {}", bytes.len());
            }
            assert_eq!(scan.is_whole(&bytes), Ok(true));
        }
    }
}

#[test]
fn truncated_and_changed_packets_do_not_panic() {
    for packet in captured("udp").into_iter().chain(captured("tcp")) {
        for at in 0..packet.len() {
            for damaged in [packet[..at].to_vec(), {
                let mut changed = packet.clone();
                changed[at] ^= 0xff;
                changed
            }] {
                // An error is fine here; a panic or an endless loop is not.
                let _ = packet::unpack(&damaged, &mut |bare| {
                    let _ = Message::read(bare);
                });
                let _ = stream::decompress_message(damaged).map(|bytes| drop(StreamMessage::read(&bytes)));
            }
        }
    }
}
