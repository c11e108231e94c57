//! PURE: the values of keys as text, their diff, and their syntax.

pub mod diff;
pub mod key_value;
pub mod secret;
pub mod syntax;
