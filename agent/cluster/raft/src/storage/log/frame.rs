//! PURE: the format of segments and frames, and their validation.
//!
//! A segment is a head of 64 bytes, then frames, each at a multiple of 8, then zeros:
//!
//! ```text
//! head   magic[8] format u32 crc u32 salt u32 prev u32 number u64 base u64 zero[24]
//! frame  crc u32 length u32 prev u32 kind u8 zero[3] synced u64 term u64 index u64 payload[length]
//! ```
//!
//! All numbers are little-endian; `prev` is the checksum of the previous frame, `base` the position of the segment.

use std::ops::Range;

use crate::storage::record::Encoded;

pub(crate) const HEAD_BYTES: usize = 64;
pub(crate) const FRAME_BYTES: usize = 40;
pub(crate) const ALIGN: u64 = 8;
const MAGIC: [u8; 8] = *b"quorate\x01";
/// The format that is written, and the newest that is read.
pub(crate) const FORMAT: u32 = 1;
/// The largest payload of a frame: far above any command. It bounds what a damaged length field can claim.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 1 << 30;

/// A flag in a frame's kind: the payload is MessagePack with named fields. Earlier versions refuse a log with such a
/// frame, since they do not know the kind.
const TAGGED: u8 = 0x40;

/// The kind of a frame. Numbers are never reused for another kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An entry without content, which is a leader's first.
    Blank,
    /// An entry with a command of the store and its time.
    Command,
    /// An entry with a configuration.
    Membership,
    Vote,
    /// The last committed entry.
    Committed,
    /// Removes the entries from `index` on.
    Truncate,
    /// Removes the entries up to `index`.
    Purge,
    /// The first frame of each segment: the vote and the committed, purged and last log IDs at its start, so that
    /// earlier segments can be deleted.
    Checkpoint,
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::Blank,
        Self::Command,
        Self::Membership,
        Self::Vote,
        Self::Committed,
        Self::Truncate,
        Self::Purge,
        Self::Checkpoint,
    ];

    fn number(self) -> u8 {
        match self {
            Self::Blank => 1,
            Self::Command => 2,
            Self::Membership => 3,
            Self::Vote => 4,
            Self::Committed => 5,
            Self::Truncate => 6,
            Self::Purge => 7,
            Self::Checkpoint => 8,
        }
    }

    pub(crate) fn is_entry(self) -> bool {
        matches!(self, Self::Blank | Self::Command | Self::Membership)
    }

    pub(crate) fn of(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.number() == number & !TAGGED)
    }
}

/// Cursor for the next frame: the segment's salt, the checksum of the previous frame, and the position. Positions count
/// bytes over all segments and are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) salt: u32,
    pub(crate) prev: u32,
    pub(crate) position: u64,
}

/// A frame without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: Kind,
    pub(crate) term: u64,
    pub(crate) index: u64,
    /// Everything before this position was on disk when the frame was written.
    pub(crate) synced: u64,
}

/// The size of a frame with its padding.
pub(crate) fn frame_bytes(payload: usize) -> u64 {
    ((FRAME_BYTES + payload) as u64).next_multiple_of(ALIGN)
}

/// Appends a frame to `out`, and advances the cursor `chain` past it.
pub(crate) fn write(chain: &mut Cursor, frame: &Frame, payload: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    let length = u32::try_from(payload.len()).expect("the log refuses payloads that do not fit");
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&chain.prev.to_le_bytes());
    out.extend_from_slice(&[frame.kind.number() | TAGGED, 0, 0, 0]);
    out.extend_from_slice(&frame.synced.to_le_bytes());
    out.extend_from_slice(&frame.term.to_le_bytes());
    out.extend_from_slice(&frame.index.to_le_bytes());
    out.extend_from_slice(payload);
    let crc = checksum(chain.salt, chain.position, &out[start + 4..]);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
    let size = frame_bytes(payload.len());
    out.resize(start + size as usize, 0);
    chain.prev = crc;
    chain.position += size;
}

/// The checksum of a frame. It includes the salt and the position, so that bytes from another place are not valid here.
fn checksum(salt: u32, position: u64, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&salt.to_le_bytes());
    hasher.update(&position.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// The header of a frame that is not yet verified.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameHeader {
    crc: u32,
    pub(crate) length: usize,
    pub(crate) prev: u32,
    pub(crate) kind: u8,
    pub(crate) synced: u64,
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl FrameHeader {
    /// Reads a header; none when it cannot belong to a frame of at most `room` bytes.
    pub(crate) fn read(head: &[u8; FRAME_BYTES], room: u64) -> Option<Self> {
        let header = Self {
            crc: u32_at(head, 0),
            length: u32_at(head, 4) as usize,
            prev: u32_at(head, 8),
            kind: head[12],
            synced: u64_at(head, 16),
            term: u64_at(head, 24),
            index: u64_at(head, 32),
        };
        let fits = header.length <= PAYLOAD_BYTES_MAX && frame_bytes(header.length) <= room;
        (header.kind != 0 && head[13..16] == [0; 3] && fits).then_some(header)
    }

    pub(crate) fn size(&self) -> u64 {
        frame_bytes(self.length)
    }

    pub(crate) fn encoded<'a>(&self, payload: &'a [u8]) -> Encoded<'a> {
        if self.kind & TAGGED == 0 { Encoded::Positional(payload) } else { Encoded::Tagged(payload) }
    }

    pub(crate) fn crc(&self) -> u32 {
        self.crc
    }

    /// Verifies the checksum of `frame` (header and payload without padding) at `position`.
    pub(crate) fn matches(&self, salt: u32, position: u64, frame: &[u8]) -> bool {
        frame.len() == FRAME_BYTES + self.length && checksum(salt, position, &frame[4..]) == self.crc
    }
}

/// The bytes of a frame that are its payload.
pub(crate) fn payload(length: usize) -> Range<usize> {
    FRAME_BYTES..FRAME_BYTES + length
}

/// The head of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    /// A random part of each checksum, so that no user can write a value that passes for a frame.
    pub(crate) salt: u32,
    /// Checksum of the last frame before this segment.
    pub(crate) prev: u32,
    pub(crate) number: u64,
    /// The position of the segment's first byte in the whole log.
    pub(crate) base: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeadError {
    /// The head was not completely written.
    Torn,
    /// The head is valid, and has a format that this version does not read.
    Newer(u32),
}

impl Head {
    pub(crate) fn write(&self) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..12].copy_from_slice(&FORMAT.to_le_bytes());
        bytes[16..20].copy_from_slice(&self.salt.to_le_bytes());
        bytes[20..24].copy_from_slice(&self.prev.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.number.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.base.to_le_bytes());
        let crc = crc32fast::hash(&bytes);
        bytes[12..16].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn read(bytes: &[u8; HEAD_BYTES]) -> Result<Self, HeadError> {
        let mut summed = *bytes;
        summed[12..16].fill(0);
        if bytes[..8] != MAGIC || crc32fast::hash(&summed) != u32_at(bytes, 12) {
            return Err(HeadError::Torn);
        }
        match u32_at(bytes, 8) {
            FORMAT => {}
            newer => return Err(HeadError::Newer(newer)),
        }
        Ok(Self {
            salt: u32_at(bytes, 16),
            prev: u32_at(bytes, 20),
            number: u64_at(bytes, 24),
            base: u64_at(bytes, 32),
        })
    }

    /// The cursor for the segment's first frame.
    pub(crate) fn chain(&self) -> Cursor {
        Cursor { salt: self.salt, prev: self.prev, position: self.base + HEAD_BYTES as u64 }
    }
}

/// The file name of a segment.
pub(crate) fn segment_name(number: u64) -> String {
    format!("{number:016x}.log")
}

pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".log").filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}
