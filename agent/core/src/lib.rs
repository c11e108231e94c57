//! The pure parts of the agent: functions of their input, without sockets, files, tasks or clocks.
//!
//! [`swim`] is the membership protocol, [`store`] the replicated state and [`archive`] its form in Consul's snapshots.
//! [`acl`], [`filter`], [`flags`] and [`hcl`] are languages. The `agent` crate exports all modules as its own.

pub mod acl;
pub mod archive;
pub mod filter;
pub mod flags;
pub mod hcl;
pub mod moment;
pub mod network;
pub mod normal_form;
pub mod store;
pub mod swim;
