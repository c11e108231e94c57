//! The work of the agent, between its engines and the interfaces that it serves.
//!
//! [`backend`] is the only way to read and write the replicated state. [`local`] and [`leader`] keep the catalog up to
//! date, [`checks`] runs health checks, [`discovery`] joins a pool, [`events`] feeds the console. [`config`] has the
//! settings of all parts. The `agent` crate exports all modules as its own.

pub mod agent_tokens;
pub mod backend;
pub mod checks;
pub mod config;
pub mod control;
pub mod discovery;
pub mod events;
pub mod leader;
pub mod local;
pub mod logs;
pub mod output_tail;
pub mod prepared_query;
mod query_rules;
pub mod remote_exec;
pub mod service_definition;
pub mod subprocess;
pub mod telemetry;
pub mod unix_socket;
pub mod user_events;
pub mod watch;

use agent_core::{acl, archive, filter, flags, hcl, moment, network, store, swim};
use agent_engine::{atomic_file, clock, gossip, raft, rpc, sockets, tasks, tls};
