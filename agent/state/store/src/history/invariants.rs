//! Asserts that the undo logs know their sizes, and keep to their limits.

use super::undo_log::{UndoLog, version_bytes};
use super::{Histories, PREFIXES_MAX};

impl Histories {
    pub(crate) fn assert_invariants(&self) {
        assert!(self.author.is_none(), "an author outlasts its command");
        assert!(self.logs.len() <= PREFIXES_MAX, "too many prefixes have a history");
        let prefixes = self.logs.iter().map(|log| &log.head.prefix);
        assert!(prefixes.is_sorted_by(|one, next| one < next), "the undo logs are out of order");
        self.logs.iter().for_each(|log| log.assert_invariants());
        let has_two_trashes = self.ledger.is_some() && self.former_trash != Default::default();
        assert!(!has_two_trashes, "the former trash outlasts the start of the ledger");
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shared_api::kv_history::Limits;

    use super::*;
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
}
