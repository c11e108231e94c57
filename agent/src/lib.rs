//! An agent that is compatible with Consul.
//!
//! [`agent`] builds and runs it from its [`config`]. [`swim`] and [`gossip`] track the members. [`raft`] replicates the
//! [`store`], and [`backend`] is the only way to read and write it. [`local`] and [`leader`] keep the catalog up to date,
//! [`checks`] runs health checks, [`prepared_query`] executes queries. [`api`] and [`dns`] serve programs, [`consul_rpc`]
//! HashiCorp's agents, [`web`] people, [`events`] feeds the console. [`cli`] and [`commands`] are the command line. `assets/docs/ARCHITECTURE.md` has the layers and their permitted imports.

pub mod agent;
pub mod agent_tokens;
pub mod api;
pub mod backend;
#[cfg(test)]
#[path = "../engine/src/tls/tests/files.rs"]
mod certificate_files;
pub mod checks;
pub mod cli;
pub mod commands;
pub mod config;
pub mod consul_rpc;
pub mod control;
pub mod datadir;
pub mod discovery;
pub mod dns;
pub mod events;
pub mod leader;
pub mod local;
pub mod logs;
pub mod output_tail;
pub mod prepared_query;
pub mod remote_exec;
pub mod service_definition;
pub mod subprocess;
pub mod telemetry;
pub mod unix_socket;
pub mod user_events;
pub mod watch;
pub mod web;
mod weighted_cache;

pub use agent_core::{acl, archive, filter, flags, hcl, moment, network, normal_form, store, swim};
#[cfg(feature = "certificates")]
pub use agent_engine::pki;
pub use agent_engine::{atomic_file, clock, connection_limit, gossip, partition, raft, rpc, sockets, tasks, tls};
