//! Connects to agents, and reports their data to the main loop as messages. Each agent has a task, its connector.
//!
//! One agent is in use at a time; if it fails, the first other agent that answers replaces it. From servers that are
//! not in use, only their Raft state and their elections are read. Every request has a timeout and every queue a limit.
//! Knows no keys, screens or terminal.
//!
//! Start at [`session`]; ARCHITECTURE.md has the order of the folders.
//! Futures with several callers are boxed, because an `async fn` is compiled again wherever it is awaited.

pub mod base;
pub mod follow;
pub mod history;
pub mod inquiry;
pub mod jobs;
pub mod objects;
pub mod plan;
pub mod reach;
pub mod session;
