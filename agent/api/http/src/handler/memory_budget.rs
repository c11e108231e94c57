//! Limits the memory that large requests and responses take together. Small ones never wait: the limit of connections
//! bounds them. A large request waits for its turn, and gets status 429 if that takes too long; a large response
//! is rendered in pieces instead.
//!
//! Each stage has a budget of its own, so that a client that sends or reads slowly holds only its own bytes.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::error::Error;

const WAIT_MAX: Duration = Duration::from_secs(10);
/// The estimated bytes of memory that decoding a JSON body takes for each of its bytes (`BYTE_COST`) and for each of
/// its values (`VALUE_COST`), over all stages from the parser to the command.
const BYTE_COST: usize = 8;
const VALUE_COST: usize = 256;

/// Memory that is in use until this is dropped. None for small amounts.
pub(crate) type Reservation = Option<OwnedSemaphorePermit>;

pub struct MemoryBudget {
    /// The budget for request bodies, from their first bytes to the end of their handlers.
    pub(crate) receiving: Stage,
    /// The budget for the decoded forms of request bodies.
    pub(crate) decoding: Stage,
    /// The budget for responses with keys that are rendered as a whole, until they are sent.
    pub(crate) sending: Stage,
}

pub(crate) struct Stage {
    kib: Arc<Semaphore>,
    /// Amounts up to this are not counted.
    pub(crate) small_bytes: usize,
    bytes_max: usize,
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self {
            receiving: Stage::new(64 << 20, 16 << 10),
            decoding: Stage::new(128 << 20, 256 << 10),
            sending: Stage::new(32 << 20, 256 << 10),
        }
    }
}

impl Stage {
    fn new(bytes_max: usize, small_bytes: usize) -> Self {
        Self { kib: Arc::new(Semaphore::new(bytes_max >> 10)), small_bytes, bytes_max }
    }

    /// Reserves memory without waiting. None if that much is not free now.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        if bytes <= self.small_bytes {
            return Some(None);
        }
        Arc::clone(&self.kib).try_acquire_many_owned(u32::try_from(bytes >> 10).ok()?).ok().map(Some)
    }

    /// Waits for memory and reserves it. An amount above the whole budget counts as the budget, so that it can be
    /// granted at all.
    pub(crate) async fn reserve(&self, bytes: usize) -> Result<Reservation, Error> {
        if bytes <= self.small_bytes {
            return Ok(None);
        }
        let kib = u32::try_from(bytes.min(self.bytes_max) >> 10).unwrap_or(u32::MAX);
        let permit = timeout(WAIT_MAX, Arc::clone(&self.kib).acquire_many_owned(kib)).await;
        permit.ok().and_then(Result::ok).map(Some).ok_or_else(|| {
            metrics::counter!("quorate.http.refused_no_memory").increment(1);
            Error::NoMemory
        })
    }
}

/// Estimates the memory that a JSON body takes once it is decoded. Values are counted by their punctuation, so
/// punctuation within strings raises the estimate too.
pub(crate) fn decoded_bytes(body: &[u8]) -> usize {
    let values = body.iter().filter(|byte| matches!(byte, b',' | b':' | b'[' | b'{')).count();
    body.len() * BYTE_COST + values * VALUE_COST
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn large_amounts_take_turns_and_small_ones_never_wait() {
        let stage = Stage::new(4 << 20, 1 << 10);
        assert!(stage.try_reserve(5 << 20).is_none());
        let first = stage.reserve(1 << 30).await.expect("the whole budget");
        assert!(stage.try_reserve(2 << 10).is_none() && stage.try_reserve(1 << 10).is_some());
        assert!(matches!(stage.reserve(1 << 10).await, Ok(None)));
        assert!(matches!(stage.reserve(2 << 10).await, Err(Error::NoMemory)));
        let (third, ()) = tokio::join!(stage.reserve(2 << 20), async { drop(first) });
        assert!(matches!(third, Ok(Some(_))));
    }
}
