//! ACL tokens: who makes a request, and what that caller may do. Tokens are resolved by a state that is
//! passed in, or through a `TokenReader`.

pub mod agent_tokens;
mod compiler;
pub(crate) mod identity;
pub(crate) mod primary;
pub(crate) mod resolver;
