//! Finds the function that answers a method: in the backend's table of calls, or here if it is no plain read.

use agent_backend::calls::catalog::CatalogNode;
use agent_backend::calls::prepared_query::QueryResolve;
use agent_backend::calls::txn::ReadOnlyTxn;
use agent_backend::calls::{self, Read};
use agent_backend::incoming::{Answered, Incoming, MethodError};
use agent_backend::writes;
use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::{Context, access_control, authority, legacy_policy, mesh_replication, methods, operator, transaction};

type Handler = for<'a> fn(&'a Context, Incoming) -> BoxFuture<'a, Answered>;

macro_rules! methods {
    ($($method:expr => $handler:expr,)*) => {
        &[$(($method, |context, incoming| Box::pin($handler(context, incoming)))),*]
    };
}

/// These belong to no datacenter.
static GLOBAL: &[(&str, Handler)] = methods![
    "Catalog.ListDatacenters"            => methods::datacenters,
    "Coordinate.ListDatacenters"         => methods::server_coordinates,
    "Status.Ping"                        => methods::nothing,
];

static METHODS: &[(&str, Handler)] = methods![
    writes::login::DELETE_METHOD         => access_control::delete_auth_method,
    writes::login::SET_METHOD            => access_control::set_auth_method,
    writes::login::DELETE_RULE           => access_control::delete_binding_rule,
    writes::login::SET_RULE              => access_control::set_binding_rule,
    writes::acl::BOOTSTRAP               => access_control::bootstrap,
    "ACL.GetPolicy"                      => legacy_policy::get_policy,
    writes::login::LOGIN                 => access_control::login,
    writes::login::LOGOUT                => access_control::logout,
    writes::acl::DELETE_POLICY           => access_control::delete_policy,
    "ACL.PolicyResolve"                  => access_control::resolve_policies,
    writes::acl::SET_POLICY              => access_control::set_policy,
    "ACL.ReplicationStatus"              => access_control::replication,
    writes::acl::DELETE_ROLE             => access_control::delete_role,
    "ACL.RoleResolve"                    => access_control::resolve_roles,
    writes::acl::SET_ROLE                => access_control::set_role,
    "ACL.TokenClone"                     => access_control::clone_token,
    writes::acl::DELETE_TOKEN            => access_control::delete_token,
    writes::acl::SET_TOKEN               => access_control::set_token,
    agent_rpc::AUTO_ENCRYPT_SIGN         => authority::auto_encrypt,
    writes::catalog::DEREGISTER          => methods::deregister,
    CatalogNode::METHOD                  => |_, incoming| CatalogNode::serve_map(incoming),
    CatalogNode::LIST_METHOD             => |_, incoming| CatalogNode::serve_list(incoming),
    writes::catalog::REGISTER            => methods::register,
    "ConfigEntry.List"                   => methods::list_config_entries,
    "ConfigEntry.ListAll"                => mesh_replication::config_entries,
    "ConfigEntry.ResolveServiceConfig"   => methods::resolve_service_config,
    "ConnectCA.ConfigurationSet"         => authority::configure,
    "ConnectCA.Sign"                     => authority::sign,
    "ConnectCA.SignIntermediate"         => authority::sign_intermediate,
    "Coordinate.ListNodes"               => |context, incoming| methods::coordinates(context, incoming, None),
    "Coordinate.Node"                    => methods::node_coordinates,
    "Coordinate.Update"                  => methods::update_coordinate,
    "FederationState.Apply"              => mesh_replication::apply_federation_state,
    "FederationState.List"               => mesh_replication::federation_states,
    "Intention.List"                     => mesh_replication::intentions,
    "Internal.EventFire"                 => methods::fire_event,
    agent_backend::operations::keyring::METHOD       => operator::keyring,
    "Internal.ServiceDump"               => methods::service_dump,
    writes::kv::APPLY                    => methods::write_key,
    writes::operator::SET_AUTOPILOT      => operator::set_autopilot,
    "Operator.AutopilotState"            => operator::autopilot_state,
    "Operator.RaftGetConfiguration"      => operator::raft_configuration,
    "Operator.RaftRemovePeerByAddress"   => operator::remove_peer_by_address,
    "Operator.RaftRemovePeerByID"        => operator::remove_peer_by_id,
    "Operator.ServerHealth"              => operator::server_health,
    writes::prepared_query::APPLY        => methods::write_prepared_query,
    "PreparedQuery.Execute"              => methods::execute,
    agent_backend::EXECUTE_REMOTE        => methods::execute_remote,
    QueryResolve::METHOD                 => methods::explain,
    writes::session::APPLY               => methods::write_session,
    "Session.Renew"                      => methods::renew_session,
    "Status.Leader"                      => operator::leader,
    "Status.Peers"                       => operator::peers,
    writes::txn::APPLY                   => transaction::write,
    ReadOnlyTxn::METHOD                  => transaction::read,
];

/// Prefixes of the methods of the service mesh.
const MESH: [&str; 8] = [
    "Catalog.GatewayServices",
    "Catalog.ServiceList",
    "ConfigEntry.",
    "ConnectCA.",
    "DiscoveryChain.",
    "FederationState.",
    "Intention.",
    "Internal.GatewayServiceDump",
];

/// Answers a call.
pub async fn call(context: &Context, method: &str, arguments: Bytes) -> Answered {
    let incoming = Incoming::new(&context.backend, &context.lan, arguments)?;
    let find = |table: &[(&str, Handler)]| table.iter().find(|(name, _)| *name == method).map(|(_, handler)| *handler);
    let answering = if let Some(handler) = find(GLOBAL) {
        handler(context, incoming)
    } else {
        if incoming.backend.is_remote() {
            return incoming.forward(&incoming.backend, method).await;
        }
        if ["ACL.PolicyResolve", "ACL.RoleResolve"].contains(&method) && incoming.backend.lacks_tokens() {
            return incoming.forward(&incoming.backend.in_primary()?, method).await;
        }
        if method.starts_with("ACL.") && !context.backend.has_access_control() {
            return Err(MethodError::AclDisabled);
        }
        match (calls::consul_handler(method), find(METHODS)) {
            (Some(handler), _) => handler(incoming),
            (_, Some(handler)) => handler(context, incoming),
            _ if MESH.iter().any(|of_mesh| method.starts_with(of_mesh)) => return Err(context.no_mesh.into()),
            _ => return Err(MethodError::UnknownMethod(method.to_owned())),
        }
    };
    answering.await
}
