//! Encodes a list of the store's rows. The bytes of unchanged rows are copied from the list's previous encoding.

use std::any::Any;
use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use agent_store::query::InstanceHealth;
use bytes::Bytes;

/// The approximate memory that a row takes in addition to its encoded bytes.
const ROW_BYTES: usize = 100;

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
    pub bytes: Bytes,
    /// The number of rows in the body, if it is a list.
    pub count: usize,
    kept: Option<Arc<dyn Any + Send + Sync>>,
    weight: usize,
}

/// The rows of an encoded list. Holding them keeps other records from getting their memory addresses.
struct Kept<T> {
    rows: Vec<T>,
    /// The place of each row in `bytes`; empty for a row that was left out.
    places: Vec<Range<usize>>,
    bytes: Bytes,
}

impl From<Vec<u8>> for Encoded {
    fn from(bytes: Vec<u8>) -> Self {
        Self { weight: bytes.len(), bytes: bytes.into(), ..Self::default() }
    }
}

impl Encoded {
    /// The approximate size in bytes.
    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    /// Forgets the rows. Rows that were decoded from a message share no record with the next list, and take more memory
    /// than the body.
    pub(crate) fn without_rows(self) -> Self {
        Self { weight: self.bytes.len(), kept: None, ..self }
    }

    /// Encodes a new version of this list, and copies the bytes of unchanged rows from this version. `encode` leaves a
    /// row out by returning no bytes.
    pub fn next<T: SharedRow, E>(
        &self,
        rows: Vec<T>,
        [open, separator, close]: [&[u8]; 3],
        encode: impl Fn(&T) -> Result<Vec<u8>, E>,
    ) -> Result<Self, E> {
        let last = self.kept.as_ref().and_then(|kept| kept.downcast_ref::<Kept<T>>());
        let mut finder = last.map(|last| Finder { last, next: 0, by_address: None });
        let mut bytes = Vec::with_capacity(last.map_or(0, |last| last.bytes.len() + last.bytes.len() / 64));
        let mut places = Vec::with_capacity(rows.len());
        let mut count = 0;
        bytes.extend_from_slice(open);
        for row in &rows {
            let fresh;
            let encoded = match finder.as_mut().and_then(|finder| finder.find(row)) {
                Some(known) => known,
                None => {
                    fresh = encode(row)?;
                    &fresh
                }
            };
            if !encoded.is_empty() {
                bytes.extend_from_slice(if count > 0 { separator } else { &[] });
                count += 1;
            }
            places.push(bytes.len()..bytes.len() + encoded.len());
            bytes.extend_from_slice(encoded);
        }
        bytes.extend_from_slice(close);
        let weight = bytes.len() + ROW_BYTES * rows.len();
        let bytes = Bytes::from(bytes);
        Ok(Self { bytes: bytes.clone(), count, kept: Some(Arc::new(Kept { rows, places, bytes })), weight })
    }

    /// Replaces the body, for example by its compressed form, and keeps the encoded rows for reuse in the next version
    /// of the list.
    #[must_use]
    pub fn replaced(self, bytes: Bytes) -> Self {
        Self { weight: bytes.len() + if self.kept.is_some() { self.weight } else { 0 }, bytes, ..self }
    }
}

/// Finds rows in the last list, which mostly has them in the same order.
struct Finder<'a, T> {
    last: &'a Kept<T>,
    next: usize,
    /// The positions of the rows by their address. Built only when a row is not the next one in order.
    by_address: Option<HashMap<usize, usize>>,
}

impl<'a, T: SharedRow> Finder<'a, T> {
    fn find(&mut self, row: &T) -> Option<&'a [u8]> {
        let last = self.last;
        let address = row.address();
        let is_at = |at: &usize| last.rows.get(*at).is_some_and(|known| known.address() == address);
        let index = || last.rows.iter().enumerate().map(|(at, row)| (row.address(), at)).collect();
        let near = Some(self.next).filter(is_at);
        let at = near.or_else(|| self.by_address.get_or_insert_with(index).get(&address).copied())?;
        self.next = at + 1;
        last.rows[at].is_shared_with(row).then(|| &last.bytes[last.places[at].clone()])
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
            assert_eq!((&*last.bytes, last.count, &**seen.borrow()), (list.as_bytes(), count, encoded));
        }
    }
}
