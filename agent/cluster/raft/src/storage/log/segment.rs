//! One file of the log, and its possible sizes.

use std::sync::Arc;

use super::frame::FRAME_BYTES;
use crate::storage::file::File;

/// The size of the smallest segment.
pub(super) const BYTES_MIN: u64 = 256 << 10;
/// A new segment takes one of this many parts of the free space.
const PARTS_OF_FREE_SPACE: u64 = 8;
/// The largest [`reserve`]: enough for thousands of elections on a full disk.
const RESERVE_BYTES_MAX: u64 = 1 << 20;
/// Bytes at the end of each segment that stay zero. They show that the file was not truncated, whatever its size.
pub(super) const TAIL_BYTES: u64 = FRAME_BYTES as u64;

/// One file of the log.
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// The position of the segment's first byte in the whole log.
    pub(crate) base: u64,
    pub(crate) size: u64,
    /// The highest index of the entries in the segment.
    pub(crate) last: Option<u64>,
    /// The segment's file; `None` until the sync thread has created it.
    pub(crate) file: Option<Arc<dyn File>>,
}

/// The size of a new segment on a disk with this much free space, if that is known.
pub(super) fn preferred_size(free_bytes: Option<u64>, bytes_max: u64) -> u64 {
    let part = free_bytes.map_or(bytes_max, |free| free / PARTS_OF_FREE_SPACE);
    part.max(1).next_multiple_of(BYTES_MIN).min(bytes_max)
}

/// Bytes of a segment of `size` that entries leave free while there is no next one. They are for votes and other small
/// frames.
pub(super) fn reserve(size: u64) -> u64 {
    RESERVE_BYTES_MAX.min(size / 4)
}

/// The sizes to try for a segment that takes entries of `entry_bytes`, the best first. The smaller ones are for a
/// quota, which the free space does not show.
pub(super) fn sizes(preferred: u64, entry_bytes: u64) -> impl Iterator<Item = u64> {
    let least = entry_bytes + entry_bytes.min(RESERVE_BYTES_MAX);
    let half = move |size: &u64| Some(size / 2).filter(|half| *half >= least.max(BYTES_MIN));
    std::iter::successors(Some(preferred.max(least)), half)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_new_segment_takes_an_eighth_of_the_free_space_within_its_limits() {
        let size = |free| preferred_size(free, 64 * MIB);
        assert_eq!(
            [0, 8, 96, 512, 50_000].map(|mib| size(Some(mib * MIB))),
            [BYTES_MIN, MIB, 12 * MIB, 64 * MIB, 64 * MIB]
        );
        assert_eq!(size(None), 64 * MIB);
    }

    #[test]
    fn every_size_to_try_has_room_for_the_entries_and_the_reserve() {
        assert_eq!(sizes(MIB, 0).collect::<Vec<_>>(), [MIB, MIB / 2, BYTES_MIN]);
        for entry_bytes in [1, 200_000, 500_000, 3 * MIB, 63 * MIB] {
            for size in [BYTES_MIN, 64 * MIB].into_iter().flat_map(|preferred| sizes(preferred, entry_bytes)) {
                assert!(size - reserve(size) >= entry_bytes, "{entry_bytes} in {size}");
            }
        }
    }
}
