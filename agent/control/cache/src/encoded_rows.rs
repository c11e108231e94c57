//! Encodes a list of rows, each row once. The list of a later state copies the bytes of unchanged rows, and the lists
//! of one state for different tokens share them.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::{Arc, Weak};

use agent_store::query::{Check, InstanceHealth};
use bytes::Bytes;

use crate::Row;

/// The approximate memory of a body, and of a chunk, without their contents.
const HEAD_BYTES: usize = 128;
/// Longer lists share no bytes, since each response would take milliseconds and its own memory to join its parts.
const SHARED_BYTES_MAX: usize = 512 << 10;
const CHUNKS_MAX: usize = 32;

/// A row that the next list can recognize.
pub trait SharedRow {
    /// Rows with the same ID have the same content, for as long as the `pins` of the first exist.
    fn id(&self) -> u64;

    fn pin(&self, _pins: &mut Pins) {}
}

/// Keeps the addresses of records from passing to other records. The store replaces a record that changes, so the same
/// address then means the same content.
#[derive(Default)]
pub struct Pins {
    records: Vec<Weak<dyn Send + Sync>>,
    /// The memory that stays allocated after the store has dropped these records.
    bytes: usize,
}

impl Pins {
    fn add<T: Send + Sync + 'static>(&mut self, record: &Arc<T>) {
        self.records.push(Arc::<T>::downgrade(record));
        self.bytes += size_of::<T>();
    }
}

impl SharedRow for &Row {
    fn id(&self) -> u64 {
        self.id
    }
}

impl SharedRow for Arc<Check> {
    fn id(&self) -> u64 {
        Arc::as_ptr(self).addr() as u64
    }

    fn pin(&self, pins: &mut Pins) {
        pins.add(self);
    }
}

impl SharedRow for InstanceHealth {
    fn id(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write_usize(Arc::as_ptr(&self.node).addr());
        hasher.write_usize(Arc::as_ptr(&self.service).addr());
        self.checks.iter().for_each(|check| hasher.write_u64(check.id()));
        hasher.finish()
    }

    fn pin(&self, pins: &mut Pins) {
        pins.add(&self.node);
        pins.add(&self.service);
        self.checks.iter().for_each(|check| pins.add(check));
    }
}

/// The body of a reply.
#[derive(Clone, Default)]
pub struct Encoded {
    /// The body is these parts, one after the other.
    parts: Arc<[Bytes]>,
    /// The number of rows in the body, if it is a list.
    pub count: usize,
    /// The rows that this list, and those that it shares its bytes with, have encoded.
    chunks: Arc<[Arc<Chunk>]>,
    /// The size of the parts that are in no chunk.
    own_bytes: usize,
    /// Whether the next list may refer to the chunks instead of copying from them.
    is_shared: bool,
}

struct Chunk {
    /// The ID of each row, and its place in `bytes`, which is empty for a row that was left out.
    rows: Box<[(u64, Range<usize>)]>,
    pins: Pins,
    bytes: Bytes,
}

impl Chunk {
    fn weight(&self) -> usize {
        HEAD_BYTES + self.bytes.len() + size_of_val(&*self.rows) + size_of_val(&*self.pins.records) + self.pins.bytes
    }
}

impl From<Vec<u8>> for Encoded {
    fn from(bytes: Vec<u8>) -> Self {
        Self::default().replaced(bytes)
    }
}

impl Encoded {
    pub(crate) fn size(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    pub fn bytes(&self) -> Bytes {
        match &*self.parts {
            [whole] => whole.clone(),
            parts => parts.concat().into(),
        }
    }

    /// The approximate memory of several bodies, in which a shared chunk counts once.
    pub(crate) fn weight_of<'a>(bodies: impl Iterator<Item = &'a Self>) -> usize {
        let mut counted = HashSet::new();
        let mut weight = 0;
        for body in bodies {
            let new_chunks = body.chunks.iter().filter(|chunk| counted.insert(Arc::as_ptr(chunk)));
            weight += new_chunks.map(|chunk| chunk.weight()).sum::<usize>();
            weight += HEAD_BYTES + body.own_bytes + size_of_val(&*body.parts);
        }
        weight
    }

    /// Forgets the rows. Rows that were decoded from a message share no record with the next list.
    pub(crate) fn without_rows(self) -> Self {
        let bytes = self.bytes();
        Self { count: self.count, own_bytes: bytes.len(), parts: Arc::new([bytes]), ..Self::default() }
    }

    /// Lets the next list share the bytes of this one, since it is another selection of the same state.
    pub(crate) fn shared(self) -> Self {
        let bytes: usize = self.chunks.iter().map(|chunk| chunk.bytes.len()).sum();
        Self { is_shared: bytes <= SHARED_BYTES_MAX && self.chunks.len() < CHUNKS_MAX, ..self }
    }

    /// Encodes another list, and takes the bytes of known rows from this one. `encode` leaves a row out by returning no
    /// bytes.
    pub fn next<T: SharedRow, E>(
        &self,
        rows: impl IntoIterator<Item = T>,
        [open, separator, close]: [&[u8]; 3],
        encode: impl Fn(&T) -> Result<Vec<u8>, E>,
    ) -> Result<Self, E> {
        let mut finder = Finder { chunks: &self.chunks, next: (0, 0), by_id: None };
        let mut body = Builder { chunks: &self.chunks, bytes: Vec::new(), parts: Vec::new() };
        if !self.is_shared {
            body.bytes.reserve(self.chunks.iter().map(|chunk| chunk.bytes.len() + chunk.bytes.len() / 64).sum());
        }
        let mut new_rows = Vec::new();
        let mut pins = Pins::default();
        let mut count = 0;
        body.punctuate(open);
        for row in rows {
            let id = row.id();
            let known = finder.find(id);
            let encoded = match &known {
                Some((chunk, place)) => Cow::Borrowed(&self.chunks[*chunk].bytes[place.clone()]),
                None => Cow::Owned(encode(&row)?),
            };
            if !encoded.is_empty() {
                body.punctuate(if count > 0 { separator } else { &[] });
                count += 1;
            }
            if let Some((chunk, place)) = known.filter(|_| self.is_shared) {
                body.refer(Some(chunk), place);
            } else {
                new_rows.push((id, body.append(&encoded)));
                row.pin(&mut pins);
            }
        }
        body.punctuate(close);
        let (bytes, parts) = body.finish();
        let shared = self.chunks.iter().filter(|_| self.is_shared).cloned();
        let own_bytes = if new_rows.is_empty() { bytes.len() } else { 0 };
        pins.records.shrink_to_fit();
        let own = (!new_rows.is_empty()).then(|| Arc::new(Chunk { rows: new_rows.into(), pins, bytes }));
        Ok(Self { parts, count, chunks: shared.chain(own).collect(), own_bytes, is_shared: false })
    }

    /// Replaces the body, for example by its compressed form, and keeps the encoded rows for reuse in the next version
    /// of the list.
    #[must_use]
    pub fn replaced(self, bytes: Vec<u8>) -> Self {
        Self { own_bytes: bytes.len(), parts: Arc::new([bytes.into_boxed_slice().into()]), ..self }
    }
}

/// Builds a body from as few parts as possible.
struct Builder<'a> {
    chunks: &'a [Arc<Chunk>],
    bytes: Vec<u8>,
    /// Each part is a range in one of `chunks`, or else in `bytes`.
    parts: Vec<(Option<usize>, Range<usize>)>,
}

impl Builder<'_> {
    fn refer(&mut self, chunk: Option<usize>, place: Range<usize>) {
        match self.parts.last_mut() {
            _ if place.is_empty() => {}
            Some((last_chunk, last)) if *last_chunk == chunk && last.end == place.start => last.end = place.end,
            _ => self.parts.push((chunk, place)),
        }
    }

    fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        let place = self.bytes.len()..self.bytes.len() + bytes.len();
        self.bytes.extend_from_slice(bytes);
        self.refer(None, place.clone());
        place
    }

    /// Adds a bracket or a separator, which mostly follows the last part in its chunk.
    fn punctuate(&mut self, text: &[u8]) {
        match self.parts.last_mut() {
            Some((Some(chunk), last)) if self.chunks[*chunk].bytes[last.end..].starts_with(text) => {
                last.end += text.len()
            }
            _ => drop(self.append(text)),
        }
    }

    /// Returns the new bytes, and the parts of the body.
    fn finish(self) -> (Bytes, Arc<[Bytes]>) {
        let is_tight = self.bytes.capacity() <= self.bytes.len() + self.bytes.len() / 8;
        let own = if is_tight { self.bytes.into() } else { Bytes::copy_from_slice(&self.bytes) };
        let slice = |(chunk, range): (Option<usize>, _)| chunk.map_or(&own, |at| &self.chunks[at].bytes).slice(range);
        let parts = self.parts.into_iter().map::<Bytes, _>(slice).collect();
        (own, parts)
    }
}

/// Finds rows in the chunks, which mostly have them in the same order.
struct Finder<'a> {
    chunks: &'a [Arc<Chunk>],
    /// The chunk and the position after the last row that was found.
    next: (usize, usize),
    /// Built only when a row is not the next one in order.
    by_id: Option<HashMap<u64, (usize, usize)>>,
}

impl Finder<'_> {
    /// Returns the chunk that has the row, and its place there.
    fn find(&mut self, id: u64) -> Option<(usize, Range<usize>)> {
        let chunks = self.chunks;
        let is_at = |(chunk, at): &(usize, usize)| {
            chunks.get(*chunk).and_then(|chunk| chunk.rows.get(*at)).is_some_and(|(known, _)| *known == id)
        };
        let index = || {
            let mut positions = HashMap::new();
            for (number, chunk) in chunks.iter().enumerate() {
                positions.extend(chunk.rows.iter().enumerate().map(|(at, (id, _))| (*id, (number, at))));
            }
            positions
        };
        let near = Some(self.next).filter(is_at);
        let (chunk, at) = near.or_else(|| self.by_id.get_or_insert_with(index).get(&id).copied())?;
        self.next = (chunk, at + 1);
        Some((chunk, chunks[chunk].rows[at].1.clone()))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    impl SharedRow for Arc<&str> {
        fn id(&self) -> u64 {
            Arc::as_ptr(self).addr() as u64
        }
    }

    #[test]
    fn only_new_rows_are_encoded_in_any_order() {
        let [a, b, c, hidden] = ["a", "b", "c", ""].map(Arc::new);
        let mut last = Encoded::default();
        let new_b = Arc::new("B");
        for (rows, list, count, encoded) in [
            (vec![&hidden, &a, &b], "[a,b]", 2, "ab"),
            (vec![&hidden, &a, &new_b, &c], "[a,B,c]", 3, "Bc"),
            (vec![&c, &a, &hidden], "[c,a]", 2, ""),
            (vec![&b], "[b]", 1, "b"),
            (vec![], "[]", 0, ""),
        ] {
            let seen = RefCell::new(String::new());
            let encode = |row: &Arc<&str>| {
                seen.borrow_mut().push_str(row);
                Ok::<_, ()>(row.as_bytes().to_vec())
            };
            last = last.next(rows.into_iter().cloned(), [b"[", b",", b"]"], encode).expect("encoded");
            assert_eq!((&*last.bytes(), last.count, &**seen.borrow()), (list.as_bytes(), count, encoded));
        }
    }

    #[test]
    fn all_selections_of_one_state_keep_each_row_once() {
        let rows: Vec<_> = ["aa", "", "bb", "cc", "dd"].map(Arc::new).into();
        for first in 0..32 {
            let mut bodies = vec![Encoded::default()];
            for selection in (0..32).map(|number| (first + 7 * number) % 32) {
                let selected: Vec<_> =
                    (0..5).filter(|at| selection >> at & 1 == 1).map(|at| Arc::clone(&rows[at])).collect();
                let texts: Vec<&str> = selected.iter().map(|row| **row).filter(|text| !text.is_empty()).collect();
                let last = bodies[bodies.len() - 1].clone().shared();
                let body = last.next(selected, [b"[", b",", b"]"], |row| Ok::<_, ()>(row.as_bytes().to_vec()));
                let body = body.expect("encoded");
                assert_eq!((body.bytes(), body.count), (format!("[{}]", texts.join(",")).into(), texts.len()));
                bodies.push(body);
            }
            assert_eq!(bodies[32].chunks.iter().map(|chunk| chunk.rows.len()).sum::<usize>(), rows.len());
        }
    }
}
