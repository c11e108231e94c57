//! PURE: the values of keys for display and editing: their text, their diff, their syntax, and which of them are hidden
//! as secrets. The console and the web UI share it, so that both hide the same values.

pub mod diff;
pub mod key_value;
pub mod review;
pub mod secret;
mod syntax;
