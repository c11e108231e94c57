//! Selects the rows of one reply that a token may read, and remembers whether it left any out.

use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::{Access, Authorizer, Holder, Resource};

#[derive(Debug)]
pub struct ReadFilter<'a> {
    token: &'a Authorizer,
    has_refused: AtomicBool,
    /// The key of [`Self::fingerprint`], if the caller wants one.
    key: Option<&'a RandomState>,
    fingerprint: AtomicU64,
}

impl<'a> ReadFilter<'a> {
    /// The fingerprint of a filter that has refused nothing.
    pub const NOTHING_REFUSED: u64 = 0;

    pub fn new(token: &'a Authorizer) -> Self {
        Self { token, has_refused: false.into(), key: None, fingerprint: Self::NOTHING_REFUSED.into() }
    }

    /// Creates a filter that also computes a [`Self::fingerprint`]. The key is secret, so that nobody can choose names
    /// whose fingerprints collide.
    pub fn fingerprinting(token: &'a Authorizer, key: &'a RandomState) -> Self {
        Self { key: Some(key), ..Self::new(token) }
    }

    /// Returns the token, for a check that fails the whole read. The fingerprint does not cover such checks.
    pub fn token(&self) -> &'a Authorizer {
        self.token
    }

    pub fn reads(&self, resource: Resource, name: &str) -> bool {
        self.allows(resource, name, Access::Read)
    }

    /// Like [`Self::reads`], for a list that needs no permission as a whole.
    pub fn lists(&self, resource: Resource, name: &str) -> bool {
        self.allows(resource, name, self.token.access_to_list(resource))
    }

    fn allows(&self, resource: Resource, name: &str, access: Access) -> bool {
        let is_allowed = self.token.allows(resource, name, access);
        if !is_allowed {
            self.has_refused.store(true, Relaxed);
            if let Some(key) = self.key {
                self.fingerprint.store(key.hash_one((self.fingerprint(), resource as u8, name)), Relaxed);
            }
        }
        is_allowed
    }

    /// A hash of the refused names in their order. Tokens with equal fingerprints for the same rows see the same rows.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint.load(Relaxed)
    }

    /// Whether the reply says that rows were left out. Consul: a request without a token does not learn that they exist.
    pub fn is_filtered(&self) -> bool {
        self.has_refused.load(Relaxed) && *self.token.holder() != Holder::Anonymous
    }
}
