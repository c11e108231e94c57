//! The changes of the last hour, which are entries of the event log. They name keys and tokens, so they are never
//! recorded.

pub(crate) mod entry;
pub mod kind;
pub(crate) mod notes;
