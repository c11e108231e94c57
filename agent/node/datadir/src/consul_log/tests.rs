//! Small logs of both stores. The agent's `takeover` tests read the log of a real Consul.

use std::fs;

use super::*;

const SEGMENT: &str = "wal/00000000000000000001-0000000000000000.wal";
/// The command types of the test log's entries, from index 1 on.
const KINDS: [u8; 4] = [kind::KEY, kind::SESSION, kind::COORDINATES | IGNORE_IF_UNKNOWN, kind::KEY];

fn words(words: &[u32]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn segment(first: u8, kinds: &[u8]) -> Vec<u8> {
    let frames =
        |(index, kind): (u8, &u8)| [words(&[1, 5]), vec![index, 1, 0, 1, *kind, 0, 0, 0], words(&[3, 77])].concat();
    let header = words(&[0x58EB_6B0D, 0, first.into(), 0, 0, 0, 1, 0]);
    header.into_iter().chain((first..).zip(kinds).flat_map(frames)).collect()
}

fn leaf(key: &[u8], value: &[u8]) -> Vec<u8> {
    [&words(&[0, 0, 0x1_0002, 0, 0, 16, key.len() as u32, value.len() as u32]), key, value].concat()
}

/// An outdated and a current meta page, the list of buckets, a branch, and a leaf for each entry.
fn database() -> Vec<u8> {
    let meta = |root, transaction| words(&[0, 0, 4, 0, 0xED0C_DAED, 2, 96, 0, root, 0, 0, 0, 0, 0, 0, 0, transaction]);
    let branch = words(&[0, 0, 0x4_0001, 0, 0, 0, 4, 0, 0, 0, 5, 0, 0, 0, 6, 0, 0, 0, 7, 0]);
    let entry =
        |(index, kind): (u64, u8)| leaf(&index.to_be_bytes(), &[&b"\x82\xa4Type\0\xa4Data\xa1"[..], &[kind]].concat());
    let mut pages = vec![meta(99, 1), meta(2, 2), leaf(b"logs", &words(&[3, 0, 0, 0])), branch];
    pages.extend((1..).zip(KINDS).map(entry));
    pages.iter_mut().for_each(|page| page.resize(96, 0));
    pages.concat()
}

fn writes(files: &[(&str, &[u8])], index: u64) -> Option<u64> {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("wal")).unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(dir.path().join(name), bytes).unwrap());
    tail(dir.path(), index).ok().map(|tail| tail.writes)
}

#[test]
fn only_later_writes_count() {
    for (name, bytes) in [("raft.db", database()), (SEGMENT, segment(1, &KINDS))] {
        assert_eq!([0, 1, 2, 3, 4].map(|index| writes(&[(name, &bytes)], index)), [3, 2, 1, 1, 0].map(Some), "{name}");
    }
}

#[test]
fn replaced_entries_do_not_count() {
    let files = [(SEGMENT, &segment(1, &KINDS)[..]), ("wal/3-1.wal", &segment(3, &[kind::COORDINATES]))];
    assert_eq!(writes(&files, 1), Some(1));
}

#[test]
fn damage_at_any_byte_gives_an_error_or_a_count() {
    for (name, whole) in [("raft.db", database()), (SEGMENT, segment(1, &KINDS))] {
        for (at, byte) in (0..whole.len()).flat_map(|at| [0, 3, 0xff].map(|byte| (at, byte))) {
            let mut bytes = whole.clone();
            bytes[at] = byte;
            assert!(writes(&[(name, &bytes)], 0) <= Some(4), "{name}: {byte} at {at}");
        }
    }
}
