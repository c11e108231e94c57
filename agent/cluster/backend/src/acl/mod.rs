//! ACL tokens: who makes a request, and what that caller may do.

pub mod agent_tokens;
pub(crate) mod identity;
pub(crate) mod resolver;
