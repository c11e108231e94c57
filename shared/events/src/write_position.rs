//! The place of a write in a Raft log, by which the servers of a cluster and of its successor compare their histories.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The default is the place before all writes. The names of the fields are on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WritePosition {
    pub term: u64,
    pub index: u64,
    /// The latest time of the writes up to this one.
    pub at_micros: i64,
}

impl WritePosition {
    /// Whether a log that has this write also has the `other` one.
    ///
    /// No field suffices alone. A deposed leader's log may be longer than the committed one, a later term may have begun
    /// without the write, and servers that were restored from images use a term and an index again.
    pub fn includes(self, other: Self) -> bool {
        self.term >= other.term && self.index >= other.index && self.at_micros >= other.at_micros
    }

    /// The reverse of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        let (term, rest) = text.split_once('/')?;
        let (index, at_micros) = rest.split_once('/')?;
        Some(Self { term: term.parse().ok()?, index: index.parse().ok()?, at_micros: at_micros.parse().ok()? })
    }
}

impl fmt::Display for WritePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.term, self.index, self.at_micros)
    }
}

#[test]
fn a_write_includes_only_those_that_are_no_later_in_term_index_and_time() {
    let last = WritePosition { term: 2, index: 50, at_micros: 900 };
    assert_eq!(last.to_string(), "2/50/900");
    let table = [("2/50/900", true), ("1/7/80", true), ("3/7/80", false), ("1/51/80", false), ("1/7/901", false)];
    for (other, expected) in table {
        assert_eq!(last.includes(WritePosition::parse(other).expect("a position")), expected, "{other}");
    }
}
