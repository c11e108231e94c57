//! PURE: lets a server leave out the rows of an answer that the client has.
//!
//! A row is an element of the list that an answer is encoded as, and its ID is a hash of its bytes. The client chooses
//! the key of that hash, so the IDs hold for all servers. In the answer, a known row becomes its position among the IDs.

use agent_rpc::msgpack::Scan;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

/// The MessagePack markers of a number and of a list, each with 32 bits behind it.
const UINT32: u8 = 0xce;
const ARRAY32: u8 = 0xdd;

/// The key of a client's row IDs. It is random, so that nobody can write rows whose IDs collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowKey(pub u64, pub u64);

impl RowKey {
    pub fn id_of(self, row: &[u8]) -> u64 {
        SipHasher13::new_with_keys(self.0, self.1).hash(row)
    }
}

/// The IDs of the rows that a client has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownRows {
    key: RowKey,
    /// Eight bytes for each ID, in ascending order.
    ids: Bytes,
}

impl KnownRows {
    pub fn new(key: RowKey, ascending_ids: impl Iterator<Item = u64>) -> Self {
        Self { key, ids: ascending_ids.flat_map(u64::to_be_bytes).collect() }
    }

    /// Replaces the known rows of an encoded answer by their positions.
    pub(crate) fn leave_out(&self, answer: Bytes) -> Bytes {
        let Some(rows) = split(&answer) else { return answer };
        let (ids, _) = self.ids.as_chunks::<8>();
        let mut rest = list_head(rows.len()).to_vec();
        for row in rows {
            let position = ids.binary_search(&self.key.id_of(row).to_be_bytes());
            match position.ok().and_then(|position| u32::try_from(position).ok()) {
                Some(position) => rest.extend(marked(UINT32, position)),
                None => rest.extend_from_slice(row),
            }
        }
        rest.into()
    }
}

/// The position among the known rows that an element of an answer stands for. None if the element is a row.
pub fn position(element: &[u8]) -> Option<usize> {
    let [UINT32, position @ ..] = element else { return None };
    Some(u32::from_be_bytes(position.try_into().ok()?) as usize)
}

/// The elements of an encoded list. None if the bytes are no list.
pub fn split(answer: &[u8]) -> Option<Vec<&[u8]>> {
    let ([0x90..=0x9f, rest @ ..] | [0xdc, _, _, rest @ ..] | [ARRAY32, _, _, _, _, rest @ ..]) = answer else {
        return None;
    };
    let mut rest: &[u8] = rest;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let length = Scan::default().end(rest).ok()??;
        let (element, after) = rest.split_at(length);
        elements.push(element);
        rest = after;
    }
    Some(elements)
}

/// The bytes before the elements of an encoded list.
pub fn list_head(count: usize) -> [u8; 5] {
    marked(ARRAY32, u32::try_from(count).unwrap_or(u32::MAX))
}

fn marked(marker: u8, number: u32) -> [u8; 5] {
    let [a, b, c, d] = number.to_be_bytes();
    [marker, a, b, c, d]
}

#[cfg(test)]
mod tests {
    use agent_rpc::payload;

    use super::*;

    #[test]
    fn exactly_the_known_rows_are_left_out_of_lists_of_any_length() {
        let key = RowKey(1, 2);
        for count in [0, 1, 15, 16, 65_536] {
            let rows: Vec<_> = (0..count).map(|number: u32| (number, "row")).collect();
            let mut ids: Vec<_> = rows.iter().step_by(2).map(|row| key.id_of(&payload::encode(row))).collect();
            ids.sort_unstable();
            let sent = KnownRows::new(key, ids.iter().copied()).leave_out(payload::encode(&rows));
            let elements = split(&sent).expect("a list");
            assert_eq!(elements.len(), rows.len());
            for (element, row) in elements.into_iter().zip(&rows) {
                let id = position(element).map_or_else(|| key.id_of(element), |position| ids[position]);
                assert_eq!((id, position(element).is_some()), (key.id_of(&payload::encode(row)), row.0 % 2 == 0));
            }
        }
    }

    #[test]
    fn other_answers_and_damaged_lists_have_no_rows() {
        for answer in [&b""[..], b"\x80", b"\xc0", b"\xdc\0", b"\x91\xa5ab"] {
            assert_eq!(split(answer), None, "{answer:?}");
        }
    }
}
