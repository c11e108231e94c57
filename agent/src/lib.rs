//! An agent that is compatible with Consul.
//!
//! [`agent`] builds and runs it from its [`config`]. [`swim`] and [`gossip`] track the members. [`raft`] replicates the
//! [`store`], and [`backend`] is the only way to read and write it. [`local`] and [`leader`] keep the catalog up to date,
//! [`checks`] runs health checks, [`prepared_query`] executes queries. [`api`] and [`dns`] serve programs, [`consul_rpc`]
//! HashiCorp's agents, [`web`] people, [`events`] feeds the console. [`cli`] and [`commands`] are the command line. `assets/docs/ARCHITECTURE.md` has the layers and their permitted imports.

pub mod agent;
pub mod agent_tokens;
pub mod api;
pub(crate) mod atomic_file;
pub mod backend;
pub mod checks;
pub mod cli;
pub mod clock;
pub mod commands;
pub mod config;
pub mod connection_limit;
pub mod consul_rpc;
pub mod control;
pub mod datadir;
pub mod discovery;
pub mod dns;
pub mod events;
pub mod gossip;
pub mod leader;
pub mod local;
pub mod logs;
pub mod output_tail;
pub mod partition;
#[cfg(feature = "certificates")]
pub mod pki;
pub mod prepared_query;
pub mod raft;
pub mod remote_exec;
pub mod rpc;
pub mod service_definition;
pub mod sockets;
pub mod subprocess;
pub mod tasks;
pub mod telemetry;
pub mod tls;
pub mod unix_socket;
pub mod user_events;
pub mod watch;
pub mod web;
mod weighted_cache;

pub use agent_core::{acl, archive, filter, flags, hcl, moment, network, normal_form, store, swim};
