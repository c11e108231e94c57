//! Encodes a list of rows, each row once. The list of a later state copies the bytes of unchanged rows, and the lists
//! of one state for different tokens share them.

use std::any::Any;
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use agent_store::query::InstanceHealth;
use bytes::Bytes;

/// The approximate memory that a row takes in addition to its encoded bytes.
const ROW_BYTES: usize = 100;
/// Longer lists share no bytes, since each response would take milliseconds and its own memory to join its parts.
const SHARED_BYTES_MAX: usize = 512 << 10;
const CHUNKS_MAX: usize = 32;

/// A row of shared records. The store replaces a record that changes, so the same addresses mean the same content.
pub trait SharedRow: Send + Sync + 'static {
    /// The memory address of the record that identifies the row.
    fn address(&self) -> usize;

    fn is_shared_with(&self, other: &Self) -> bool {
        self.address() == other.address()
    }
}

impl<T: Send + Sync + 'static> SharedRow for Arc<T> {
    fn address(&self) -> usize {
        Arc::as_ptr(self).addr()
    }
}

impl SharedRow for InstanceHealth {
    fn address(&self) -> usize {
        self.service.address()
    }

    fn is_shared_with(&self, other: &Self) -> bool {
        self.service.is_shared_with(&other.service)
            && self.node.is_shared_with(&other.node)
            && self.checks.iter().map(SharedRow::address).eq(other.checks.iter().map(SharedRow::address))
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
    /// A `Vec<T>` of the rows. Holding them keeps other records from getting their memory addresses.
    rows: Box<dyn Any + Send + Sync>,
    /// The place of each row in `bytes`; empty for a row that was left out.
    places: Vec<Range<usize>>,
    bytes: Bytes,
}

impl From<Vec<u8>> for Encoded {
    fn from(bytes: Vec<u8>) -> Self {
        Self::default().replaced(bytes.into())
    }
}

impl Encoded {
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
            weight += new_chunks.map(|chunk| chunk.bytes.len() + ROW_BYTES * chunk.places.len()).sum::<usize>();
            weight += body.own_bytes + size_of_val(&*body.parts);
        }
        weight
    }

    /// Forgets the rows. Rows that were decoded from a message share no record with the next list, and take more memory
    /// than the body.
    pub(crate) fn without_rows(self) -> Self {
        Self { count: self.count, ..Self::default().replaced(self.bytes()) }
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
        rows: Vec<T>,
        [open, separator, close]: [&[u8]; 3],
        encode: impl Fn(&T) -> Result<Vec<u8>, E>,
    ) -> Result<Self, E> {
        let mut finder = Finder::new(&self.chunks);
        let mut body = Builder { chunks: &self.chunks, bytes: Vec::new(), parts: Vec::new() };
        if !self.is_shared {
            body.bytes.reserve(self.chunks.iter().map(|chunk| chunk.bytes.len() + chunk.bytes.len() / 64).sum());
        }
        let mut new_rows = Vec::new();
        let mut places = Vec::new();
        let mut count = 0;
        body.punctuate(open);
        for row in rows {
            let known = finder.find(&row);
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
                places.push(body.append(&encoded));
                new_rows.push(row);
            }
        }
        body.punctuate(close);
        let (bytes, parts) = body.finish();
        let shared = self.chunks.iter().filter(|_| self.is_shared).cloned();
        let own = (!places.is_empty()).then(|| Arc::new(Chunk { rows: Box::new(new_rows), places, bytes }));
        Ok(Self { parts, count, chunks: shared.chain(own).collect(), own_bytes: 0, is_shared: false })
    }

    /// Replaces the body, for example by its compressed form, and keeps the encoded rows for reuse in the next version
    /// of the list.
    #[must_use]
    pub fn replaced(self, bytes: Bytes) -> Self {
        Self { own_bytes: bytes.len(), parts: Arc::new([bytes]), ..self }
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
struct Finder<'a, T> {
    chunks: &'a [Arc<Chunk>],
    /// The rows of each chunk.
    rows: Vec<&'a [T]>,
    /// The chunk and the position after the last row that was found.
    next: (usize, usize),
    /// Built only when a row is not the next one in order.
    by_address: Option<HashMap<usize, (usize, usize)>>,
}

impl<'a, T: SharedRow> Finder<'a, T> {
    fn new(chunks: &'a [Arc<Chunk>]) -> Self {
        let rows_of = |chunk: &'a Arc<Chunk>| chunk.rows.downcast_ref::<Vec<T>>().map_or(&[][..], Vec::as_slice);
        Self { chunks, rows: chunks.iter().map(rows_of).collect(), next: (0, 0), by_address: None }
    }

    /// Returns the chunk that has the row, and its place there.
    fn find(&mut self, row: &T) -> Option<(usize, Range<usize>)> {
        let rows = &self.rows;
        let address = row.address();
        let is_at = |(chunk, at): &(usize, usize)| {
            rows.get(*chunk).and_then(|rows| rows.get(*at)).is_some_and(|known| known.address() == address)
        };
        let index = || {
            let mut positions = HashMap::new();
            for (chunk, rows) in rows.iter().enumerate() {
                positions.extend(rows.iter().enumerate().map(|(at, row)| (row.address(), (chunk, at))));
            }
            positions
        };
        let near = Some(self.next).filter(is_at);
        let (chunk, at) = near.or_else(|| self.by_address.get_or_insert_with(index).get(&address).copied())?;
        self.next = (chunk, at + 1);
        rows[chunk][at].is_shared_with(row).then(|| (chunk, self.chunks[chunk].places[at].clone()))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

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
            last = last.next(rows.into_iter().cloned().collect(), [b"[", b",", b"]"], encode).expect("encoded");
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
            assert_eq!(bodies[32].chunks.iter().map(|chunk| chunk.places.len()).sum::<usize>(), rows.len());
        }
    }
}
