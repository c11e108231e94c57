//! The table of HTTP endpoints. `routing` makes its routes from it, also those of the fast path.

use axum::http::Method;
use axum::response::Response;
use futures_util::future::BoxFuture;

use super::{
    acl, agent, ca, catalog, changes, coordinate, kv, operator, prepared_query, session, snapshot, status, txn,
    unsupported, user_event,
};
use crate::handler::access::Needs;
use crate::handler::error::ErrorResponse;
use crate::handler::request::ApiRequest;

pub(crate) struct Endpoint {
    pub(crate) path: &'static str,
    pub(crate) methods: &'static [Method],
    /// The permissions that all requests to this endpoint need.
    pub(crate) needs: Needs,
    pub(crate) handler: fn(ApiRequest) -> BoxFuture<'static, Result<Response, ErrorResponse>>,
    pub(crate) flags: &'static [Flag],
}

/// Properties of an endpoint beyond path, methods and handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flag {
    /// `fast_path` may serve the endpoint's requests. Not for streams: the response body must be complete.
    FastPath,
    /// Consul: the endpoint rejects `?ns=`, since namespaces are an Enterprise feature. Other endpoints ignore it.
    RejectsNs,
    /// The endpoint answers with status 401 while ACLs are disabled, as in Consul.
    AccessControl,
    /// The handler gets requests with any method, and rejects those that it does not know.
    AnyMethod,
    /// The endpoint accepts any `?dc=`, because its answer does not depend on the datacenter.
    AnyDc,
    /// The endpoint refuses a `?dc=` that names another datacenter than the agent's.
    OwnDc,
    /// The endpoint obeys `?dc=`, although its path names this agent.
    ForwardsDc,
    /// A server also serves the endpoint's GET to other agents, which relay `/v1/node/NAME/…`. Only for reads without
    /// side effects.
    Relayed,
}

impl Endpoint {
    /// The value of the `Allow` header.
    pub(crate) fn allow(&self) -> String {
        let methods = self.methods.iter().map(Method::as_str);
        std::iter::once("OPTIONS").chain(methods).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn is_prefix(&self) -> bool {
        self.path.ends_with('/')
    }

    pub(crate) fn matches(&self, path: &str) -> bool {
        path.strip_prefix(self.path).is_some_and(|tail| tail.is_empty() || self.is_prefix())
    }

    /// Whether the endpoint pays attention to `?dc=`, by obeying or refusing it. Most endpoints about this agent ignore
    /// it, because Consul's client library adds it to all requests.
    pub(crate) fn takes_datacenter(&self) -> bool {
        let is_of_agent = self.path.starts_with("/v1/agent/");
        if is_of_agent { self.has(Flag::OwnDc) || self.has(Flag::ForwardsDc) } else { !self.has(Flag::AnyDc) }
    }

    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }
}

/// Lists the path and the methods of each endpoint, for tests that must cover all of them.
pub fn endpoints() -> impl Iterator<Item = (&'static str, &'static [Method])> {
    ENDPOINTS.iter().map(|endpoint| (endpoint.path, endpoint.methods))
}

/// The index of a path's endpoint, if `fast_path` may serve it.
pub(crate) fn for_fast_path(path: &str) -> Option<usize> {
    let (at, endpoint) = candidates(path).find(|(_, endpoint)| endpoint.matches(path))?;
    endpoint.has(Flag::FastPath).then_some(at)
}

/// The endpoints that may match a path, with their indexes in [`ENDPOINTS`]: those with the same two letters after
/// `/v1/`.
pub(crate) fn candidates(path: &str) -> impl Iterator<Item = (usize, &'static Endpoint)> + use<> {
    let initials = |path: &str| path.as_bytes().first_chunk().map(|[.., a, b]: &[u8; 6]| (*a, *b));
    let wanted = initials(path);
    let first = ENDPOINTS.partition_point(|endpoint| initials(endpoint.path) < wanted);
    (first..).zip(&ENDPOINTS[first..]).take_while(move |(_, endpoint)| initials(endpoint.path) == wanted)
}

macro_rules! endpoints {
    ($($path:literal $($method:ident)+ : $needs:ident => $handler:path $([$($flag:ident)+])?,)*) => {
        &[$(Endpoint {
            path: $path,
            methods: &[$(Method::$method),+],
            needs: Needs::$needs,
            handler: |request| Box::pin($handler(request)),
            flags: &[$($(Flag::$flag),+)?],
        }),*]
    };
}

/// Every endpoint. To add one:
///
/// 1. Write its handler, `async fn name(request: ApiRequest) -> Result<Response, ErrorResponse>`, in the file of its
///    family.
/// 2. Add a row here: path, methods in the order of the `Allow` header, the permissions that all its requests need, handler,
///    and [`Flag`]s if any.
/// 3. Add its requests to the test of access control, with the least rules that permit them.
///
/// Nothing else needs to know of it. Whether a request is a write follows from its method, and the latency metric from
/// method and path.
///
/// A path that ends in `/` is a prefix, and [`ApiRequest::tail`] is the rest of the request's path. The first match
/// wins, so that longer paths come before their prefixes. Otherwise the order is alphabetical:
/// [`candidates`] relies on it.
pub(crate) static ENDPOINTS: &[Endpoint] = endpoints![
    "/v1/acl/auth-method"                      PUT                 : ByRequest     => acl::auth_method [AccessControl RejectsNs],
    "/v1/acl/auth-method/"                     GET PUT DELETE      : ByRequest     => acl::auth_method [AccessControl RejectsNs],
    "/v1/acl/auth-methods"                     GET                 : ByRequest     => acl::auth_methods [AccessControl RejectsNs],
    "/v1/acl/binding-rule"                     PUT                 : ByRequest     => acl::binding_rule [AccessControl RejectsNs],
    "/v1/acl/binding-rule/"                    GET PUT DELETE      : ByRequest     => acl::binding_rule [AccessControl RejectsNs],
    "/v1/acl/binding-rules"                    GET                 : ByRequest     => acl::binding_rules [AccessControl RejectsNs],
    "/v1/acl/bootstrap"                        PUT                 : ByRequest     => acl::bootstrap [AccessControl],
    "/v1/acl/clone/"                           PUT                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/acl/create"                           PUT                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/acl/destroy/"                         PUT                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/acl/info/"                            GET                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/acl/list"                             GET                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/acl/login"                            POST                : Nothing       => acl::login [AccessControl RejectsNs],
    "/v1/acl/logout"                           POST                : ByRequest     => acl::logout [AccessControl],
    "/v1/acl/policies"                         GET                 : ByRequest     => acl::policies [AccessControl RejectsNs],
    "/v1/acl/policy"                           PUT                 : ByRequest     => acl::put_policy [AccessControl RejectsNs],
    "/v1/acl/policy/name/"                     GET                 : ByRequest     => acl::policy_named [AccessControl RejectsNs],
    "/v1/acl/policy/"                          GET PUT DELETE      : ByRequest     => acl::policy [AccessControl RejectsNs],
    "/v1/acl/replication"                      GET                 : Nothing       => acl::replication [AccessControl Relayed],
    "/v1/acl/role"                             PUT                 : ByRequest     => acl::put_role [AccessControl RejectsNs],
    "/v1/acl/role/name/"                       GET                 : ByRequest     => acl::role_named [AccessControl RejectsNs],
    "/v1/acl/role/"                            GET PUT DELETE      : ByRequest     => acl::role [AccessControl RejectsNs],
    "/v1/acl/roles"                            GET                 : ByRequest     => acl::roles [AccessControl RejectsNs],
    "/v1/acl/rules/translate"                  POST                : ByRequest     => acl::translate [AccessControl],
    "/v1/acl/rules/translate/"                 GET                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/acl/templated-policies"               GET                 : ByRequest     => acl::templates [AccessControl RejectsNs],
    "/v1/acl/templated-policy/name/"           GET                 : ByRequest     => acl::template [AccessControl RejectsNs],
    "/v1/acl/templated-policy/preview/"        POST                : ByRequest     => acl::preview_template [AccessControl RejectsNs],
    "/v1/acl/token"                            PUT                 : ByRequest     => acl::put_token [AccessControl RejectsNs],
    "/v1/acl/token/self"                       GET                 : ByRequest     => acl::self_token [AccessControl RejectsNs],
    "/v1/acl/token/"                           GET PUT DELETE      : ByRequest     => acl::token [AccessControl RejectsNs],
    "/v1/acl/tokens"                           GET                 : ByRequest     => acl::tokens [AccessControl RejectsNs],
    "/v1/acl/update"                           PUT                 : ByRequest     => acl::legacy [AccessControl],
    "/v1/agent/check/deregister/"              PUT                 : ByRequest     => agent::register::deregister_check [RejectsNs],
    "/v1/agent/check/fail/"                    PUT                 : ByRequest     => agent::register::fail [RejectsNs],
    "/v1/agent/check/pass/"                    PUT                 : ByRequest     => agent::register::pass [RejectsNs],
    "/v1/agent/check/register"                 PUT                 : ByRequest     => agent::register::register_check [RejectsNs],
    "/v1/agent/check/update/"                  PUT                 : ByRequest     => agent::register::update [RejectsNs],
    "/v1/agent/check/warn/"                    PUT                 : ByRequest     => agent::register::warn [RejectsNs],
    "/v1/agent/checks"                         GET                 : ByRequest     => agent::services::checks [RejectsNs Relayed],
    "/v1/agent/connect/authorize"              POST                : Nothing       => unsupported::authorize,
    "/v1/agent/connect/ca/leaf/"               GET                 : ByRequest     => ca::leaf [RejectsNs],
    "/v1/agent/connect/ca/roots"               GET                 : Nothing       => ca::cached_roots [ForwardsDc],
    "/v1/agent/events"                         GET                 : AgentRead     => agent::events [Relayed],
    "/v1/agent/force-leave/"                   PUT                 : OperatorWrite => agent::force_leave [OwnDc],
    "/v1/agent/health/service/id/"             GET                 : ByRequest     => agent::health::by_id [RejectsNs],
    "/v1/agent/health/service/name/"           GET                 : ByRequest     => agent::health::by_name [RejectsNs],
    "/v1/agent/host"                           GET                 : OperatorRead  => agent::host::host [Relayed],
    "/v1/agent/join/"                          PUT                 : AgentWrite    => agent::join,
    "/v1/agent/leave"                          PUT                 : AgentWrite    => agent::leave,
    "/v1/agent/maintenance"                    PUT                 : ByRequest     => agent::register::node_maintenance,
    "/v1/agent/members"                        GET                 : ByRequest     => agent::members [Relayed],
    "/v1/agent/metrics"                        GET                 : AgentRead     => agent::metrics::metrics [Relayed],
    "/v1/agent/metrics/stream"                 GET                 : AgentRead     => agent::metrics::stream,
    "/v1/agent/monitor"                        GET                 : AgentRead     => agent::monitor::monitor [Relayed],
    "/v1/agent/reload"                         PUT                 : AgentWrite    => agent::reload,
    "/v1/agent/self"                           GET                 : AgentRead     => agent::self_info [Relayed],
    "/v1/agent/self-test"                      GET                 : AgentRead     => agent::self_test::paths [Relayed],
    "/v1/agent/self-test/dns"                  GET                 : AgentRead     => agent::self_test::dns [Relayed],
    "/v1/agent/service/deregister/"            PUT                 : ByRequest     => agent::register::deregister_service [RejectsNs],
    "/v1/agent/service/maintenance/"           PUT                 : ByRequest     => agent::register::service_maintenance [RejectsNs],
    "/v1/agent/service/register"               PUT                 : ByRequest     => agent::register::register_service [RejectsNs],
    "/v1/agent/service/"                       GET                 : ByRequest     => agent::services::service [RejectsNs],
    "/v1/agent/services"                       GET                 : ByRequest     => agent::services::services [RejectsNs Relayed],
    "/v1/agent/token/"                         PUT                 : ByRequest     => agent::token::set,
    "/v1/agent/version"                        GET                 : Nothing       => agent::version,
    "/v1/catalog/connect/"                     GET                 : ByRequest     => catalog::connect [FastPath RejectsNs],
    "/v1/catalog/datacenters"                  GET                 : Nothing       => catalog::datacenters [FastPath AnyDc],
    "/v1/catalog/deregister"                   PUT                 : ByRequest     => catalog::register::deregister [RejectsNs],
    "/v1/catalog/gateway-services/"            GET                 : ByRequest     => unsupported::gateway_services [FastPath],
    "/v1/catalog/node-services/"               GET                 : ByRequest     => catalog::node_services [FastPath RejectsNs],
    "/v1/catalog/node/"                        GET                 : ByRequest     => catalog::node [FastPath RejectsNs Relayed],
    "/v1/catalog/nodes"                        GET                 : ByRequest     => catalog::nodes [FastPath],
    "/v1/catalog/register"                     PUT                 : ByRequest     => catalog::register::register [RejectsNs],
    "/v1/catalog/service/"                     GET                 : ByRequest     => catalog::service [FastPath RejectsNs],
    "/v1/catalog/services"                     GET                 : ByRequest     => catalog::services [FastPath RejectsNs Relayed],
    "/v1/changes"                              GET                 : ByRequest     => changes::list [RejectsNs],
    "/v1/changes/checks"                       GET                 : ByRequest     => changes::checks [RejectsNs],
    "/v1/changes/checks-by-node"               GET                 : ByRequest     => changes::checks_by_node [RejectsNs],
    "/v1/changes/health"                       GET                 : ByRequest     => changes::health [RejectsNs],
    "/v1/config"                               PUT                 : Nothing       => unsupported::config_put,
    "/v1/config/"                              GET DELETE          : ByRequest     => unsupported::config [RejectsNs],
    "/v1/connect/ca/configuration"             GET PUT             : ByRequest     => ca::configuration,
    "/v1/connect/ca/roots"                     GET                 : Nothing       => ca::roots,
    "/v1/connect/intentions"                   GET POST            : ByRequest     => unsupported::intentions,
    "/v1/connect/intentions/check"             GET                 : ByRequest     => unsupported::intentions_check,
    "/v1/connect/intentions/match"             GET                 : ByRequest     => unsupported::intentions_match,
    "/v1/connect/intentions/"                  GET PUT DELETE      : ByRequest     => unsupported::intention,
    "/v1/coordinate/datacenters"               GET                 : Nothing       => coordinate::datacenters [AnyDc],
    "/v1/coordinate/node/"                     GET                 : ByRequest     => coordinate::node,
    "/v1/coordinate/nodes"                     GET                 : ByRequest     => coordinate::nodes,
    "/v1/coordinate/update"                    PUT                 : ByRequest     => coordinate::update,
    "/v1/discovery-chain/"                     GET POST            : Nothing       => unsupported::discovery_chain [OwnDc],
    "/v1/event/fire/"                          PUT                 : ByRequest     => user_event::fire,
    "/v1/event/list"                           GET                 : ByRequest     => user_event::list [AnyDc],
    "/v1/exported-services"                    GET                 : ByRequest     => unsupported::peerings,
    "/v1/health/checks/"                       GET                 : ByRequest     => catalog::health::checks [FastPath RejectsNs],
    "/v1/health/connect/"                      GET                 : ByRequest     => catalog::health::connect [FastPath RejectsNs],
    "/v1/health/ingress/"                      GET                 : ByRequest     => unsupported::ingress [FastPath RejectsNs],
    "/v1/health/node/"                         GET                 : ByRequest     => catalog::health::node [FastPath RejectsNs],
    "/v1/health/service/"                      GET                 : ByRequest     => catalog::health::service [FastPath RejectsNs],
    "/v1/health/state/"                        GET                 : ByRequest     => catalog::health::state [FastPath RejectsNs],
    "/v1/internal/acl/authorize"               POST                : ByRequest     => acl::authorize [AccessControl],
    "/v1/internal/ui/catalog-overview"         GET                 : OperatorRead  => catalog::dashboard::overview [RejectsNs],
    "/v1/internal/ui/node/"                    GET                 : ByRequest     => catalog::dashboard::node [RejectsNs],
    "/v1/internal/ui/nodes"                    GET                 : ByRequest     => catalog::dashboard::nodes [RejectsNs],
    "/v1/internal/ui/services"                 GET                 : ByRequest     => catalog::dashboard::services [RejectsNs],
    "/v1/kv-history/"                          GET PUT DELETE      : ByRequest     => kv::history::history [OwnDc RejectsNs],
    "/v1/kv-purge/"                            PUT                 : ByRequest     => kv::history::purge [OwnDc RejectsNs],
    "/v1/kv-restore/"                          GET PUT             : ByRequest     => kv::history::restore [OwnDc RejectsNs],
    "/v1/kv/"                                  GET PUT DELETE      : ByRequest     => kv::kv [FastPath RejectsNs],
    "/v1/operator/autopilot/configuration"     GET PUT             : ByRequest     => operator::autopilot::configuration [Relayed],
    "/v1/operator/autopilot/health"            GET                 : ByRequest     => operator::autopilot::health [Relayed],
    "/v1/operator/autopilot/state"             GET                 : ByRequest     => operator::autopilot::state [Relayed],
    "/v1/operator/conditions"                  GET                 : ByRequest     => operator::conditions::list [OwnDc],
    "/v1/operator/keyring"                     GET POST PUT DELETE : ByRequest     => operator::keyring::keyring [AnyDc],
    "/v1/operator/raft/configuration"          GET                 : ByRequest     => operator::raft_configuration [Relayed],
    "/v1/operator/raft/peer"                   DELETE              : ByRequest     => operator::raft_peer,
    "/v1/operator/raft/transfer-leader"        POST                : OperatorWrite => operator::transfer_leader,
    "/v1/operator/top"                         GET                 : OperatorRead  => operator::top::list [OwnDc],
    "/v1/operator/usage"                       GET                 : ByRequest     => operator::usage,
    "/v1/peering/"                             GET POST DELETE     : Nothing       => unsupported::peering [OwnDc],
    "/v1/peerings"                             GET                 : ByRequest     => unsupported::peerings,
    "/v1/query"                                GET POST            : ByRequest     => prepared_query::queries,
    "/v1/query/"                               GET PUT DELETE      : ByRequest     => prepared_query::query_by_id [AnyMethod],
    "/v1/session/create"                       PUT                 : ByRequest     => session::create [FastPath RejectsNs],
    "/v1/session/destroy/"                     PUT                 : ByRequest     => session::destroy [FastPath RejectsNs],
    "/v1/session/info/"                        GET                 : ByRequest     => session::info [FastPath RejectsNs],
    "/v1/session/list"                         GET                 : ByRequest     => session::list [FastPath RejectsNs],
    "/v1/session/node/"                        GET                 : ByRequest     => session::node [FastPath RejectsNs],
    "/v1/session/renew/"                       PUT                 : ByRequest     => session::renew [FastPath RejectsNs],
    "/v1/snapshot"                             GET PUT             : ByRequest     => snapshot::snapshot,
    "/v1/status/bootstrap"                     GET                 : Nothing       => status::bootstrap [OwnDc],
    "/v1/status/leader"                        GET                 : Nothing       => status::leader [FastPath Relayed],
    "/v1/status/peers"                         GET                 : Nothing       => status::peers [FastPath Relayed],
    "/v1/txn"                                  PUT                 : ByRequest     => txn::txn [FastPath],
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_endpoint_is_found_by_its_path() {
        for (at, endpoint) in ENDPOINTS.iter().enumerate() {
            let found = candidates(endpoint.path).find(|(_, other)| other.matches(endpoint.path));
            assert_eq!(found.map(|(at, _)| at), Some(at), "{}", endpoint.path);
        }
    }

    #[test]
    fn the_fast_path_serves_keys_and_no_streams() {
        assert_eq!(for_fast_path("/v1/kv/a").map(|at| ENDPOINTS[at].path), Some("/v1/kv/"));
        assert_eq!(for_fast_path("/v1/agent/events"), None);
    }
}
