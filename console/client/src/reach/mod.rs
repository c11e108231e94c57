//! Finds agents and the ways to them, and asks what they and the token can do.

pub mod access_path;
pub mod consent;
pub mod datacenters;
pub mod discovery;
pub mod own_agent;
pub(crate) mod permissions;
pub(crate) mod public_status;
pub mod quorum_check;
pub mod route;
mod server_proof;
