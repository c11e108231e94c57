//! Limits the memory that large requests and responses take together. Small ones never wait: the limit of connections
//! bounds them. A large request waits for its turn; a large response is rendered in pieces instead.
//!
//! Each stage has a budget of its own, so that a client that sends or reads slowly holds only its own bytes.

use std::sync::Arc;

use agent_runtime::limits::DECODED_BODIES;
use agent_runtime::turns::{Turn, Turns};
use tokio::sync::Semaphore;

use super::body_budget::BodyBudget;
use super::error::Error;
use super::large_writes::LargeWrites;

/// The estimated bytes of memory that decoding a JSON body takes for each of its bytes (`BYTE_COST`) and for each of
/// its values (`VALUE_COST`), over all stages from the parser to the command.
const BYTE_COST: usize = 8;
const VALUE_COST: usize = 256;
/// Decoded bodies up to this size are not counted.
const SMALL_DECODED_BYTES: usize = 256 << 10;
/// The budget for responses with keys that are rendered as a whole, and as much for those that are then compressed.
const RESPONSES_BYTES_MAX: usize = 32 << 20;
/// Responses up to this size are not counted.
const SMALL_RESPONSE_BYTES: usize = 256 << 10;

/// Memory that is in use until this is dropped. None for small amounts.
pub(crate) type Reservation = Option<Turn>;

pub struct MemoryBudget {
    pub(super) receiving: BodyBudget,
    decoding: Turns,
    pub(crate) writing: LargeWrites,
    sending: Arc<Semaphore>,
    /// Is held only until the compression, so clients that never read cannot use it up.
    compressing: Arc<Semaphore>,
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self {
            receiving: BodyBudget::default(),
            decoding: Turns::new(&DECODED_BODIES),
            writing: LargeWrites::default(),
            sending: Arc::new(Semaphore::new(RESPONSES_BYTES_MAX)),
            compressing: Arc::new(Semaphore::new(RESPONSES_BYTES_MAX)),
        }
    }
}

impl MemoryBudget {
    /// Reserves memory for a response until it is sent or compressed. None if that much is not free now.
    pub(crate) fn try_reserve_response(&self, bytes: usize, is_gzip: bool) -> Option<Reservation> {
        if bytes <= SMALL_RESPONSE_BYTES {
            return Some(None);
        }
        let budget = if is_gzip { &self.compressing } else { &self.sending };
        Arc::clone(budget).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok().map(Some)
    }

    /// Waits for the memory of a JSON body's decoded form, and reserves it.
    pub(crate) async fn reserve_decoded(&self, body: &[u8]) -> Result<Reservation, Error> {
        let bytes = decoded_bytes(body);
        if bytes <= SMALL_DECODED_BYTES {
            return Ok(None);
        }
        self.decoding.take(bytes).await.map(Some).map_err(Error::no_memory)
    }
}

/// Estimates the memory that a JSON body takes once it is decoded. Values are counted by their punctuation, so
/// punctuation within strings raises the estimate too.
fn decoded_bytes(body: &[u8]) -> usize {
    let values = body.iter().filter(|byte| matches!(byte, b',' | b':' | b'[' | b'{')).count();
    body.len() * BYTE_COST + values * VALUE_COST
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_json_bodies_take_turns_and_small_ones_never_wait() {
        let budget = MemoryBudget::default();
        let large = vec![b','; 1 << 20];
        let first = budget.reserve_decoded(&large).await.expect("the whole budget");
        assert!(matches!(budget.reserve_decoded(b"{}").await, Ok(None)));
        assert!(matches!(budget.reserve_decoded(&large).await, Err(Error::NoMemory)));
        let (third, ()) = tokio::join!(budget.reserve_decoded(&large), async { drop(first) });
        assert!(matches!(third, Ok(Some(_))));
    }

    #[test]
    fn a_large_response_gets_only_memory_that_is_free() {
        let budget = MemoryBudget::default();
        assert!(budget.try_reserve_response(RESPONSES_BYTES_MAX + 1, false).is_none());
        let _all = budget.try_reserve_response(RESPONSES_BYTES_MAX, false).expect("the whole budget");
        assert!(budget.try_reserve_response(SMALL_RESPONSE_BYTES + 1, false).is_none());
        assert!(budget.try_reserve_response(SMALL_RESPONSE_BYTES, false).is_some());
    }
}
