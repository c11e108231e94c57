//! `wal/`: segments that are named `FIRST_INDEX-ID.wal`. Each has a header, and frames of a type, a length and a
//! payload.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::UNIX_EPOCH;

use super::{Tail, bytes_at, damaged, is_write, number_at};

const MAGIC: u64 = 0x58EB_6B0D;
const SEGMENT_HEADER_BYTES: u64 = 32;
/// The size of a frame's header, which is also the alignment of frames.
const FRAME_HEADER_BYTES: u64 = 8;
/// How much of an entry is read: enough for the four numbers that precede a command, and the command's first byte.
const ENTRY_HEAD_BYTES: u64 = 41;

const UNWRITTEN: u64 = 0;
const ENTRY: u64 = 1;
/// The type of the index frame, which ends a full segment.
const INDEX: u64 = 2;
/// The type of a commit frame, which has a checksum in place of the length.
const COMMIT: u64 = 3;

pub(super) fn tail(dir: &Path, index: u64) -> io::Result<Tail> {
    let mut segments = BTreeMap::new();
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        segments.extend(first_index(&path).map(|first| (first, path)));
    }
    let mut tail = Tail { writes: 0, modified: UNIX_EPOCH };
    let mut wanted = index + 1..u64::MAX;
    while !wanted.is_empty()
        && let Some((first, path)) = segments.pop_last()
    {
        let file = File::open(path)?;
        tail.writes += writes_in(&file, &wanted)?;
        tail.modified = tail.modified.max(file.metadata()?.modified()?);
        // Count entries of the older segments only below this segment's first index, because a segment keeps entries
        // that a later leader has replaced.
        wanted.end = first;
    }
    Ok(tail)
}

fn first_index(segment: &Path) -> Option<u64> {
    segment.file_name()?.to_str()?.strip_suffix(".wal")?.split_once('-')?.0.parse().ok()
}

fn writes_in(segment: &File, wanted: &Range<u64>) -> io::Result<u64> {
    if ![MAGIC, UNWRITTEN].contains(&number_at(segment, 0, 8)?) {
        return Err(damaged());
    }
    let end = segment.metadata()?.len();
    let mut writes = 0;
    let mut frame = SEGMENT_HEADER_BYTES;
    while frame + FRAME_HEADER_BYTES <= end {
        let payload = frame + FRAME_HEADER_BYTES;
        let length = number_at(segment, frame + 4, 4)?;
        frame = match number_at(segment, frame, 1)? {
            UNWRITTEN | INDEX => break,
            COMMIT => payload,
            ENTRY => {
                let head = bytes_at(segment, payload, length.min(ENTRY_HEAD_BYTES))?;
                writes += u64::from(is_wanted_write(&head, wanted).ok_or_else(damaged)?);
                payload + length.next_multiple_of(FRAME_HEADER_BYTES)
            }
            _ => return Err(damaged()),
        };
    }
    Ok(writes)
}

fn is_wanted_write(mut entry: &[u8], wanted: &Range<u64>) -> Option<bool> {
    let index = take_varint(&mut entry)?;
    let _term = take_varint(&mut entry)?;
    let entry_type = take_varint(&mut entry)?;
    let data_length = take_varint(&mut entry)?;
    Some(wanted.contains(&index) && data_length > 0 && is_write(entry_type, entry))
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().position(|byte| byte & 0x80 == 0)?;
    let digits = bytes.split_off(..=last)?;
    Some(digits.iter().rev().fold(0, |number, digit| number << 7 | u64::from(digit & 0x7f)))
}
