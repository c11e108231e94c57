//! A hash of each table, by which servers compare their states.
//!
//! It covers the records of a snapshot in today's encoding, so it does not depend on how the state was loaded. Empty
//! tables have no hash and new fields no bytes while they are unset, so releases that store the same agree.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::Store;
use super::snapshot::{Record, for_each_record};

/// Raised when the digest of an existing state changes. Digests of different versions are not compared.
const VERSION: u32 = 1;

/// The bytes that are hashed in one step: about a tenth of a millisecond of work.
const STEP_BYTES: u64 = 32 << 10;

/// The name of the table that stands for all records of an unfinished restore.
const RESTORE: &str = "restore";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    version: u32,
    /// The first 64 bits of the SHA-256 of each table's records.
    tables: BTreeMap<String, u64>,
    /// The length of all records.
    pub bytes: u64,
}

impl Digest {
    /// Whether this digest was computed in the way of this release, so that it can be compared.
    pub fn is_comparable(&self) -> bool {
        self.version == VERSION
    }

    /// The names of the tables that differ, sorted.
    pub fn differing_tables(&self, other: &Self) -> Vec<String> {
        let names: BTreeSet<&String> = self.tables.keys().chain(other.tables.keys()).collect();
        names.into_iter().filter(|name| self.tables.get(*name) != other.tables.get(*name)).cloned().collect()
    }
}

impl Store {
    /// Hashes the whole state, which takes about as long as a snapshot.
    pub fn digest(&self) -> Digest {
        self.digest_in_steps(&|| ())
    }

    /// Like [`Self::digest`], but calls `after_step` after each small part of the work.
    pub fn digest_in_steps(&self, after_step: &dyn Fn()) -> Digest {
        let mut hashes = BTreeMap::<&str, Sha256>::new();
        let mut buffer = Vec::new();
        let mut bytes = 0;
        let mut step_end = STEP_BYTES;
        let mut is_staged = false;
        let Ok(()) = for_each_record::<Infallible>(self, &mut |record| {
            is_staged |= matches!(record, Record::Staged(_));
            buffer.clear();
            match *record {
                Record::KvIndexes { index, dropped_index, .. } => {
                    agent_codec::append(&Record::KvIndexes { index, dropped_index, past_deletions: None }, &mut buffer);
                }
                Record::WriteOutcome(_) => return Ok(()),
                _ => agent_codec::append(record, &mut buffer),
            }
            bytes += buffer.len() as u64;
            hashes.entry(if is_staged { RESTORE } else { table(record) }).or_default().update(&buffer);
            if bytes >= step_end {
                step_end = bytes + STEP_BYTES;
                after_step();
            }
            Ok(())
        });
        let tables = hashes.into_iter().map(|(name, hash)| (name.to_owned(), truncated(hash))).collect();
        Digest { version: VERSION, tables, bytes }
    }
}

fn truncated(hash: Sha256) -> u64 {
    hash.finalize().iter().take(8).fold(0, |bits, byte| bits << 8 | u64::from(*byte))
}

/// The name of a record's table, as operators see it. The match has no `_`, so that a new record does not compile until
/// it has its table.
fn table(record: &Record<'_>) -> &'static str {
    match record {
        Record::Time(_) | Record::ClusterId(_) | Record::End { .. } => "metadata",
        Record::Tables(_)
        | Record::ServiceIndexes(..)
        | Record::KvIndexes { .. }
        | Record::CoordinateIndex(_)
        | Record::SessionIndex(_)
        | Record::PreparedQueryIndex(_)
        | Record::AclIndexes { .. } => "indexes",
        Record::Node(..) => "nodes",
        Record::Service(_) => "services",
        Record::Check(_) => "checks",
        Record::Coordinate(_) => "coordinates",
        Record::Kv(_) => "kv",
        Record::Tombstone { .. } => "tombstones",
        Record::History(_) => "kv-history",
        Record::Trash(_) | Record::Ledger(_) => "kv-trash",
        Record::Session(_) => "sessions",
        Record::LockDelay { .. } => "lock-delays",
        Record::PreparedQuery(_) => "prepared-queries",
        Record::Autopilot(_) => "autopilot",
        Record::AclPolicy(_) => "acl-policies",
        Record::AclRole(_) => "acl-roles",
        Record::AclToken(_) => "acl-tokens",
        Record::AuthMethod(_) => "acl-auth-methods",
        Record::BindingRule(_) => "acl-binding-rules",
        Record::Ca(..) => "ca",
        Record::Writer(..) | Record::WriteOutcome(_) => "writers",
        Record::Restored(_) | Record::Staged(_) | Record::Unused(..) => RESTORE,
    }
}
