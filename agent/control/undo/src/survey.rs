//! PURE: which deletions a restore undoes, and what it lacks.

use std::collections::BTreeMap;

use agent_store::history::{DeletionHead, Found, Point, Selection, common_prefix};
use shared_api::trash::{Deletion, Deletions, Missing, Report};
use shared_time::WallTime;

use crate::search::Gap;

/// All that the servers know about the deletions of some keys.
pub(crate) struct Survey {
    /// The deletions that the restore undoes, the oldest first.
    pub(crate) chosen: Vec<Found>,
    others: Vec<Found>,
    /// The gaps that may hide a deletion which the restore should undo.
    gaps: Vec<Gap>,
}

impl Survey {
    /// `found` and `gaps` are those after the point, if there is one. Then all are chosen.
    pub(crate) fn new(keys: &Selection, point: Option<Point>, found: Vec<Found>, gaps: Vec<Gap>) -> Self {
        if point.is_some() {
            return Self { chosen: found, others: Vec::new(), gaps };
        }
        let best = newest_that_covers(keys, &found).cloned();
        // An older deletion would win only over one that has left some of the keys.
        let is_final = |head: &&DeletionHead| !head.is_partial && keys.name().starts_with(&head.prefix);
        let since = best.as_ref().filter(is_final).map_or(0, |head| head.origin.number);
        let matters = |gap: &Gap| gap.numbers.end > since && !gap.is_gone;
        let origin = best.map(|head| head.origin);
        let (chosen, others) = found.into_iter().partition(|found| Some(found.head.origin) == origin);
        Self { chosen, others, gaps: gaps.into_iter().filter(matters).collect() }
    }

    /// The numbers of the deletions that are not undone, and came after the first that is.
    pub(crate) fn later_others(&self) -> impl Iterator<Item = u64> {
        let first = self.chosen.first().map_or(u64::MAX, |found| found.head.number);
        let kept = self.others.iter().filter(|found| !found.is_lost);
        kept.map(|found| found.head.number).filter(move |number| *number > first)
    }

    pub(crate) fn report(&self, unreachable: Vec<String>) -> Report {
        let dropped = deletions(self.chosen.iter().filter(|found| found.is_lost));
        let unknown = self.gaps.iter().map(Gap::count).sum();
        let unknown_until = self.gaps.last().map_or(0, |gap| gap.end.index);
        let is_whole = dropped.total == 0 && unknown == 0;
        Report {
            undone: deletions(self.chosen.iter().filter(|found| !found.is_lost)),
            others: deletions(self.others.iter()),
            missing: (!is_whole).then_some(Missing { dropped, unknown, unknown_until, unreachable }),
        }
    }
}

/// The newest deletion that has covered all selected keys. Without one, the newest of the widest around the last.
fn newest_that_covers<'a>(keys: &'a Selection, found: &'a [Found]) -> Option<&'a DeletionHead> {
    let reach = |head: &'a DeletionHead| if keys.name().starts_with(&head.prefix) { keys.name() } else { &head.prefix };
    found.iter().rev().map(|found| &found.head).reduce(|best, older| {
        let encloses = !older.is_partial && reach(best).starts_with(reach(older));
        let is_wider = best.is_partial || reach(best) != reach(older);
        if encloses && is_wider { older } else { best }
    })
}

/// Folds the deletions of each origin into one.
fn deletions<'a>(found: impl Iterator<Item = &'a Found>) -> Deletions {
    let mut by_origin: BTreeMap<u64, Deletion> = BTreeMap::new();
    for Found { head, count, .. } in found {
        let at = head.origin.at;
        let new =
            || Deletion { index: at.index, time: WallTime::from_micros(at.time), folder: head.prefix.clone(), keys: 0 };
        let deletion = by_origin.entry(head.origin.number).or_insert_with(new);
        deletion.folder = common_prefix(&deletion.folder, &head.prefix).to_owned();
        deletion.keys += count;
    }
    by_origin.into_values().rev().collect()
}
