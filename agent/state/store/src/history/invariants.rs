//! Asserts that the undo logs and the trash know their sizes, and keep to their limits.

use super::trash::Trash;
use super::undo_log::{UndoLog, version_bytes};
use super::{Histories, PREFIXES_MAX};

impl Histories {
    pub(crate) fn assert_invariants(&self) {
        assert!(self.author.is_none(), "an author outlasts its command");
        assert!(self.logs.len() <= PREFIXES_MAX, "too many prefixes have a history");
        let prefixes = self.logs.iter().map(|log| &log.head.prefix);
        assert!(prefixes.is_sorted_by(|one, next| one < next), "the undo logs are out of order");
        self.logs.iter().for_each(|log| log.assert_invariants());
        self.trash.assert_invariants();
    }
}

impl UndoLog {
    fn assert_invariants(&self) {
        let status = self.status();
        let sizes =
            self.newest_first().map(|undo| version_bytes(undo.key(), undo.before.entry(), undo.author.as_deref()));
        assert_eq!(status.bytes, sizes.sum::<u64>(), "the size of an undo log differs from its sum: {status:?}");
        let is_within_limits = status.versions <= status.limits.versions && status.bytes <= status.limits.bytes;
        assert!(is_within_limits, "an undo log exceeds its limits: {status:?}");
    }
}

impl Trash {
    fn assert_invariants(&self) {
        let mut rebuilt = Self::default();
        self.records().for_each(|record| rebuilt.load(record).expect("keys follow their deletion"));
        assert_eq!(self.bytes(), rebuilt.bytes(), "the size of the trash differs from its sum");
        assert!(self.bytes() <= self.room().unwrap_or(0), "the trash exceeds its limit");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shared_api::kv_history::Limits;

    use super::*;
    use crate::key_tree::KeyTree;
    use crate::log_position::LogPosition;

    const AT: LogPosition = LogPosition { index: 1, time: 1 };

    #[test]
    #[should_panic(expected = "the size of an undo log differs")]
    fn a_wrong_size_of_an_undo_log_breaks_an_invariant() {
        let mut histories = Histories::default();
        histories.enable(AT, "a/".to_owned(), Limits::DEFAULT).unwrap();
        Arc::make_mut(&mut histories.logs[0]).bytes += 1;
        histories.assert_invariants();
    }

    #[test]
    #[should_panic(expected = "the trash exceeds its limit")]
    fn a_deletion_in_a_trash_without_room_breaks_an_invariant() {
        let mut keys = KeyTree::default();
        keys.insert(Arc::default());
        let mut trash = Trash::default();
        trash.limit(1 << 20);
        trash.keep(AT, None, "", &keys);
        let mut histories = Histories::default();
        // The first record has the limit.
        trash.records().skip(1).for_each(|record| histories.trash.load(record).unwrap());
        histories.assert_invariants();
    }
}
