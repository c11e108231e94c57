//! An agent that is compatible with Consul: the root that wires the packages beside this one.
//!
//! [`cli`] selects the agent or one of Consul's commands, [`agent`] builds and runs the agent, and [`datadir`] opens its
//! data directory. `assets/docs/ARCHITECTURE.md` describes the packages.

pub mod agent;
pub mod cli;
pub mod datadir;
