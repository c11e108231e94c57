//! Simulates clusters of complete Raft servers in one process: openraft, log, snapshots, state machine and messages on
//! a virtual clock, with faulty disks and networks. `assets/docs/ARCHITECTURE.md` explains how to repeat a seed.
//!
//! `world` owns machines and clock, `disk` and `network` inject faults, `client` reads and writes, `operator` changes
//! the configuration, `identity` moves and copies machines, `backups` restores them. `judge` and `history` check the
//! invariants. `schedule` is a sequence of faults: `chaos` runs random ones, `story` fixed ones, `liveness` lasting
//! ones. `seams` and `runtime` connect production code.

mod backups;
mod chaos;
mod client;
pub(crate) mod disk;
mod history;
mod identity;
mod judge;
mod liveness;
mod locks;
mod network;
mod operator;
mod probe;
pub(crate) mod runtime;
mod schedule;
pub(crate) mod seams;
mod story;
mod strangers;
mod world;
