//! The engines of the agent, which know nothing of HTTP, DNS or the meaning of services and checks.
//!
//! [`gossip`] runs the membership protocol, [`raft`] replicates the state, and [`rpc`] carries calls between agents,
//! encrypted by [`tls`]. The other modules serve these and the `agent` crate, which exports all of them as its own.

pub mod atomic_file;
pub mod clock;
pub mod connection_limit;
pub mod gossip;
pub mod partition;
#[cfg(any(test, feature = "certificates"))]
pub mod pki;
pub mod raft;
pub mod rpc;
pub mod sockets;
pub mod tasks;
pub mod tls;

use agent_core::{moment, store, swim};
