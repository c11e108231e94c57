//! Decrypts messages that Debian's serf 0.9.4 encrypted (`golden/`), and encrypts them again.
//!
//! The line `padded` has version 0. That serf decrypts it but never sends it, so another AES-GCM implementation made
//! it.

use std::sync::Arc;

use agent_swim::codec::Message;
use agent_swim::packet::unpack;
use agent_swim::stream::{self, StreamMessage};
use base64::Engine;

use super::keyring::{Key, Keyring};

const CAPTURED: &str = include_str!("golden/serf-0.9.4-sealed.txt");

fn lines(of: &str) -> impl Iterator<Item = &'static str> {
    let of = of.to_owned();
    CAPTURED.lines().filter_map(|line| line.split_once(' ')).filter(move |(on, _)| *on == of).map(|(_, text)| text)
}

fn sealed(on: &str) -> Vec<Vec<u8>> {
    lines(on).map(|digits| hex::decode(digits).expect("hexadecimal")).collect()
}

fn keyring() -> Arc<Keyring> {
    let text = lines("key").next().expect("the pool's key");
    let bytes = base64::engine::general_purpose::STANDARD.decode(text).expect("a key");
    Keyring::new(vec![Key::new(&bytes).expect("a key's size")], true, true)
}

/// The messages of an encrypted packet.
fn opened(packet: &[u8]) -> Vec<Vec<u8>> {
    let plain = keyring().open_packet(packet).expect("sealed with this key").expect("sealed");
    let mut parts = Vec::new();
    unpack(&plain, &mut |bare| parts.push(bare.to_vec())).expect("a packet");
    parts
}

#[test]
fn captured_packets_decrypt_and_keep_their_length() {
    let mut queries = 0;
    for packet in sealed("udp") {
        for part in opened(&packet) {
            let message = Message::read(&part).expect("a message");
            assert_eq!(message.to_bytes(), part);
            queries += usize::from(part.windows(6).any(|six| six == b"_serf_"));
        }
        let plain = keyring().open_packet(&packet).expect("sealed with this key").expect("sealed");
        assert_eq!(keyring().encrypt_packet(plain).len(), packet.len());
    }
    assert!(queries >= 3, "the queries that manage keys are among them");
}

#[test]
fn captured_streams_decrypt_to_a_push_pull() {
    let streams = sealed("tcp");
    assert_eq!(streams.len(), 3);
    for sent in streams {
        let plain = keyring().open_stream(sent.clone()).expect("sealed with this key");
        let state = stream::decompress_message(plain.clone()).expect("a stream");
        assert!(matches!(StreamMessage::read(&state), Ok(StreamMessage::PushPull(_))));
        assert_eq!(keyring().encrypt_stream(plain).len(), sent.len());
    }
}

#[test]
fn packet_of_version_0_with_padding_decrypts() {
    let [packet] = &sealed("padded")[..] else { panic!("one line is padded") };
    assert_eq!(packet[0], 0);
    for part in opened(packet) {
        assert_eq!(Message::read(&part).expect("a message").to_bytes(), part);
    }
}
