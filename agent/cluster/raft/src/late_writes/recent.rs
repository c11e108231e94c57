//! PURE: for each object that callers have written lately, the latest arrival among those writes.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use agent_runtime::arrival::Arrival;
use agent_store::footprint::Extent;

/// The table has two generations, and forgets the older when the newer has this size or this age. The age is several
/// times as long as a write is held.
pub(super) const GENERATION_BYTES_MAX: usize = 8 << 20;
const GENERATION_AGE_MAX: Duration = Duration::from_secs(120);
/// The memory of a row without its path.
const ROW_BYTES: usize = 96;

/// The latest arrivals of some writes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latest {
    pub(super) write: Option<Arrival>,
    /// Only of the writes that may take the place of an earlier one.
    pub(super) overwrite: Option<Arrival>,
}

impl Latest {
    fn merge(self, other: Self) -> Self {
        Self { write: self.write.max(other.write), overwrite: self.overwrite.max(other.overwrite) }
    }
}

#[derive(Default)]
pub(super) struct RecentWrites {
    newer: Generation,
    older: Generation,
    /// Any object may have had a write with this arrival.
    forgotten: Option<Arrival>,
}

#[derive(Default)]
struct Generation {
    objects: BTreeMap<String, Latest>,
    prefixes: BTreeMap<String, Latest>,
    bytes: usize,
    first: Option<Arrival>,
    last: Option<Arrival>,
}

impl RecentWrites {
    pub(super) fn insert(&mut self, extent: Extent, arrival: Arrival, is_overwrite: bool) {
        let is_old = self.newer.first.is_some_and(|first| arrival.since(first) > GENERATION_AGE_MAX);
        if is_old || self.newer.bytes > GENERATION_BYTES_MAX {
            self.forgotten = self.forgotten.max(self.older.last);
            self.older = std::mem::take(&mut self.newer);
        }
        let newer = &mut self.newer;
        newer.first.get_or_insert(arrival);
        newer.last = newer.last.max(Some(arrival));
        let row_bytes = ROW_BYTES + extent.path.len();
        let rows = if extent.is_prefix { &mut newer.prefixes } else { &mut newer.objects };
        let row = rows.entry(extent.path).or_insert_with(|| {
            newer.bytes += row_bytes;
            Latest::default()
        });
        *row = row.merge(Latest { write: Some(arrival), overwrite: is_overwrite.then_some(arrival) });
    }

    /// Records that the writes up to this arrival are unknown.
    pub(super) fn forget_until(&mut self, arrival: Arrival) {
        self.forgotten = self.forgotten.max(Some(arrival));
    }

    /// The latest write of any part of the extent, and the latest overwrite of all of it.
    pub(super) fn latest(&self, extent: &Extent) -> Latest {
        let forgotten = Latest { write: self.forgotten, overwrite: None };
        forgotten.merge(self.newer.latest(extent)).merge(self.older.latest(extent))
    }
}

impl Generation {
    fn latest(&self, Extent { path, is_prefix }: &Extent) -> Latest {
        let above = self.prefixes.iter().filter(|(prefix, _)| path.starts_with(*prefix));
        let above = above.map(|(_, row)| *row).fold(Latest::default(), Latest::merge);
        if !is_prefix {
            return above.merge(self.objects.get(path).copied().unwrap_or_default());
        }
        let below = [&self.objects, &self.prefixes].into_iter().flat_map(|rows| {
            let from_here = rows.range::<str, _>((Bound::Included(path.as_str()), Bound::Unbounded));
            from_here.take_while(|(below, _)| below.starts_with(path))
        });
        above.merge(Latest { write: below.filter_map(|(_, row)| row.write).max(), overwrite: None })
    }
}
