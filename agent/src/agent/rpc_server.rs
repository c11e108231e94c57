//! Starts the RPC server, for the agents of Quorate and of HashiCorp.

use tokio::net::TcpListener;

use super::start_context::StartContext;
use crate::backend::Backend;
use crate::connection_limit::ConnectionLimit;
use crate::consul_rpc;
use crate::gossip::Gossip;
use crate::rpc::{self, Handlers, Limits};
use crate::tasks::Tasks;

/// `handlers` serve the agents of Quorate. Returns the limit of connections from one address.
pub(super) fn serve(
    start: &StartContext,
    listener: TcpListener,
    handlers: Handlers,
    backend: &Backend,
    lan: &Gossip,
    wan: Option<&Gossip>,
    tasks: &Tasks,
) -> ConnectionLimit {
    let config = &start.config;
    let context = consul_rpc::Context {
        backend: backend.clone(),
        lan: lan.clone(),
        wan: wan.cloned(),
        datacenter: config.datacenter.clone(),
    };
    let limits = Limits {
        handshake: config.limits.rpc_handshake_timeout,
        connections_per_address_max: config.limits.rpc_max_conns_per_client,
    };
    let consul = Some(consul_rpc::handler(context, tasks));
    rpc::serve(listener, handlers, consul, limits, start.certificates.clone(), tasks)
}
