//! An agent that is compatible with Consul: the top package, which wires the others together.
//!
//! [`cli`] selects the agent or one of Consul's commands, and [`agent`] builds and runs the agent.
//! `assets/docs/ARCHITECTURE.md` describes the packages.

pub mod agent;
pub mod cli;
mod panic_hook;
mod raft_data;
