//! An agent that is compatible with Consul.
//!
//! [`agent`] builds and runs it. [`api`] and [`dns`] serve programs, [`consul_rpc`] HashiCorp's agents, [`web`] people.
//! [`cli`] and [`commands`] are the command line. The modules below these are in the packages `core`, `engine` and
//! `workers`. `assets/docs/ARCHITECTURE.md` has the layers and their permitted imports.

pub mod agent;
pub mod api;
#[cfg(test)]
#[path = "../engine/src/tls/tests/files.rs"]
mod certificate_files;
pub mod cli;
pub mod commands;
pub mod consul_rpc;
pub mod datadir;
pub mod dns;
#[cfg(test)]
#[path = "../workers/src/backend/testing.rs"]
#[expect(dead_code, reason = "the tests of the workers use more of it")]
mod test_backend;
pub mod web;
mod weighted_cache;

pub use agent_core::{acl, archive, filter, flags, hcl, moment, network, normal_form, store, swim};
#[cfg(feature = "certificates")]
pub use agent_engine::pki;
pub use agent_engine::{atomic_file, clock, connection_limit, gossip, partition, raft, rpc, sockets, tasks, tls};
pub use agent_workers::{
    agent_tokens, backend, checks, config, control, discovery, events, leader, local, logs, output_tail,
    prepared_query, remote_exec, service_definition, subprocess, telemetry, unix_socket, user_events, watch,
};
