//! Snapshots of the replicated state, and the pieces of a restore.
//!
//! Both are records, each after its length as `u32`; a snapshot has a header, and ends with the number of its records.
//! The encodings differ in one record: the positional one has the lock of a key apart, after all keys and sessions.

use std::collections::HashMap;

use crate::schema::record::Record;
use crate::{Error, read_positional};

/// Begins a snapshot. The format of the state follows as `u16`, then the records.
pub const MAGIC: [u8; 8] = *b"QRTSTATE";

/// The first byte of a `Record::Lock`.
const LOCK: u8 = 13;
/// The first byte of a `Record::Staged`, after which the records are those of another state.
const STAGED: u8 = 19;

/// An iterator of translated records. It is boxed so that the translation is compiled only in this package.
type Records<'a> = Box<dyn Iterator<Item = Result<Vec<u8>, Error>> + 'a>;

/// Whether the records are in the positional format. A tagged record begins with a MessagePack map or string, whose
/// first byte has the highest bit set.
pub fn is_positional(records: &[u8]) -> bool {
    records.get(4).is_some_and(|first| *first < 0x80)
}

/// Translates positional records to tagged ones, which are returned without their lengths. It needs all records at
/// once, because the positional format has a key's lock in a separate record after the key.
pub fn upgrade(records: &[u8]) -> Result<Records<'_>, Error> {
    let mut locks = HashMap::new();
    let mut lock_records = 0;
    let mut state = 0;
    for bytes in split(records) {
        let bytes = bytes?;
        state += u32::from(bytes.starts_with(&[STAGED]));
        if bytes.starts_with(&[LOCK])
            && let Record::Lock { key, session } = read_positional(bytes)?
        {
            locks.insert((state, key), session);
            lock_records += 1;
        }
    }
    let mut state = 0;
    let mut rest = split(records).filter(|bytes| !bytes.as_ref().is_ok_and(|bytes| bytes.starts_with(&[LOCK])));
    Ok(Box::new(std::iter::from_fn(move || {
        let record = rest.next().map(|bytes| read_positional(bytes?));
        if matches!(record, None | Some(Ok(Record::End { .. }))) && !std::mem::take(&mut locks).is_empty() {
            return Some(Err(Error::Damaged("a lock of an unknown key")));
        }
        Some(record?.map(|mut record| {
            match &mut record {
                Record::Staged(_) => state += 1,
                Record::End { records } => *records = records.wrapping_sub(lock_records),
                Record::Kv(entry) if !locks.is_empty() => entry.session = locks.remove(&(state, entry.key.clone())),
                _ => {}
            }
            agent_codec::encode(&record)
        }))
    })))
}

fn split(mut rest: &[u8]) -> impl Iterator<Item = Result<&[u8], Error>> {
    std::iter::from_fn(move || {
        let all = Some(std::mem::take(&mut rest)).filter(|all| !all.is_empty())?;
        let parts = all.split_first_chunk().and_then(|(length, all)| {
            let (record, after) = all.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = after;
            Some(record)
        });
        Some(parts.ok_or(Error::Damaged("an incomplete record")))
    })
}
