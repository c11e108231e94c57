//! Starts the RPC server, for the agents of Quorate and of HashiCorp.

use std::sync::Arc;

use agent_backend::Backend;
use agent_gossip::Gossip;
use agent_rpc::{Handlers, Limits};
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::tasks::Tasks;
use tokio::net::TcpListener;

use super::start_context::StartContext;

/// `handlers` serve the agents of Quorate. Returns the limit of connections from one address.
pub(super) fn serve(
    start: &StartContext,
    listener: TcpListener,
    handlers: Handlers,
    backend: &Backend,
    lan: &Gossip,
    tasks: &Tasks,
) -> ConnectionLimit {
    let config = &start.config;
    let context = agent_consul_rpc::Context {
        backend: backend.clone(),
        lan: lan.clone(),
        datacenter: config.datacenter.clone(),
        replies: Arc::clone(&start.replies),
        no_mesh: super::build::no_mesh(config),
        certificates: start.certificates.clone(),
    };
    let limits = Limits {
        handshake: config.limits.rpc_handshake_timeout,
        connections_per_address_max: config.limits.rpc_max_conns_per_client,
    };
    let consul = Some(agent_consul_rpc::handler(context, tasks));
    agent_rpc::serve(listener, handlers, consul, limits, start.certificates.clone(), tasks)
}
