//! The frames that wait for a connection's writer, and the order in which they leave.
//!
//! Frames of similar size share a *lane*, and the lanes take turns of [`PART_BYTES`]. A frame therefore waits for a few
//! parts of the larger ones, however many they are.

use std::collections::BTreeMap;

use bytes::buf::Chain;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::sync::Notify;

use super::connection::flush;
use super::stream::WriteHalf;
use super::wire::{Frame, LANES, PART_BYTES, lane_of, write_part_head};

/// Bytes collected for one write. A new frame waits for them.
pub(super) const WRITE_BYTES: usize = 2 * PART_BYTES;

/// Each frame keeps a `T` until its first byte leaves.
pub(super) struct Outbox<T> {
    lanes: [Lane<T>; LANES],
    turn: usize,
}

struct Lane<T> {
    /// By the ID of the call, so that the oldest call is served first.
    waiting: BTreeMap<u64, (Frame, T)>,
    /// The ID and the rest of the frame that has begun to leave.
    rest: Option<(u64, Chain<Bytes, Bytes>)>,
}

impl<T> Outbox<T> {
    pub(super) fn new() -> Self {
        let lanes = std::array::from_fn(|_| Lane { waiting: BTreeMap::new(), rest: None });
        Self { lanes, turn: 0 }
    }

    pub(super) fn push(&mut self, frame: Frame, kept: T) {
        self.lanes[lane_of(frame.length())].waiting.insert(frame.id(), (frame, kept));
    }

    /// Removes the frames of this call. One that has begun to leave ends with an empty part, which makes the peer drop
    /// it.
    pub(super) fn withdraw(&mut self, id: u64) {
        for lane in &mut self.lanes {
            lane.waiting.remove(&id);
            if let Some((_, rest)) = lane.rest.as_mut().filter(|(begun, _)| *begun == id) {
                *rest = Bytes::new().chain(Bytes::new());
            }
        }
    }

    /// Appends [`WRITE_BYTES`] or a little more, or else all that waits. Reports the ID of each frame that begins.
    pub(super) fn fill(&mut self, into: &mut BytesMut, mut begins: impl FnMut(u64)) {
        let mut empty_lanes = 0;
        while into.len() < WRITE_BYTES && empty_lanes < LANES {
            let before = into.len();
            self.take_turn(into, &mut begins);
            empty_lanes = if into.len() == before { empty_lanes + 1 } else { 0 };
            self.turn = (self.turn + 1) % LANES;
        }
    }

    /// Appends whole frames of the current lane, or one part.
    fn take_turn(&mut self, into: &mut BytesMut, begins: &mut impl FnMut(u64)) {
        let lane = &mut self.lanes[self.turn];
        let end = into.len() + PART_BYTES;
        while lane.rest.is_none() && into.len() < end {
            let Some((id, (frame, _kept))) = lane.waiting.pop_first() else { return };
            begins(id);
            if frame.length() <= PART_BYTES {
                frame.write(into);
            } else {
                lane.rest = Some((id, frame.into_bytes()));
            }
        }
        let Some((_, rest)) = &mut lane.rest else { return };
        let length = rest.remaining().min(PART_BYTES);
        write_part_head(self.turn, length, into);
        into.put(rest.take(length));
        lane.rest.take_if(|(_, rest)| !rest.has_remaining());
    }
}

/// Writes what `fill` takes from an outbox whenever that `has_frames`, until the connection ends or the peer stops
/// reading.
pub(super) async fn write_frames(
    mut write: WriteHalf,
    has_frames: &Notify,
    expects_more: impl Fn() -> bool,
    fill: impl Fn(&mut BytesMut),
) {
    let mut bytes = BytesMut::new();
    loop {
        has_frames.notified().await;
        if expects_more() {
            // Yielding lets all tasks that are ready share one write. tokio would otherwise run this task again after
            // each of them.
            tokio::task::yield_now().await;
        }
        fill(&mut bytes);
        if bytes.len() >= WRITE_BYTES {
            has_frames.notify_one();
        }
        if !flush(&mut write, &mut bytes).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio_util::codec::Decoder;

    use super::*;
    use crate::wire::Codec;

    fn reply(id: u64, length: usize) -> Frame {
        Frame::Reply { id, payload: (0..length).map(|at| (at as u64 + id) as u8).collect() }
    }

    fn drain(outbox: &mut Outbox<()>, sent: &mut BytesMut) {
        loop {
            let mut bytes = BytesMut::new();
            outbox.fill(&mut bytes, drop);
            if bytes.is_empty() {
                return;
            }
            sent.extend_from_slice(&bytes);
        }
    }

    fn decode(mut sent: BytesMut) -> Vec<Frame> {
        let mut codec = Codec::client();
        std::iter::from_fn(|| codec.decode(&mut sent).expect("valid")).collect()
    }

    #[test]
    fn a_small_frame_overtakes_large_ones() {
        let mut outbox = Outbox::new();
        (1..=3).for_each(|id| outbox.push(reply(id, 300_000), ()));
        let mut sent = BytesMut::new();
        outbox.fill(&mut sent, drop);
        outbox.push(reply(4, 20_000), ());
        outbox.push(reply(5, 10), ());
        outbox.withdraw(2);
        drain(&mut outbox, &mut sent);
        assert_eq!(decode(sent).iter().map(Frame::id).collect::<Vec<_>>(), [5, 4, 1, 3]);
    }

    #[test]
    fn a_withdrawn_frame_never_arrives_after_a_later_one() {
        let mut outbox = Outbox::new();
        outbox.push(reply(1, 300_000), ());
        let mut sent = BytesMut::new();
        outbox.fill(&mut sent, drop);
        outbox.withdraw(1);
        outbox.push(reply(2, 10), ());
        outbox.push(reply(3, 300_000), ());
        drain(&mut outbox, &mut sent);
        assert_eq!(decode(sent).iter().map(Frame::id).collect::<Vec<_>>(), [2, 3]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn frames_of_any_sizes_arrive_whole(
            lengths in proptest::collection::vec(prop_oneof![0..5_000_usize, 16_360..16_400_usize, 0..100_000_usize], 0..12),
        ) {
            let frames: Vec<_> = (0..).zip(lengths).map(|(id, length)| reply(id, length)).collect();
            let mut outbox = Outbox::new();
            frames.iter().for_each(|frame| outbox.push(frame.clone(), ()));
            let mut sent = BytesMut::new();
            drain(&mut outbox, &mut sent);
            let mut received = decode(sent);
            received.sort_by_key(Frame::id);
            prop_assert!(received == frames);
        }
    }
}
