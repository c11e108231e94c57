//! PURE: the log's use of its disk, and how to keep that below the free space. `sync` measures it, and `compaction`
//! takes the snapshots and purges.

/// A snapshot is due when the segments that it would cover take one of this many parts of the spare space. The log then
/// has room to reach back to the older snapshot, and to grow while the next one is written.
const PARTS_OF_SPARE_SPACE: u64 = 4;

#[derive(Clone, Debug, Default)]
pub(crate) struct Usage {
    /// The free space of the disk, if it is known.
    pub(super) free_bytes: Option<u64>,
    /// The size of all files of the log.
    pub(super) log_bytes: u64,
    /// All segments but the last, the oldest first.
    pub(super) sealed: Vec<Sealed>,
}

/// A segment that is no longer written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sealed {
    pub(super) bytes: u64,
    /// A purge up to this index deletes the segment.
    pub(super) last: u64,
}

/// The newest snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coverage {
    /// The index of its last entry; none without a snapshot.
    pub(crate) last: Option<u64>,
    pub(crate) bytes: u64,
}

impl Usage {
    pub(crate) fn oldest(&self) -> Option<Sealed> {
        self.sealed.first().copied()
    }

    /// The free space, less that for the next snapshot.
    fn spare_bytes(&self, snapshot: Coverage) -> u64 {
        self.free_bytes.map_or(u64::MAX, |free| free.saturating_sub(snapshot.bytes))
    }

    /// The index up to which to purge so that the log takes no more than is spare, as far as the snapshot allows.
    pub(crate) fn purge_point(&self, snapshot: Coverage) -> Option<u64> {
        let mut log_bytes = self.log_bytes;
        let mut spare_bytes = self.spare_bytes(snapshot);
        let mut point = None;
        for segment in &self.sealed {
            if log_bytes <= spare_bytes || Some(segment.last) > snapshot.last {
                break;
            }
            log_bytes -= segment.bytes;
            spare_bytes += segment.bytes;
            point = point.max(Some(segment.last));
        }
        point
    }

    /// Whether to take a snapshot at `applied`. Only one that covers a further segment can make room.
    pub(crate) fn is_snapshot_due(&self, snapshot: Coverage, applied: Option<u64>) -> bool {
        let is_gained = |segment: &&Sealed| snapshot.last < Some(segment.last) && Some(segment.last) <= applied;
        let gained_bytes: u64 = self.sealed.iter().filter(is_gained).map(|segment| segment.bytes).sum();
        gained_bytes > self.spare_bytes(snapshot) / PARTS_OF_SPARE_SPACE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a log of five segments of 10 bytes, of which four are sealed and end at the entries 100 to 400.
    #[track_caller]
    fn check(free_bytes: Option<u64>, (last, bytes): (Option<u64>, u64), applied: u64, expected: (Option<u64>, bool)) {
        let sealed = [100, 200, 300, 400].map(|last| Sealed { bytes: 10, last }).to_vec();
        let usage = Usage { free_bytes, log_bytes: 50, sealed };
        let snapshot = Coverage { last, bytes };
        assert_eq!((usage.purge_point(snapshot), usage.is_snapshot_due(snapshot, Some(applied))), expected);
    }

    #[test]
    fn a_log_with_much_free_space_is_left_alone() {
        check(None, (None, 0), 450, (None, false));
        check(Some(160), (None, 0), 450, (None, false));
        check(Some(50), (Some(450), 0), 450, (None, false));
    }

    #[test]
    fn a_snapshot_is_due_before_the_log_takes_more_than_is_free() {
        check(Some(159), (None, 0), 450, (None, true));
        check(Some(70), (Some(250), 0), 450, (None, true));
        check(Some(170), (Some(250), 100), 450, (None, true));
    }

    #[test]
    fn the_oldest_segments_are_purged_until_the_log_takes_no_more_than_is_spare() {
        check(Some(49), (Some(450), 0), 450, (Some(100), false));
        check(Some(49), (Some(450), 20), 450, (Some(200), false));
        check(Some(0), (Some(450), 20), 450, (Some(300), false));
    }

    #[test]
    fn a_full_disk_costs_no_entry_after_the_snapshot_and_no_snapshot_that_frees_nothing() {
        check(Some(0), (None, 0), 450, (None, true));
        check(Some(0), (Some(199), 0), 450, (Some(100), true));
        check(Some(0), (Some(150), 0), 199, (Some(100), false));
    }
}
