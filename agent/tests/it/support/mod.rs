//! Shared by all integration tests: the launcher, other programs, and common set-ups.

pub(crate) mod cloud;
mod disk;
pub(crate) mod namespaces;
pub(crate) mod pool;
pub(crate) mod real_consul;
pub(crate) mod real_serf;
pub(crate) mod secured;
pub(crate) mod single_server;

pub(crate) use agent_launcher::*;
pub(crate) use agent_simulator::simulate;
pub(crate) use disk::SmallDisk;
