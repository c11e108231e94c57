//! Finds the function that answers a method.

use agent_backend::calls::Read;
use agent_backend::calls::acl::{PolicyList, PolicyRead, RoleList, RoleRead, TokenList, TokenRead};
use agent_backend::calls::ca::{ConfigurationRead, RootList};
use agent_backend::calls::catalog::{CatalogNode, ListNodes, ListServices, NodeDump, NodeInfo, ServiceNodes};
use agent_backend::calls::health::{ChecksInState, NodeChecks, ServiceChecks, ServiceHealth};
use agent_backend::calls::kv::{KvGet, KvKeys, KvList};
use agent_backend::calls::login::{MethodList, MethodRead, RuleList, RuleRead};
use agent_backend::calls::operator::{AutopilotGet, Usage};
use agent_backend::calls::prepared_query::{QueryGet, QueryList, QueryResolve};
use agent_backend::calls::replication::LastRestore;
use agent_backend::calls::replication::{PolicyBatch, TokenBatch};
use agent_backend::calls::session::{NodeSessions, SessionGet, SessionList};
use agent_backend::calls::txn::ReadOnlyTxn;
use agent_backend::operations;
use agent_backend::operations::forwarded::KEYRING_OPERATION;
use agent_backend::traffic::Direction;
use agent_backend::writes::check_and_set::plain_method;
use agent_backend::{RequestKind, writes};
use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::{Context, access_control, ca, legacy_policy, mesh_replication, methods, operator, reads, transaction};
use crate::incoming::{Answered, Incoming, MethodError};

type Handler = for<'a> fn(&'a Context, Incoming) -> BoxFuture<'a, Answered>;

macro_rules! methods {
    ($($method:expr => $handler:expr,)*) => {
        &[$(($method, |context, incoming| Box::pin($handler(context, incoming)))),*]
    };
}

/// The methods that this server answers itself, whichever datacenter the call names.
static GLOBAL: &[(&str, Handler)] = methods![
    "Catalog.ListDatacenters"            => methods::datacenters,
    "Coordinate.ListDatacenters"         => methods::server_coordinates,
    "Status.Ping"                        => methods::nothing,
];

/// The methods that only read, and so may be retried on their way to another datacenter.
static READS: &[(&str, Handler)] = methods![
    TokenRead::METHOD                    => reads::acl::token_read,
    TokenList::METHOD                    => reads::acl::token_list,
    PolicyRead::METHOD                   => reads::acl::policy_read,
    PolicyList::METHOD                   => reads::acl::policy_list,
    RoleRead::METHOD                     => reads::acl::role_read,
    RoleList::METHOD                     => reads::acl::role_list,
    RootList::METHOD                     => reads::ca::root_list,
    ConfigurationRead::METHOD            => reads::ca::configuration_read,
    ListNodes::METHOD                    => reads::catalog::list_nodes,
    ListServices::METHOD                 => reads::catalog::list_services,
    ServiceNodes::METHOD                 => reads::catalog::service_nodes,
    NodeInfo::METHOD                     => reads::catalog::node_info,
    NodeDump::METHOD                     => reads::catalog::node_dump,
    NodeChecks::METHOD                   => reads::health::node_checks,
    ServiceChecks::METHOD                => reads::health::service_checks,
    ChecksInState::METHOD                => reads::health::checks_in_state,
    ServiceHealth::METHOD                => reads::health::service_health,
    KvGet::METHOD                        => reads::kv::kv_get,
    KvList::METHOD                       => reads::kv::kv_list,
    KvKeys::METHOD                       => reads::kv::kv_keys,
    MethodRead::METHOD                   => reads::login::method_read,
    MethodList::METHOD                   => reads::login::method_list,
    RuleRead::METHOD                     => reads::login::rule_read,
    RuleList::METHOD                     => reads::login::rule_list,
    LastRestore::METHOD                  => reads::operator::last_restore,
    AutopilotGet::METHOD                 => reads::operator::autopilot_get,
    Usage::METHOD                        => reads::operator::usage,
    QueryGet::METHOD                     => reads::prepared_query::query_get,
    QueryList::METHOD                    => reads::prepared_query::query_list,
    PolicyBatch::METHOD                  => reads::replication::policy_batch,
    TokenBatch::METHOD                   => reads::replication::token_batch,
    SessionGet::METHOD                   => reads::session::session_get,
    SessionList::METHOD                  => reads::session::session_list,
    NodeSessions::METHOD                 => reads::session::node_sessions,
    "ACL.GetPolicy"                      => legacy_policy::get_policy,
    "ACL.PolicyResolve"                  => access_control::resolve_policies,
    "ACL.ReplicationStatus"              => access_control::replication,
    "ACL.RoleResolve"                    => access_control::resolve_roles,
    CatalogNode::METHOD                  => reads::catalog::node_services,
    CatalogNode::LIST_METHOD             => reads::catalog::node_service_list,
    "ConfigEntry.List"                   => methods::list_config_entries,
    "ConfigEntry.ListAll"                => mesh_replication::config_entries,
    "ConfigEntry.ResolveServiceConfig"   => methods::resolve_service_config,
    "Coordinate.ListNodes"               => |context, incoming| methods::coordinates(context, incoming, None),
    "Coordinate.Node"                    => methods::node_coordinates,
    "FederationState.List"               => mesh_replication::federation_states,
    "Intention.List"                     => mesh_replication::intentions,
    "Internal.ServiceDump"               => methods::service_dump,
    "Operator.AutopilotState"            => operator::autopilot_state,
    "Operator.RaftGetConfiguration"      => operator::raft_configuration,
    "Operator.ServerHealth"              => operator::server_health,
    "PreparedQuery.Execute"              => methods::execute,
    agent_backend::EXECUTE_REMOTE        => methods::execute_remote,
    QueryResolve::METHOD                 => methods::explain,
    operations::session::RENEW           => methods::renew_session,
    "Status.Leader"                      => operator::leader,
    "Status.Peers"                       => operator::peers,
    ReadOnlyTxn::METHOD                  => transaction::read,
];

static WRITES: &[(&str, Handler)] = methods![
    writes::login::DELETE_METHOD         => access_control::delete_auth_method,
    writes::login::SET_METHOD            => access_control::set_auth_method,
    writes::login::DELETE_RULE           => access_control::delete_binding_rule,
    writes::login::SET_RULE              => access_control::set_binding_rule,
    writes::acl::BOOTSTRAP               => access_control::bootstrap,
    writes::login::LOGIN                 => access_control::login,
    writes::login::LOGOUT                => access_control::logout,
    writes::acl::DELETE_POLICY           => access_control::delete_policy,
    writes::acl::SET_POLICY              => access_control::set_policy,
    writes::acl::DELETE_ROLE             => access_control::delete_role,
    writes::acl::SET_ROLE                => access_control::set_role,
    "ACL.TokenClone"                     => access_control::clone_token,
    writes::acl::DELETE_TOKEN            => access_control::delete_token,
    writes::acl::SET_TOKEN               => access_control::set_token,
    agent_rpc::AUTO_ENCRYPT_SIGN         => ca::auto_encrypt,
    writes::catalog::DEREGISTER          => methods::deregister,
    writes::catalog::REGISTER            => methods::register,
    "ConnectCA.ConfigurationSet"         => ca::configure,
    "ConnectCA.Sign"                     => ca::sign,
    "ConnectCA.SignIntermediate"         => ca::sign_intermediate,
    "Coordinate.Update"                  => methods::update_coordinate,
    "FederationState.Apply"              => mesh_replication::apply_federation_state,
    "Internal.EventFire"                 => methods::fire_event,
    KEYRING_OPERATION                    => operator::keyring,
    writes::kv::APPLY                    => methods::write_key,
    writes::operator::SET_AUTOPILOT      => operator::set_autopilot,
    "Operator.RaftRemovePeerByAddress"   => operator::remove_peer_by_address,
    "Operator.RaftRemovePeerByID"        => operator::remove_peer_by_id,
    writes::prepared_query::APPLY        => methods::write_prepared_query,
    writes::session::APPLY               => methods::write_session,
    writes::txn::APPLY                   => transaction::write,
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

/// Whether calls of this method go to the audit log. Coordinate updates do not: they are measurements that every client
/// sends all the time.
pub(super) fn is_audited(method: &str) -> bool {
    method != "Coordinate.Update" && !GLOBAL.iter().chain(READS).any(|(name, _)| *name == method)
}

/// Returns the name and direction under which a call is counted. A coordinate update does not count as a write, since
/// it does not change the replicated state.
pub(super) fn counted_as(method: &str) -> (&'static str, Direction) {
    let method = plain_method(method);
    let find = |table: &[(&'static str, Handler)]| table.iter().map(|(name, _)| *name).find(|name| *name == method);
    match find(WRITES) {
        Some(name @ "Coordinate.Update") => (name, Direction::Read),
        Some(name) => (name, Direction::Write),
        None => (find(READS).or_else(|| find(GLOBAL)).unwrap_or("unknown RPC"), Direction::Read),
    }
}

/// Answers a call.
pub async fn call(context: &Context, method: &str, arguments: Bytes) -> Answered {
    let incoming = match Incoming::new(&context.backend, &context.lan, arguments) {
        // Consul: the arguments that write a config entry are a string, not a map.
        Err(MethodError::Decode(_)) if method.starts_with("ConfigEntry.") => return Err(context.no_mesh.into()),
        incoming => incoming?,
    };
    let plain = plain_method(method);
    let find = |table: &[(&str, Handler)]| table.iter().find(|(name, _)| *name == plain).map(|(_, handler)| *handler);
    let answering = if let Some(handler) = find(GLOBAL) {
        handler(context, incoming)
    } else {
        let read = find(READS);
        let options = incoming.args.options();
        // Another datacenter may know methods that these servers lack. An unknown method counts as a read if it is a
        // blocking query.
        let is_read = read.is_some() || options.min_index > 0;
        let kind = if is_read { RequestKind::Read(options.consistency) } else { RequestKind::Write };
        if incoming.backend.is_remote() {
            if method == agent_rpc::AUTO_ENCRYPT_SIGN {
                return Err(ca::wrong_datacenter(context, &incoming));
            }
            return incoming.forward(&incoming.backend, method, kind).await;
        }
        if ["ACL.PolicyResolve", "ACL.RoleResolve"].contains(&method) && incoming.backend.lacks_tokens() {
            return incoming.forward(&incoming.backend.in_primary()?, method, kind).await;
        }
        if method.starts_with("ACL.") && !context.backend.has_access_control() {
            return Err(MethodError::AclDisabled);
        }
        match read.or_else(|| find(WRITES)) {
            Some(handler) => handler(context, incoming),
            _ if MESH.iter().any(|of_mesh| method.starts_with(of_mesh)) => return Err(context.no_mesh.into()),
            _ => return Err(MethodError::UnknownMethod(method.to_owned())),
        }
    };
    answering.await
}
