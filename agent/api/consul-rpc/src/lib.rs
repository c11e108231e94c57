//! Serves Consul's client agents, which send their requests to port 8300 by Consul's own RPC.
//!
//! `agent-rpc` accepts the connections and recognises them by their first byte. `connection` serves the streams of a
//! connection, and `table` finds the function for a method. An unsupported method is refused with the text that a
//! client expects, because a client waits for an answer without a time limit.
//!
//! Quorate's clients, and Consul's from 1.10 on, watch services by gRPC on the same port: see `grpc` and
//! `subscription`. `public_grpc` has the ports and methods for programs other than agents.

mod access_control;
mod audit;
mod ca;
mod connection;
mod grpc;
mod grpc_metrics;
mod incoming;
mod intentions;
mod legacy_policy;
mod mesh_replication;
mod methods;
mod operator;
mod protobuf;
pub mod public_grpc;
mod reads;
mod request;
mod snapshot;
mod subscription;
mod table;
#[cfg(test)]
mod tests;
mod transaction;

use std::sync::Arc;

use agent_audit::Audit;
use agent_backend::Backend;
use agent_ca::NoMesh;
use agent_cache::AgentCache;
use agent_gossip::Gossip;
use agent_rpc::{ConsulHandler, ConsulProtocol};
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::limits::RPC_STREAMS;
use agent_runtime::tasks::Tasks;
use agent_tls::Certificates;

pub use self::incoming::{Answered, MethodError};
pub use self::subscription::Feeds;
pub use self::table::call;

/// The parts of the server that the methods use to answer calls.
#[derive(Clone)]
pub struct Context {
    /// The backend with the agent's own permissions. Each call derives one with the permissions of its token.
    pub backend: Backend,
    /// The audit log; `None` unless changes by RPC are audited.
    pub audit: Option<Audit>,
    pub lan: Gossip,
    pub datacenter: String,
    pub cache: AgentCache,
    /// The feeds that subscriptions share; `None` unless `rpc.enable_streaming` is set.
    pub feeds: Option<Feeds>,
    pub no_mesh: NoMesh,
    pub certificates: Certificates,
}

/// Returns the handler of HashiCorp's agents for [`rpc::serve`](agent_rpc::serve).
pub fn handler(context: Context, tasks: &Tasks) -> ConsulHandler {
    let context = Arc::new(context);
    let tasks = tasks.clone();
    let streams = ConnectionLimit::new(RPC_STREAMS.max());
    Arc::new(move |connection| {
        let context = Arc::clone(&context);
        let tasks = tasks.clone();
        let streams = streams.clone();
        Box::pin(async move {
            match connection.protocol {
                ConsulProtocol::Multiplexed => connection::serve(connection, &context, &streams, &tasks).await,
                ConsulProtocol::Grpc => grpc::serve(connection, grpc::Api::Internal, &context, &streams, &tasks).await,
                ConsulProtocol::AutoEncrypt => {
                    connection::serve_stranger(connection.stream, connection.peer, &context).await
                }
                ConsulProtocol::Snapshot => snapshot::serve(connection, &context).await,
            }
        })
    })
}
