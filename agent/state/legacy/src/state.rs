//! Snapshots of the replicated state, and the pieces of a restore.
//!
//! Both are records, each after its length as `u32`; a snapshot has a header, and ends with the number of its records.
//! The encodings differ in one record: the positional one has the lock of a key apart, after all keys and sessions.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Read, Write};

use uuid::Uuid;

use crate::Error;
use crate::schema::record::Record;
use crate::translate::{read_positional, read_tagged, write_positional};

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
            && let Record::Lock { key, session } = read_positional(bytes, usize::MAX)?
        {
            locks.insert((state, key), session);
            lock_records += 1;
        }
    }
    let mut state = 0;
    let mut rest = split(records).filter(|bytes| !bytes.as_ref().is_ok_and(|bytes| bytes.starts_with(&[LOCK])));
    Ok(Box::new(std::iter::from_fn(move || {
        let record = rest.next().map(|bytes| read_positional(bytes?, usize::MAX));
        if matches!(record, None | Some(Ok(Record::End { .. }))) && !std::mem::take(&mut locks).is_empty() {
            return Some(Err(Error::Damaged("a lock of an unknown key")));
        }
        Some(record?.map(|mut record| {
            match &mut record {
                Record::Staged(_) => state += 1,
                Record::End { records } => *records = records.wrapping_sub(lock_records),
                Record::Kv(entry) if !locks.is_empty() => {
                    let (key, session) = entry.lock();
                    *session = locks.remove(&(state, key.to_owned()));
                }
                _ => {}
            }
            agent_codec::encode(&record)
        }))
    })))
}

/// Translates tagged records until `input` ends.
pub fn downgrade(mut input: &mut dyn Read, mut out: &mut dyn Write) -> Result<(), Error> {
    let mut locks = BTreeSet::new();
    let mut lock_records = 0;
    let mut bytes = Vec::new();
    while read_exactly(&mut input, 4, &mut bytes)? {
        let length = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
        read_exactly(&mut input, length, &mut bytes)?;
        let mut record = read_tagged(&bytes, |_| false)?;
        match &mut record {
            Record::Kv(entry) => {
                let (key, session) = entry.lock();
                locks.extend(session.map(|session| (session, key.to_owned())));
            }
            Record::LockDelay { .. } | Record::PreparedQueryIndex(_) | Record::Staged(_) => {
                lock_records += write_locks(&mut locks, &mut out)?;
            }
            Record::End { records } => *records += lock_records + write_locks(&mut locks, &mut out)?,
            _ => {}
        }
        write_record(&record, &mut out)?;
    }
    write_locks(&mut locks, &mut out).map(drop)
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

/// Reads `length` bytes into `bytes`. Returns false if nothing was read, as at the end of the input, and fails if the
/// input ends midway. The buffer grows as bytes arrive, so that a damaged length allocates nothing.
fn read_exactly(input: impl Read, length: u32, bytes: &mut Vec<u8>) -> io::Result<bool> {
    bytes.clear();
    match input.take(length.into()).read_to_end(bytes)? {
        0 => Ok(false),
        read if read == length as usize => Ok(true),
        _ => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

fn write_locks(locks: &mut BTreeSet<(Uuid, String)>, out: &mut impl Write) -> Result<u64, Error> {
    let count = locks.len() as u64;
    for (session, key) in std::mem::take(locks) {
        write_record(&Record::Lock { key, session }, out)?;
    }
    Ok(count)
}

fn write_record(record: &Record, out: &mut impl Write) -> Result<(), Error> {
    let bytes = write_positional(record, Vec::new())?;
    out.write_all(&u32::try_from(bytes.len()).map_err(io::Error::other)?.to_le_bytes())?;
    Ok(out.write_all(&bytes)?)
}
