//! ACL tokens: who makes a request, and what that caller may do.

pub mod agent_tokens;
pub(crate) mod credentials;
pub(crate) mod identity;
pub(crate) mod permission;
pub(crate) mod permission_watch;
pub(crate) mod resolver;
#[cfg(test)]
mod tests;
mod token_clone;
pub(crate) mod token_expansion;
pub mod token_offers;
