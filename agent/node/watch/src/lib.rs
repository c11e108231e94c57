//! Watches: read a part of the state again and again, and call a handler with each new value.
//!
//! [`agent_config::watch`] has their definitions. [`Progress`] decides which values are new, also for the command
//! `watch`. In the agent, [`Watches`] runs a task for each watch, which calls `handler`.

mod handler;
mod progress;
mod runner;

pub use self::progress::Progress;
pub use self::runner::{Api, Watches};
