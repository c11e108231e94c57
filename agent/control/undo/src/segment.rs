//! The format of the trash. Blocks on the disk.
//!
//! A segment is two files of frames, which only grow. `NUMBER.keys` has the keys of its deletions, in blocks.
//! `NUMBER.heads` has one record for each deletion, so a search reads only the blocks that it selects.
//! A frame is the length and the CRC-32 of its MessagePack, little-endian, and then that.

use std::io::{self, ErrorKind};

use agent_store::history::{DeletedKey, DeletionHead, Selection};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::files::{Files, Name};

/// A block ends after the key that reaches this size.
const BLOCK_BYTES: usize = 256 << 10;
/// About the bytes of a key in a block, beside its name and value.
pub(crate) const KEY_BYTES: usize = 20;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) head: DeletionHead,
    /// `None` if there was no room for the keys.
    pub(crate) blocks: Option<Vec<Block>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Block {
    offset: u64,
    pub(crate) length: u64,
    pub(crate) last_key: String,
}

/// The two files, by the number of their first deletion.
#[derive(Clone, Copy)]
pub(crate) struct Segment<'a> {
    pub(crate) files: &'a Files,
    pub(crate) first: u64,
}

impl Segment<'_> {
    pub(crate) fn keys(self) -> Name {
        Name::Keys(self.first)
    }

    pub(crate) fn heads(self) -> Name {
        Name::Heads(self.first)
    }

    /// The records up to the first damaged one, each with the offset of its end.
    pub(crate) fn records(self) -> Vec<(Record, u64)> {
        let length = self.files.size(self.heads()).unwrap_or(0);
        let bytes = self.files.read_at(self.heads(), 0, length).unwrap_or_default();
        let mut rest = &bytes[..];
        std::iter::from_fn(|| Some((take_frame(&mut rest)?, length - rest.len() as u64))).collect()
    }

    pub(crate) fn append_record(self, record: &Record) -> io::Result<()> {
        self.files.append(self.heads(), &frame(record)).map(drop)
    }

    pub(crate) fn append_keys(self, keys: impl Iterator<Item = DeletedKey>) -> io::Result<Vec<Block>> {
        let mut keys = keys.peekable();
        let mut blocks = Vec::new();
        let mut block = Vec::new();
        let mut block_bytes = 0;
        while let Some(deleted) = keys.next() {
            block_bytes += KEY_BYTES + deleted.key.len() + deleted.value.len();
            let last_key = (block_bytes >= BLOCK_BYTES || keys.peek().is_none()).then(|| deleted.key.clone());
            block.push(deleted);
            if let Some(last_key) = last_key {
                let bytes = frame(&std::mem::take(&mut block));
                let offset = self.files.append(self.keys(), &bytes)?;
                blocks.push(Block { offset, length: bytes.len() as u64, last_key });
                block_bytes = 0;
            }
        }
        Ok(blocks)
    }

    pub(crate) fn read(self, block: &Block) -> io::Result<Vec<DeletedKey>> {
        let bytes = self.files.read_at(self.keys(), block.offset, block.length)?;
        Ok(take_frame(&mut &bytes[..]).ok_or(ErrorKind::InvalidData)?)
    }

    /// Overwrites a block in place, without the selected keys, which takes no room. Returns whether it had any.
    pub(crate) fn erase(self, block: &Block, selection: &Selection) -> io::Result<bool> {
        let mut keys = self.read(block)?;
        let count = keys.len();
        keys.retain(|deleted| !selection.contains(&deleted.key));
        if keys.len() == count {
            return Ok(false);
        }
        let mut bytes = frame(&keys);
        bytes.resize(block.length as usize, 0);
        self.files.write_at(self.keys(), block.offset, &bytes).map(|()| true)
    }
}

impl Block {
    pub(crate) fn end(&self) -> u64 {
        self.offset + self.length
    }
}

/// The blocks of a deletion that may have selected keys.
pub(crate) fn selected<'a>(blocks: &'a [Block], selection: &Selection) -> &'a [Block] {
    let rest = &blocks[blocks.partition_point(|block| block.last_key.as_str() < selection.name())..];
    let inside = rest.partition_point(|block| selection.contains(&block.last_key));
    &rest[..rest.len().min(inside + 1)]
}

fn frame(value: &impl Serialize) -> Vec<u8> {
    let payload = agent_codec::encode(value);
    [&(payload.len() as u32).to_le_bytes(), &crc32fast::hash(&payload).to_le_bytes(), &payload[..]].concat()
}

fn take_frame<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (payload, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    if crc32fast::hash(payload) != u32::from_le_bytes(*checksum) {
        return None;
    }
    *bytes = rest;
    agent_codec::decode(payload).ok()
}
