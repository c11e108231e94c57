//! One file of the log, and its possible sizes.

use std::sync::Arc;

use crate::storage::file::File;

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

/// Sizes of a segment on a disk that has no space for a full one, the largest first.
pub(super) fn smaller_sizes(segment_bytes: u64) -> impl Iterator<Item = u64> {
    (1..=4).map(move |halved| segment_bytes >> halved)
}
