//! Limits the connections of one client address, so that a single client cannot use up all of them.
//! The HTTP, RPC and gossip listeners acquire a permit for each connection before they serve it.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// Counts connections by client address. Clones share the limit and the counts.
#[derive(Clone)]
pub struct ConnectionLimit {
    limit: Arc<AtomicUsize>,
    counts: Arc<Mutex<HashMap<IpAddr, usize>>>,
}

/// Counts one connection until it is dropped.
pub struct ConnectionPermit {
    limit: ConnectionLimit,
    address: IpAddr,
}

impl ConnectionLimit {
    /// `limit` applies to each address. 0 means no limit.
    pub fn new(limit: usize) -> Self {
        Self { limit: Arc::new(limit.into()), counts: Arc::default() }
    }

    /// A clone that shares the limit, but counts its connections separately.
    #[must_use]
    pub fn with_own_counts(&self) -> Self {
        Self { limit: Arc::clone(&self.limit), counts: Arc::default() }
    }

    /// Changes the limit for new connections.
    pub fn set(&self, limit: usize) {
        self.limit.store(limit, Ordering::Relaxed);
    }

    /// A permit for one more connection. `None` if the address has reached the limit.
    pub fn try_acquire(&self, address: IpAddr) -> Option<ConnectionPermit> {
        let mut counts = self.counts.lock();
        let count = counts.entry(address).or_default();
        let limit = self.limit.load(Ordering::Relaxed);
        if limit != 0 && *count >= limit {
            return None;
        }
        *count += 1;
        Some(ConnectionPermit { limit: self.clone(), address })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.limit.counts.lock();
        if let Some(count) = counts.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_cannot_exceed_the_limit() {
        let limit = ConnectionLimit::new(2);
        let one: IpAddr = [127, 0, 0, 1].into();
        let permits = (limit.try_acquire(one).expect("first"), limit.try_acquire(one).expect("second"));
        assert!(limit.try_acquire(one).is_none());
        assert!(limit.try_acquire([127, 0, 0, 2].into()).is_some());
        drop(permits);
        assert!(limit.try_acquire(one).is_some());
        assert_eq!(limit.counts.lock().len(), 0);
    }
}
