//! `raft.db`: a BoltDB file, whose bucket `logs` has each entry in MessagePack under its big-endian index.
//!
//! A page has a header, and then elements that point at their keys and values. All offsets here are in the file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;

use serde::Deserialize;
use shared_api::encoding::ByteString;

use super::{bytes_at, damaged, is_write, number_at};

const MAGIC: u64 = 0xED0C_DAED;
/// The size of a page's header, of an element, and of a bucket's header.
const HEADER_BYTES: u64 = 16;
const BRANCH: u64 = 1;
const LEAF: u64 = 2;

/// The offsets of fields from the start of a BoltDB page, in this and the following constants.
const FLAGS_AT: u64 = 8;
const COUNT_AT: u64 = 10;
const MAGIC_AT: u64 = 16;
const PAGE_SIZE_AT: u64 = 24;
const ROOT_AT: u64 = 32;
const TRANSACTION_AT: u64 = 64;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    r#type: u64,
    data: Option<ByteString>,
}

struct Database<'a> {
    file: &'a File,
    page_size: u64,
}

struct Value {
    key: Vec<u8>,
    offset: u64,
    length: u64,
}

pub(super) fn writes_after(file: &File, index: u64) -> io::Result<u64> {
    if number_at(file, MAGIC_AT, 4)? != MAGIC {
        return Err(damaged());
    }
    let database = Database { file, page_size: number_at(file, PAGE_SIZE_AT, 4)? };
    let mut writes = 0;
    for Value { offset, length, .. } in database.values_from(database.bucket(b"logs")?, &(index + 1).to_be_bytes())? {
        let entry: Entry = agent_codec::decode(&bytes_at(file, offset, length)?).map_err(|_| damaged())?;
        writes += u64::from(entry.data.is_some_and(|data| is_write(entry.r#type, &data.0)));
    }
    Ok(writes)
}

impl Database<'_> {
    /// Returns the page whose number is at `offset`.
    fn page_named_at(&self, offset: u64) -> io::Result<u64> {
        let page = number_at(self.file, offset, 8)?.saturating_mul(self.page_size);
        if page < self.file.metadata()?.len() { Ok(page) } else { Err(damaged()) }
    }

    /// Returns the root page of a bucket.
    fn bucket(&self, name: &[u8]) -> io::Result<u64> {
        // BoltDB's transactions write the two meta pages in turn, so the one with the later transaction is current.
        let transaction = |meta: u64| number_at(self.file, meta + TRANSACTION_AT, 8);
        let meta = if transaction(0)? > transaction(self.page_size)? { 0 } else { self.page_size };
        let buckets = self.values_from(self.page_named_at(meta + ROOT_AT)?, name)?;
        let bucket = buckets.iter().find(|bucket| bucket.key == name).ok_or_else(damaged)?;
        let root = self.page_named_at(bucket.offset)?;
        // A small bucket has no root page of its own; its page is stored inline, after its header.
        Ok(if root == 0 { bucket.offset + HEADER_BYTES } else { root })
    }

    /// Returns the entries of the B+ tree at `root` whose keys are at least `first`, the highest key first.
    fn values_from(&self, root: u64, first: &[u8]) -> io::Result<Vec<Value>> {
        let mut values = Vec::new();
        let mut visited = BTreeSet::new();
        let mut pending = vec![root];
        while let Some(page) = pending.pop() {
            let elements = (1..=number_at(self.file, page + COUNT_AT, 2)?).map(|number| page + number * HEADER_BYTES);
            match number_at(self.file, page + FLAGS_AT, 2)? {
                _ if !visited.insert(page) => return Err(damaged()),
                BRANCH => {
                    for element in elements {
                        pending.push(self.page_named_at(element + 8)?);
                    }
                }
                LEAF => {
                    for element in elements.rev() {
                        let value = self.value_of(element)?;
                        if value.key.as_slice() < first {
                            return Ok(values);
                        }
                        values.push(value);
                    }
                }
                _ => return Err(damaged()),
            }
        }
        Ok(values)
    }

    fn value_of(&self, element: u64) -> io::Result<Value> {
        /// The longest key that is read. No key of interest is longer than an 8-byte log index.
        const KEY_BYTES_MAX: u64 = 8;
        let key_at = element + number_at(self.file, element + 4, 4)?;
        let key_length = number_at(self.file, element + 8, 4)?;
        let length = number_at(self.file, element + 12, 4)?;
        Ok(Value {
            key: bytes_at(self.file, key_at, key_length.min(KEY_BYTES_MAX))?,
            offset: key_at + key_length,
            length,
        })
    }
}
