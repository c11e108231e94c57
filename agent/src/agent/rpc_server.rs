//! Starts the RPC server, for the agents of Quorate and of HashiCorp, and the gRPC ports.

use agent_audit::Audit;
use agent_backend::Backend;
use agent_config::Config;
use agent_consul_rpc::public_grpc::{self, Keepalive};
use agent_gossip::Gossip;
use agent_rpc::{Handlers, Limits};
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::sockets::{self, Listeners};
use agent_runtime::tasks::Tasks;

use super::start_context::StartContext;

/// Starts the RPC server and the gRPC ports. `handlers` serve Quorate's agents. Returns the limit of connections from
/// one address.
pub(super) fn serve(
    start: &StartContext,
    listeners: Listeners,
    handlers: Handlers,
    backend: &Backend,
    lan: &Gossip,
    tasks: &Tasks,
) -> ConnectionLimit {
    let config = &start.config;
    let context = agent_consul_rpc::Context {
        backend: backend.clone(),
        audit: start.audit.clone().filter(Audit::records_rpc),
        lan: lan.clone(),
        datacenter: config.datacenter.clone(),
        cache: start.cache.clone(),
        feeds: config.enable_streaming.then(agent_consul_rpc::Feeds::default),
        no_mesh: super::build::no_mesh(config),
        certificates: start.certificates.clone(),
    };
    let limits = Limits {
        handshake: config.limits.rpc_handshake_timeout,
        connections_per_address_max: config.limits.rpc_max_conns_per_client,
    };
    let consul = Some(agent_consul_rpc::handler(context.clone(), tasks));
    let connections = agent_rpc::serve(listeners, handlers, consul, limits, start.certificates.clone(), tasks);
    serve_grpc(config, &context, &connections, tasks);
    connections
}

/// Starts the gRPC ports. They are bound after all other ports, and a failure is not fatal, because a voter that does
/// not start could cost the quorum.
fn serve_grpc(config: &Config, context: &agent_consul_rpc::Context, connections: &ConnectionLimit, tasks: &Tasks) {
    let performance = &config.performance;
    let keepalive =
        Keepalive { interval: performance.grpc_keepalive_interval, timeout: performance.grpc_keepalive_timeout };
    let own_limit = config.limits.grpc_max_conns_per_client.map(ConnectionLimit::new);
    let connections = own_limit.as_ref().unwrap_or(connections);
    let serve = |port_name: &str, addresses, has_tls| {
        for address in sockets::without_redundant(addresses) {
            match sockets::listen(address) {
                Ok(listener) => {
                    tracing::info!(target: "agent", port_name, %address, network = "tcp", "Started gRPC listeners");
                    let options = public_grpc::Options {
                        has_tls,
                        handshake_timeout: config.limits.rpc_handshake_timeout,
                        keepalive,
                        connections: connections.with_own_counts(),
                    };
                    public_grpc::serve(listener, options, context.clone(), tasks);
                }
                Err(error) => {
                    tracing::error!(target: "agent", %address, %error, "cannot listen for gRPC: change ports.{port_name} or its address, and restart the agent");
                }
            }
        }
    };
    if let Some(error) = context.certificates.grpc_error() {
        tracing::error!(target: "agent", %error, "ports.grpc_tls stays closed: correct tls.grpc, and restart the agent");
    } else {
        serve("grpc_tls", &config.listen.grpc_tls, true);
    }
    serve("grpc", &config.listen.grpc, false);
}
