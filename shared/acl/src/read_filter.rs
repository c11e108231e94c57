//! Selects the rows of one reply that a token may read, and remembers whether it left any out.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{Access, Authorizer, Holder, Resource};

#[derive(Debug)]
pub struct ReadFilter<'a> {
    token: &'a Authorizer,
    has_refused: AtomicBool,
}

impl<'a> ReadFilter<'a> {
    pub fn new(token: &'a Authorizer) -> Self {
        Self { token, has_refused: AtomicBool::new(false) }
    }

    pub fn token(&self) -> &'a Authorizer {
        self.token
    }

    pub fn reads(&self, resource: Resource, name: &str) -> bool {
        let is_allowed = self.token.allows(resource, name, Access::Read);
        if !is_allowed {
            self.has_refused.store(true, Ordering::Relaxed);
        }
        is_allowed
    }

    /// Whether the reply says that rows were left out. Consul: a request without a token does not learn that they exist.
    pub fn is_filtered(&self) -> bool {
        self.has_refused.load(Ordering::Relaxed) && *self.token.holder() != Holder::Anonymous
    }
}
