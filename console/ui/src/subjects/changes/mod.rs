//! The changes of the last hour. They name keys and tokens, so they are kept apart from the event log, which is
//! recorded.

pub mod kind;
pub mod state;
mod view;
