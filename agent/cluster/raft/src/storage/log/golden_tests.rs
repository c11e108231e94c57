//! The bytes of every kind of frame, positional as the first version wrote them and tagged as this one does. Every
//! later version must read both.

use std::collections::{BTreeMap, BTreeSet};

use agent_store::command::{Command, KvCommand};
use shared_time::WallTime;

use super::frame::{Cursor, FRAME_BYTES, Frame, FrameHeader, Head, Kind};
use super::*;
use crate::storage::file::MemoryDisk;
use crate::storage::record::CarriedState;
use crate::types::{Membership, Peer, Proposal, ServerId};

const SALT: u32 = 0x5a17_0001;

/// The frames of a segment in their order.
const SEGMENT: [(Kind, &str); 8] = [
    (
        Kind::Checkpoint,
        "aa3a15451c000000040302010800000000100000000000000000000000000000000000000000000001020000000000000000\
         00000000000000cd0001010501010301010600000000",
    ),
    (
        Kind::Vote,
        "9cd20a4b12000000aa3a15450400000000100000000000000300000000000000000000000000000003000000000000000000\
         000000000000ab01000000000000",
    ),
    (
        Kind::Membership,
        "8676570a970000009cd20a4b0300000000100000000000000300000000000000070000000000000002010000000000000000\
         0000000000000001020000000000000000000000000000000100000000000000000000000000000002030000000000000000\
         0000000000000001026e310d31302e302e302e313a3833303000000000000000000000000000000002026e320d31302e302e\
         302e323a3833303000000000000000000000000000000003026e330d31302e302e302e333a3833303000",
    ),
    (Kind::Blank, "a1582f21000000008676570a01000000001000000000000003000000000000000800000000000000"),
    (
        Kind::Command,
        "2fe4556d0f000000a1582f21020000000010000000000000030000000000000009000000000000008280f281838985060200\
         016b01762a00",
    ),
    (Kind::Truncate, "7464740a000000002fe4556d06000000001000000000000000000000000000000900000000000000"),
    (Kind::Committed, "5bf595b3000000007464740a05000000001000000000000003000000000000000800000000000000"),
    (Kind::Purge, "017c45f6000000005bf595b307000000001000000000000001000000000000000600000000000000"),
];
/// The frames of [`SEGMENT`] with tagged payloads.
const TAGGED: [&str; 8] = [
    "d4b264fc73000000040302014800000000100000000000000000000000000000000000000000000084a4766f746583a47465\
     726d02a6736572766572dc0010000000000000000000000000000000cccda9636f6d6d6974746564c2a9636f6d6d69747465\
     6482a47465726d01a5696e64657805a670757267656482a47465726d01a5696e64657803a46c61737482a47465726d01a569\
     6e646578060000000000",
    "67351e092d000000d4b264fc4400000000100000000000000300000000000000000000000000000083a47465726d03a67365\
     72766572dc0010000000000000000000000000000000ccaba9636f6d6d6974746564c3000000",
    "806f7d69eb00000067351e094300000000100000000000000300000000000000070000000000000082a7636f6e6669677392\
     91dc00100000000000000000000000000000000192dc001000000000000000000000000000000001dc001000000000000000\
     000000000000000002a570656572739383a26964dc001000000000000000000000000000000001a46e616d65a26e31a76164\
     6472657373ad31302e302e302e313a3833303083a26964dc001000000000000000000000000000000002a46e616d65a26e32\
     a761646472657373ad31302e302e302e323a3833303083a26964dc001000000000000000000000000000000003a46e616d65\
     a26e33a761646472657373ad31302e302e302e333a383330300000000000",
    "9ed70afe00000000806f7d6941000000001000000000000003000000000000000800000000000000",
    "9d3832bd3c0000009ed70afe4200000000100000000000000300000000000000090000000000000082a961745f6d6963726f\
     73cf00060a24181e4001a7636f6d6d616e6481a24b7681a353657483a36b6579a16ba576616c7565c40176a5666c6167732a\
     00000000",
    "9dfc3c33000000009d3832bd46000000001000000000000000000000000000000900000000000000",
    "0ef23e51000000009dfc3c3345000000001000000000000003000000000000000800000000000000",
    "e41a72b1000000000ef23e5147000000001000000000000001000000000000000600000000000000",
];
const HEAD: &str = "71756f7261746501010000004a699d1f0100175a040302010700000000000000001000000000000000000000000000000000\
                    0000000000000000000000000000";

fn bytes(digits: &str) -> Vec<u8> {
    hex::decode(digits).expect("hexadecimal")
}

fn vote() -> Vote {
    Vote::new_committed(3, ServerId(0xab))
}

fn membership() -> Membership {
    let peer = |n: u8| Peer { name: format!("n{n}"), address: format!("10.0.0.{n}:8300") };
    let voters = vec![BTreeSet::from([ServerId(1)]), BTreeSet::from([ServerId(1), ServerId(2)])];
    Membership::new(voters, BTreeMap::from([1, 2, 3].map(|n| (ServerId(u128::from(n)), peer(n))))).expect("valid")
}

fn proposal() -> Proposal {
    let command = Command::Kv(KvCommand::Set { key: "k".to_owned(), value: b"v"[..].into(), flags: 42 });
    Proposal { at: WallTime::from_micros(1_700_000_000_000_001), waited_ms: None, command: command.into() }
}

fn carried() -> CarriedState {
    CarriedState {
        vote: Some(Vote::new(2, ServerId(0xcd))),
        committed: Some(LogId::new_term_index(1, 5)),
        purged: Some(LogId::new_term_index(1, 3)),
        last: Some(LogId::new_term_index(1, 6)),
    }
}

fn head() -> Head {
    Head { salt: SALT, prev: 0x0102_0304, number: 7, base: 4096 }
}

fn payload(kind: Kind) -> Vec<u8> {
    match kind {
        Kind::Blank | Kind::Committed | Kind::Truncate | Kind::Purge => Vec::new(),
        Kind::Command => record::write_proposal(&proposal(), Vec::new()),
        Kind::Membership => record::write_membership(&membership(), Vec::new()),
        Kind::Vote => record::write_vote(&vote(), Vec::new()),
        Kind::Checkpoint => record::write_carried(&carried(), Vec::new()),
    }
}

fn written() -> Vec<String> {
    let mut chain: Cursor = head().chain();
    let locations = [(0, 0), (3, 0), (3, 7), (3, 8), (3, 9), (0, 9), (3, 8), (1, 6)];
    let mut out = Vec::new();
    for ((kind, _), (term, index)) in SEGMENT.into_iter().zip(locations) {
        let mut bytes = Vec::new();
        let synced = head().base;
        frame::write(&mut chain, &Frame { kind, term, index, synced }, &payload(kind), &mut bytes);
        out.push(hex::encode(bytes));
    }
    out
}

#[test]
fn written_bytes_have_not_changed() {
    assert_eq!(hex::encode(head().write()), HEAD);
    assert_eq!(written(), TAGGED);
}

#[test]
fn every_kind_decodes() {
    let tagged = SEGMENT.into_iter().map(|(kind, _)| kind).zip(TAGGED);
    for (kind, hex) in SEGMENT.into_iter().chain(tagged) {
        let bytes = bytes(hex);
        let header = FrameHeader::read(bytes.first_chunk::<FRAME_BYTES>().expect("a frame"), bytes.len() as u64);
        let header = header.expect("a frame");
        assert_eq!(Kind::of(header.kind), Some(kind));
        let payload = &bytes[frame::payload(header.length)];
        let payload = header.encoded(payload);
        match kind {
            Kind::Blank | Kind::Committed | Kind::Truncate | Kind::Purge => assert_eq!(header.length, 0),
            Kind::Command => {
                assert_eq!(record::read_proposal(payload).expect("decodes"), proposal());
                assert_eq!(record::read_proposal_time(payload), proposal().at);
            }
            Kind::Membership => assert_eq!(record::read_membership(payload).expect("decodes"), membership()),
            Kind::Vote => assert_eq!(record::read_vote(payload).expect("decodes"), vote()),
            Kind::Checkpoint => assert_eq!(record::read_carried(payload).expect("decodes"), carried()),
        }
    }
}

#[test]
fn a_complete_segment_opens() {
    let disk = MemoryDisk::default();
    let file = disk.create(&frame::segment_name(7), 8192).expect("created");
    let frames: String = SEGMENT.iter().map(|(_, hex)| *hex).collect();
    file.write_at(0, &bytes(&format!("{HEAD}{frames}"))).expect("written");
    let log = recover::recover(&disk, 8192, false).expect("opens").expect("is there");
    assert_eq!((log.index.vote(), log.index.committed()), (Some(vote()), Some(LogId::new_term_index(3, 8))));
    assert_eq!((log.index.purged(), log.index.next()), (Some(LogId::new_term_index(1, 6)), 9));
    assert_eq!(log.cut_bytes, 0);
}

/// Opens the segment above with each byte changed.
#[test]
fn a_changed_byte_never_panics_and_is_never_accepted() {
    let frames: String = SEGMENT.iter().map(|(_, hex)| *hex).collect();
    let whole = bytes(&format!("{HEAD}{frames}"));
    for at in 0..whole.len() {
        for change in [1, 0x80, 0xff] {
            let mut changed = whole.clone();
            changed[at] ^= change;
            let disk = MemoryDisk::default();
            let file = disk.create(&frame::segment_name(7), 8192).expect("created");
            file.write_at(0, &changed).expect("written");
            match recover::recover(&disk, 8192, false) {
                Ok(Some(log)) => assert!(log.index.next() <= 10, "byte {at}"),
                Ok(None) | Err(RecoverError::Damaged(_)) => {}
                Err(error) => panic!("byte {at}: {error}"),
            }
        }
    }
}
