//! Asks every endpoint of the table without a token, with tokens that may do nothing or do not exist, and with one that
//! has just enough rules.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use Without::{Answered, Filtered, Public, Refused};
use agent_backend::acl::agent_tokens::AgentTokens;
use agent_backend::{AccessControl, AccessSettings};
use agent_store::command::{
    AclBuiltin, AclCommand, AclDraft, AclPolicyFields, AclReference, AclTokenDraft, CheckFields, CheckStatus, Command,
    KvCommand, NodeFields, PreparedQueryCommand, PreparedQueryFields, Registration, ServiceFields, SessionCommand,
    SessionFields,
};
use axum::body::Body;
use axum::extract::Request;
use shared_acl::{AclTokens, DefaultPolicy, DownPolicy};
use shared_api::operator::OperatorHealth;
use uuid::Uuid;

use super::test_server::TestServer;
use crate::endpoints::table::ENDPOINTS;

/// The answer to a token with too few permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Without {
    /// The answer is the same for everybody. Even a token that does not exist is accepted.
    Public,
    /// An answer without any data of the cluster.
    Answered,
    /// The answer lacks this text, which a token with enough permissions gets.
    Filtered(&'static str),
    Refused,
}

/// IDs of what the test creates.
const SESSION: &str = "00000000-0000-0000-0000-0000000000aa";
const QUERY: &str = "00000000-0000-0000-0000-0000000000bb";

const READ_NODE: &str = r#"node "one" { policy = "read" }"#;
const WRITE_NODE: &str = r#"node "one" { policy = "write" }"#;
const READ_WEB: &str = r#"service "web" { policy = "read" }"#;
const READ_WEB_ON_NODE: &str = r#"service "web" { policy = "read" } node "one" { policy = "read" }"#;
const WRITE_DB: &str = r#"service "db" { policy = "write" }"#;
const READ_AGENT: &str = r#"agent "one" { policy = "read" }"#;
const WRITE_AGENT: &str = r#"agent "one" { policy = "write" }"#;
const WRITE_EXTERNAL: &str = r#"node "ext" { policy = "write" }"#;
const READ_SESSIONS: &str = r#"session "one" { policy = "read" }"#;
const WRITE_SESSIONS: &str = r#"session "one" { policy = "write" }"#;
const READ_QUERIES: &str = r#"query "my-web" { policy = "read" }"#;
const WRITE_QUERIES: &str = r#"query "my-web" { policy = "write" }"#;
const KEY: &str = r#"{"Key":"pUqJrVyVRj5jsiYEkM/tFQ=="}"#;

/// Each case has a request, its body, the least rules that permit it, and the answer without those rules. The order
/// matters, because some requests depend on earlier ones.
#[rustfmt::skip]
pub(super) const CASES: &[(&str, &str, &str, Without)] = &[
    ("PUT /v1/acl/auth-method", "{}", r#"acl = "write""#, Refused),
    ("GET /v1/acl/auth-method/x", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/auth-method/x", "{}", r#"acl = "write""#, Refused),
    ("DELETE /v1/acl/auth-method/x", "", r#"acl = "write""#, Refused),
    ("GET /v1/acl/auth-methods", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/binding-rule", "{}", r#"acl = "write""#, Refused),
    ("GET /v1/acl/binding-rule/x", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/binding-rule/x", "{}", r#"acl = "write""#, Refused),
    ("DELETE /v1/acl/binding-rule/x", "", r#"acl = "write""#, Refused),
    ("GET /v1/acl/binding-rules", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/clone/x", "", "", Public),
    ("PUT /v1/acl/create", "", "", Public),
    ("PUT /v1/acl/destroy/x", "", "", Public),
    ("GET /v1/acl/info/x", "", "", Public),
    ("GET /v1/acl/list", "", "", Public),
    ("POST /v1/acl/login", "", "", Public),
    ("GET /v1/acl/policies", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/policy", r#"{"Name":"new"}"#, r#"acl = "write""#, Refused),
    ("GET /v1/acl/policy/name/new", "", r#"acl = "read""#, Refused),
    ("GET /v1/acl/policy/00000000-0000-0000-0000-000000000001", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/policy/0000000a-0000-0000-0000-000000000000", r#"{"Name":"other"}"#, r#"acl = "write""#, Refused),
    ("DELETE /v1/acl/policy/0000000a-0000-0000-0000-000000000000", "", r#"acl = "write""#, Refused),
    ("GET /v1/acl/replication", "", "", Public),
    ("PUT /v1/acl/role", r#"{"Name":"new"}"#, r#"acl = "write""#, Refused),
    ("GET /v1/acl/role/name/new", "", r#"acl = "read""#, Refused),
    ("GET /v1/acl/role/0000000a-0000-0000-0000-000000000000", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/role/0000000a-0000-0000-0000-000000000000", r#"{"Name":"other"}"#, r#"acl = "write""#, Refused),
    ("DELETE /v1/acl/role/0000000a-0000-0000-0000-000000000000", "", r#"acl = "write""#, Refused),
    ("GET /v1/acl/roles", "", r#"acl = "read""#, Refused),
    ("POST /v1/acl/rules/translate", "", r#"acl = "read""#, Refused),
    ("GET /v1/acl/rules/translate/x", "", "", Public),
    ("GET /v1/acl/templated-policies", "", r#"acl = "read""#, Refused),
    ("GET /v1/acl/templated-policy/name/builtin/dns", "", r#"acl = "read""#, Refused),
    ("POST /v1/acl/templated-policy/preview/builtin/node", r#"{"Name":"n"}"#, r#"acl = "read""#, Refused),
    ("PUT /v1/acl/token", "{}", r#"acl = "write""#, Refused),
    ("GET /v1/acl/token/00000000-0000-0000-0000-000000000002", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/token/00000000-0000-0000-0000-000000000002", "{}", r#"acl = "write""#, Refused),
    ("DELETE /v1/acl/token/0000000a-0000-0000-0000-000000000000", "", r#"acl = "write""#, Refused),
    ("GET /v1/acl/tokens", "", r#"acl = "read""#, Refused),
    ("PUT /v1/acl/update", "", "", Public),
    ("PUT /v1/agent/check/register", r#"{"Name":"disk","TTL":"60s"}"#, WRITE_NODE, Refused),
    ("PUT /v1/agent/check/pass/disk", "", WRITE_NODE, Refused),
    ("PUT /v1/agent/check/warn/disk", "", WRITE_NODE, Refused),
    ("PUT /v1/agent/check/fail/disk", "", WRITE_NODE, Refused),
    ("PUT /v1/agent/check/update/disk", r#"{"Status":"passing"}"#, WRITE_NODE, Refused),
    ("PUT /v1/agent/check/deregister/disk", "", WRITE_NODE, Refused),
    ("GET /v1/agent/checks", "", READ_WEB, Filtered("service:w1")),
    ("POST /v1/agent/connect/authorize", "", "", Public),
    ("GET /v1/agent/connect/ca/leaf/db", "", WRITE_DB, Refused),
    ("GET /v1/agent/connect/ca/roots", "", "", Public),
    ("GET /v1/agent/events", "", READ_AGENT, Refused),
    ("PUT /v1/agent/force-leave/nobody", "", r#"operator = "write""#, Refused),
    ("GET /v1/agent/health/service/id/w1", "", READ_WEB, Refused),
    ("GET /v1/agent/health/service/name/web", "", READ_WEB, Refused),
    ("GET /v1/agent/host", "", r#"operator = "read""#, Refused),
    ("PUT /v1/agent/join/127.0.0.1:1", "", WRITE_AGENT, Refused),
    ("PUT /v1/agent/leave", "", WRITE_AGENT, Refused),
    ("PUT /v1/agent/maintenance?enable=true", "", WRITE_NODE, Refused),
    ("GET /v1/agent/members", "", READ_NODE, Filtered("\"one\"")),
    ("GET /v1/agent/metrics", "", READ_AGENT, Refused),
    ("GET /v1/agent/metrics/stream", "", READ_AGENT, Refused),
    ("GET /v1/agent/monitor", "", READ_AGENT, Refused),
    ("PUT /v1/agent/reload", "", WRITE_AGENT, Refused),
    ("GET /v1/agent/self", "", READ_AGENT, Refused),
    ("GET /v1/agent/self-test", "", READ_AGENT, Refused),
("GET /v1/agent/self-test/dns?service=web", "", r#"agent "one" { policy = "read" } service "web" { policy = "read" }"#, Refused),
    ("PUT /v1/agent/service/register", r#"{"Name":"db"}"#, WRITE_DB, Refused),
    ("PUT /v1/agent/service/maintenance/db?enable=true", "", WRITE_DB, Refused),
    ("PUT /v1/agent/service/deregister/db", "", WRITE_DB, Refused),
    ("GET /v1/agent/service/w1", "", READ_WEB, Refused),
    ("GET /v1/agent/services", "", READ_WEB, Filtered("w1")),
    ("PUT /v1/agent/token/default", r#"{"Token":""}"#, WRITE_AGENT, Refused),
    ("GET /v1/agent/version", "", "", Public),
    ("GET /v1/catalog/connect/web", "", READ_WEB_ON_NODE, Filtered("\"web\"")),
    ("GET /v1/catalog/datacenters", "", "", Public),
    ("PUT /v1/catalog/register", r#"{"Node":"ext","Address":"10.0.0.9"}"#, WRITE_EXTERNAL, Refused),
    ("PUT /v1/catalog/deregister", r#"{"Node":"ext"}"#, WRITE_EXTERNAL, Refused),
    ("GET /v1/catalog/gateway-services/web", "", READ_WEB, Refused),
    ("GET /v1/catalog/node-services/one", "", READ_NODE, Filtered("\"one\"")),
    ("GET /v1/catalog/node/one", "", READ_NODE, Filtered("\"one\"")),
    ("GET /v1/catalog/nodes", "", READ_NODE, Filtered("\"one\"")),
    ("GET /v1/internal/ui/catalog-overview", "", r#"operator = "read""#, Refused),
    ("GET /v1/internal/ui/node/one", "", READ_NODE, Filtered("\"one\"")),
    ("GET /v1/internal/ui/nodes", "", READ_NODE, Filtered("\"one\"")),
    ("GET /v1/internal/ui/services", "", READ_WEB_ON_NODE, Filtered("\"web\"")),
    ("GET /v1/catalog/service/web", "", READ_WEB_ON_NODE, Filtered("\"web\"")),
    ("GET /v1/catalog/services", "", READ_WEB, Filtered("\"web\"")),
    ("PUT /v1/config", "{}", "", Public),
    ("GET /v1/config/", "", "", Answered),
    ("DELETE /v1/config/proxy-defaults/global", "", "", Public),
    ("GET /v1/connect/ca/configuration", "", r#"operator = "write""#, Refused),
    ("PUT /v1/connect/ca/configuration", "{}", r#"operator = "write""#, Refused),
    ("GET /v1/connect/ca/roots", "", "", Public),
    ("GET /v1/connect/intentions", "", "", Answered),
    ("POST /v1/connect/intentions", "{}", "", Public),
    ("GET /v1/connect/intentions/check?source=a&destination=web", "", READ_WEB, Refused),
    ("GET /v1/connect/intentions/match?by=source&name=web", "", READ_WEB, Refused),
    ("GET /v1/connect/intentions/00000000-0000-0000-0000-000000000001", "", "", Answered),
    ("PUT /v1/connect/intentions/00000000-0000-0000-0000-000000000001", "{}", "", Public),
    ("DELETE /v1/connect/intentions/00000000-0000-0000-0000-000000000001", "", "", Public),
    ("GET /v1/coordinate/datacenters", "", "", Public),
    ("GET /v1/coordinate/node/one", "", READ_NODE, Refused),
    ("GET /v1/coordinate/nodes", "", READ_NODE, Filtered("\"one\"")),
    ("PUT /v1/coordinate/update", r#"{"Node":"one","Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1}}"#, WRITE_NODE, Refused),
    ("GET /v1/discovery-chain/web", "", "", Public),
    ("POST /v1/discovery-chain/web", "{}", "", Public),
    ("PUT /v1/event/fire/deploy", "", r#"event "deploy" { policy = "write" }"#, Refused),
    ("GET /v1/event/list", "", r#"event "deploy" { policy = "read" }"#, Filtered("deploy")),
    ("GET /v1/health/checks/web", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/changes/checks", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/changes/checks-by-node", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/changes/health", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/changes", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/changes", "", r#"key "a" { policy = "read" }"#, Filtered("\"a\"")),
    ("GET /v1/changes", "", r#"acl = "read""#, Filtered("global-management")),
    ("GET /v1/exported-services", "", "", Answered),
    ("GET /v1/health/connect/web", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/health/ingress/web", "", "", Answered),
    ("GET /v1/health/node/one", "", READ_NODE, Filtered("serfHealth")),
    ("GET /v1/health/service/web", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("GET /v1/health/state/any", "", READ_NODE, Filtered("serfHealth")),
    ("POST /v1/internal/acl/authorize", r#"[{"Resource":"key","Segment":"a","Access":"read"}]"#, "", Answered),
    ("PUT /v1/kv-history/a", "", r#"operator = "write" key_prefix "a" { policy = "write" }"#, Refused),
    ("GET /v1/kv-history/a", "", r#"key "a" { policy = "read" }"#, Refused),
    ("GET /v1/kv-history/?recurse", "", r#"key "a" { policy = "read" }"#, Filtered("\"a\"")),
    ("GET /v1/kv-restore/a?recurse&to-index=1", "", r#"key_prefix "a" { policy = "read" }"#, Refused),
    ("PUT /v1/kv-restore/a?recurse&to-index=1", "", r#"key_prefix "a" { policy = "write" }"#, Refused),
    ("PUT /v1/kv-purge/a", "", r#"operator = "write" key "a" { policy = "write" }"#, Refused),
    ("DELETE /v1/kv-history/a", "", r#"operator = "write" key_prefix "a" { policy = "write" }"#, Refused),
    ("GET /v1/kv/a", "", r#"key "a" { policy = "read" }"#, Refused),
    ("GET /v1/kv/?recurse", "", r#"key "a" { policy = "read" }"#, Filtered("\"a\"")),
    ("GET /v1/kv/?keys", "", r#"key "a" { policy = "read" }"#, Filtered("\"a\"")),
    ("PUT /v1/kv/a", "v", r#"key "a" { policy = "write" }"#, Refused),
    ("DELETE /v1/kv/b", "", r#"key "b" { policy = "write" }"#, Refused),
    ("DELETE /v1/kv/b/?recurse", "", r#"key_prefix "b/" { policy = "write" }"#, Refused),
    ("GET /v1/operator/autopilot/configuration", "", r#"operator = "read""#, Refused),
    ("PUT /v1/operator/autopilot/configuration", "{}", r#"operator = "write""#, Refused),
    ("GET /v1/operator/autopilot/health", "", r#"operator = "read""#, Refused),
    ("GET /v1/operator/autopilot/state", "", r#"operator = "read""#, Refused),
    ("GET /v1/operator/conditions", "", READ_AGENT, Filtered(r#""Filtered":false"#)),
    ("GET /v1/operator/keyring", "", r#"keyring = "read""#, Refused),
    ("POST /v1/operator/keyring", KEY, r#"keyring = "write""#, Refused),
    ("PUT /v1/operator/keyring", KEY, r#"keyring = "write""#, Refused),
    ("DELETE /v1/operator/keyring", KEY, r#"keyring = "write""#, Refused),
    ("GET /v1/operator/raft/configuration", "", r#"operator = "read""#, Refused),
    ("DELETE /v1/operator/raft/peer?id=x", "", r#"operator = "write""#, Refused),
    ("POST /v1/operator/raft/transfer-leader?id=x", "", r#"operator = "write""#, Refused),
    ("GET /v1/operator/top", "", r#"operator = "read""#, Refused),
    ("GET /v1/operator/usage", "", r#"operator = "read""#, Refused),
    ("GET /v1/peering/x", "", "", Public),
    ("POST /v1/peering/x", "", "", Public),
    ("DELETE /v1/peering/x", "", "", Public),
    ("GET /v1/peerings", "", "", Answered),
    ("GET /v1/query", "", READ_QUERIES, Filtered("my-web")),
    ("POST /v1/query", r#"{"Name":"new","Service":{"Service":"web"}}"#, r#"query "new" { policy = "write" }"#, Refused),
    ("GET /v1/query/00000000-0000-0000-0000-0000000000bb", "", READ_QUERIES, Refused),
    ("GET /v1/query/my-web/explain", "", READ_QUERIES, Refused),
    ("GET /v1/query/my-web/execute", "", READ_WEB_ON_NODE, Filtered("web-up")),
    ("PUT /v1/query/00000000-0000-0000-0000-0000000000bb", r#"{"Name":"my-web","Service":{"Service":"web"}}"#, WRITE_QUERIES, Refused),
    ("DELETE /v1/query/00000000-0000-0000-0000-0000000000bb", "", WRITE_QUERIES, Refused),
    ("PUT /v1/session/create", "{}", WRITE_SESSIONS, Refused),
    ("GET /v1/session/info/00000000-0000-0000-0000-0000000000aa", "", READ_SESSIONS, Filtered("mine")),
    ("GET /v1/session/list", "", READ_SESSIONS, Filtered("mine")),
    ("GET /v1/session/node/one", "", READ_SESSIONS, Filtered("mine")),
    ("PUT /v1/session/renew/00000000-0000-0000-0000-0000000000aa", "", WRITE_SESSIONS, Refused),
    ("PUT /v1/session/destroy/00000000-0000-0000-0000-0000000000aa", "", WRITE_SESSIONS, Refused),
    ("GET /v1/snapshot", "", r#"acl = "write""#, Refused),
    ("PUT /v1/snapshot", "no archive", r#"acl = "write""#, Refused),
    ("GET /v1/status/bootstrap", "", "", Public),
    ("GET /v1/status/leader", "", "", Public),
    ("GET /v1/status/peers", "", "", Public),
    ("PUT /v1/txn", r#"[{"KV":{"Verb":"set","Key":"a","Value":""}}]"#, r#"key "a" { policy = "write" }"#, Refused),
];

/// The endpoints that are missing from `CASES` because they need no rules, and so have their own tests: bootstrapping
/// takes no token, a login's token may log itself out, and any token may read itself.
const WITHOUT_CASE: [&str; 3] = ["/v1/acl/bootstrap", "/v1/acl/logout", "/v1/acl/token/self"];

/// Texts of refusals, whatever their status.
const REFUSALS: &[&str] = &["ermission denied", "ACL not found"];

fn access_control(tasks: &agent_runtime::tasks::Tasks) -> AccessControl {
    let settings = AccessSettings {
        default_policy: DefaultPolicy::Deny,
        down_policy: DownPolicy::Deny,
        ttl: Duration::ZERO,
        needs_list: false,
    };
    AccessControl::new(Some(settings), AgentTokens::new(&AclTokens::default()), "one", "dc1", tasks)
}

impl TestServer {
    async fn write(&self, command: impl Into<Command>) {
        self.api.context.backend.write(command.into()).await.expect("written");
    }

    /// Creates a token whose secret is its number, with these rules.
    pub(super) async fn create_token(&self, number: u128, rules: &str) -> String {
        let id = Uuid::from_u128(number);
        let policy = AclPolicyFields { id, name: format!("p{number}"), rules: rules.to_owned(), ..Default::default() };
        self.write(AclCommand::CreatePolicy(policy)).await;
        let grants = AclDraft { policies: vec![AclReference::Id(id)], ..AclDraft::default() };
        let secret = id.to_string();
        let token = AclTokenDraft { accessor: id, secret: secret.as_str().into(), grants, ..Default::default() };
        self.write(AclCommand::CreateToken(token)).await;
        secret
    }

    /// Sends a request and returns the start of the body, since that of a stream has no end.
    pub(super) async fn answer(&self, line: &str, body: &str, token: &str) -> String {
        let (method, uri) = line.split_once(' ').expect("a method and a path");
        let request = Request::builder().method(method).uri(uri).header("host", "x").header("x-consul-token", token);
        let request = request.body(Body::from(body.to_owned())).expect("a request");
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let response =
            crate::Caller { api: Arc::clone(&self.api), peer, stop: self.tasks.token() }.respond(request).await;
        let is_stream = ["/v1/agent/events", "/v1/agent/metrics/stream", "/v1/agent/monitor"].contains(&uri)
            && response.status().is_success();
        if is_stream {
            return String::new();
        }
        let bytes = axum::body::to_bytes(response.into_body(), 4 << 20).await.expect("a body");
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

/// Cuts the cause off a denial, which leaves the text of Consul 1.8.7.
pub(super) fn without_cause(answer: &str) -> &str {
    [": anonymous token lacks", ": token with AccessorID"]
        .iter()
        .find_map(|cause| answer.split_once(cause))
        .map_or(answer, |it| it.0)
}

fn is_refused(answer: &str) -> bool {
    // Conditions are global to the process, so their list quotes the refusals of other tests.
    let lists_conditions = answer.starts_with(r#"{"Collector":"#);
    !lists_conditions && REFUSALS.iter().any(|text| answer.contains(text))
}

/// A server with a node, a service, a session, a prepared query and a key.
pub(super) async fn server() -> TestServer {
    let mut server = TestServer::with_access_control(access_control).await;
    server.context_mut().requests.block_endpoints.clear();
    server.write(AclCommand::AddBuiltin(AclBuiltin::ManagementPolicy)).await;
    server.write(AclCommand::AddBuiltin(AclBuiltin::AnonymousToken)).await;
    let text = str::to_owned;
    let connect = text(r#"{"Native":true}"#);
    let service = ServiceFields { id: text("web"), name: text("web"), connect, weights: (1, 1), ..Default::default() };
    for status in [CheckStatus::Critical, CheckStatus::Passing] {
        let check = CheckFields { id: text("web-up"), service_id: text("web"), status, ..CheckFields::default() };
        let node = NodeFields { name: text("one"), ..NodeFields::default() };
        let service = Some(service.clone());
        server.write(Registration { node, skip_node_update: true, service, checks: vec![check] }).await;
    }
    server.write(Command::Kv(KvCommand::Set { key: text("a"), value: "v".into(), flags: 0 })).await;
    let id = SESSION.parse().expect("a UUID");
    let session = SessionFields { id, name: text("mine"), node: text("one"), ttl: text("60s"), ..Default::default() };
    server.write(Command::Session(SessionCommand::Create(Box::new(session)))).await;
    let mut query =
        PreparedQueryFields { id: QUERY.parse().expect("a UUID"), name: text("my-web"), ..Default::default() };
    query.service.service = text("web");
    server.write(Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(query)))).await;
    server.api.context.backend.publish_health(u64::MAX, OperatorHealth { healthy: true, ..Default::default() });
    server
}

#[test]
fn every_endpoint_has_a_case() {
    for endpoint in ENDPOINTS.iter().filter(|endpoint| !WITHOUT_CASE.contains(&endpoint.path)) {
        for method in endpoint.methods {
            let is_its = |line: &str| {
                let path = line.strip_prefix(method.as_str()).and_then(|line| line.strip_prefix(' '));
                path.and_then(|path| path.strip_prefix(endpoint.path))
                    .is_some_and(|rest| endpoint.path.ends_with('/') || rest.is_empty() || rest.starts_with('?'))
            };
            let has_case = CASES.iter().any(|(line, ..)| is_its(line));
            assert!(
                has_case,
                "{method} {}: add a request to CASES, with the least rules that permit it",
                endpoint.path
            );
        }
    }
}

#[tokio::test]
async fn each_endpoint_obeys_or_refuses_another_datacenter() {
    let has = |line: &str, parts: &[&str]| parts.iter().any(|part| line.contains(part));
    let is_of_agent =
        |line: &str| has(line, &["/v1/agent/", "/v1/event/list"]) && !has(line, &["force-leave", "ca/roots"]);
    let is_global = |line: &str| has(line, &["/datacenters", "/keyring"]);
    let others = ["PUT /v1/acl/bootstrap", "POST /v1/acl/logout", "GET /v1/acl/token/self"];
    let server = server().await;
    let cases = CASES.iter().map(|(line, body, ..)| (*line, *body)).chain(others.map(|line| (line, "")));
    let mut wrong = Vec::new();
    for (line, body) in cases.filter(|(line, _)| !is_of_agent(line) && !is_global(line)) {
        let body = if body.is_empty() { "{}" } else { body };
        for parameter in ["dc=far", "datacenter=far&dc=dc1"] {
            let separator = if line.contains('?') { '&' } else { '?' };
            let headers = [("x-consul-token", "unknown here")];
            let response = server.send(&format!("{line}{separator}{parameter}"), body, &headers).await;
            let is_obeyed = response.body.contains("No path to datacenter");
            let is_refused = response.status == 501 || response.body.contains("not forwarded to datacenter \"far\"");
            if !is_obeyed && !is_refused {
                wrong.push(format!("{line} with {parameter}: {} {}", response.status, response.body));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert_eq!(server.request("GET /v1/agent/services?dc=far").await.status, 200);
    server.shut_down().await;
}

#[tokio::test]
async fn the_services_of_a_node_are_authorized_by_name() {
    let server = server().await;
    for (id, name) in [("api1", "api"), ("api", "secret")] {
        let service = Some(ServiceFields { id: id.to_owned(), name: name.to_owned(), ..Default::default() });
        let node = NodeFields { name: "ext".to_owned(), ..NodeFields::default() };
        server.write(Registration { node, service, ..Registration::default() }).await;
    }
    let token = server.create_token(1000, r#"service "api" { policy = "read" } node "ext" { policy = "read" }"#).await;
    for line in ["GET /v1/catalog/node-services/ext", "GET /v1/catalog/node/ext"] {
        let answer = server.answer(line, "", &token).await;
        assert!(answer.contains("api1") && !answer.contains("secret"), "{line}: {answer}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn each_endpoint_asks_for_its_permissions() {
    let server = server().await;
    let powerless = server.create_token(1000, "").await;
    for (number, (line, body, rules, without)) in (2000..).zip(CASES) {
        let unknown = server.answer(line, body, "no such token").await;
        assert_eq!(unknown.contains("ACL not found"), *without != Public, "{line} with an unknown token: {unknown}");
        for token in ["", &powerless] {
            let answer = server.answer(line, body, token).await;
            match without {
                Refused => assert!(is_refused(&answer), "{line} without permissions: {answer}"),
                Public | Answered => assert!(!is_refused(&answer), "{line} without permissions: {answer}"),
                Filtered(text) => {
                    assert!(!is_refused(&answer) && !answer.contains(text), "{line} without permissions: {answer}");
                }
            }
        }
        let token = server.create_token(number, rules).await;
        let mut answer = server.answer(line, body, &token).await;
        let is_missing = answer.starts_with("Requested ");
        assert!(is_missing || !is_refused(&answer), "{line} with {rules}: {answer}");
        let Filtered(text) = without else { continue };
        // A user event arrives a moment after it was fired.
        for _ in 0..500 {
            if answer.contains(text) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
            answer = server.answer(line, body, &token).await;
        }
        assert!(answer.contains(text), "{line} with {rules}: {answer}");
    }
    server.shut_down().await;
}

/// The answers of Consul 1.8.7: to a token that nobody knows, and to a request without one. A server first looks at the
/// form of a request, then whether the token exists, then at the contents and the permissions.
#[rustfmt::skip]
const ORDER: &[(&str, &str, &str, &str)] = &[
    ("PUT /v1/agent/check/pass/nope", "", "403 ACL not found", "404 Unknown check ID \"nope\". Ensure that the check ID is passed, not the check name."),
    ("PUT /v1/agent/check/deregister/", "", "403 ACL not found", "404 Unknown check ID \"\". Ensure that the check ID is passed, not the check name."),
    ("PUT /v1/agent/check/register", "{}", "400 Missing check name", "400 Missing check name"),
    ("PUT /v1/agent/check/register", r#"{"Name":"c"}"#, "403 ACL not found", "400 Invalid check: TTL must be > 0 for TTL checks"),
    ("PUT /v1/agent/service/deregister/nope", "", "403 ACL not found", "404 Unknown service ID \"nope\". Ensure that the service ID is passed, not the service name."),
    ("PUT /v1/agent/service/maintenance/nope?enable=true", "", "403 ACL not found", "404 Unknown service ID \"nope\". Ensure that the service ID is passed, not the service name."),
    ("PUT /v1/agent/service/register", "{}", "400 Missing service name", "400 Missing service name"),
    ("PUT /v1/agent/service/register", r#"{"Name":"x","Weights":{"Passing":-1}}"#, "403 ACL not found", "400 Invalid Weights: Passing must be greater than 0"),
    ("GET /v1/agent/service/nope", "", "403 ACL not found", "404 unknown service ID: nope"),
    ("GET /v1/agent/health/service/id/nope", "", "403 ACL not found", r#"404 {"AggregatedStatus":"critical","Service":null,"Checks":null}"#),
    ("GET /v1/catalog/nodes?filter=x", "", r#"500 Failed to create boolean expression evaluator: 1:2 (1): no match found, expected: "!=", ".", "==", "[", [ \t\r\n] or [a-zA-Z0-9_]"#, r#"500 Failed to create boolean expression evaluator: 1:2 (1): no match found, expected: "!=", ".", "==", "[", [ \t\r\n] or [a-zA-Z0-9_]"#),
    ("GET /v1/catalog/service/web?filter=x", "", "403 ACL not found", r#"500 Failed to create boolean expression evaluator: 1:2 (1): no match found, expected: "!=", ".", "==", "[", [ \t\r\n] or [a-zA-Z0-9_]"#),
    ("PUT /v1/catalog/register", "{}", "403 ACL not found", "500 Must provide node"),
    ("PUT /v1/catalog/register", r#"{"Node":"x","Address":"a","Check":{}}"#, "403 ACL not found", "403 Permission denied"),
    ("PUT /v1/catalog/register", r#"{"Node":"one","SkipNodeUpdate":true,"Check":{"CheckID":"c","ServiceID":"nope"}}"#, "403 ACL not found", "500 Unknown service ID 'nope' for check ID 'c'"),
    ("PUT /v1/catalog/deregister", "{}", "500 Must provide node", "500 Must provide node"),
    ("PUT /v1/catalog/deregister", r#"{"Node":"one","CheckID":"nope"}"#, "403 ACL not found", "500 Unknown check ID 'nope'"),
    ("PUT /v1/catalog/deregister", r#"{"Node":"one","ServiceID":"nope"}"#, "403 ACL not found", "500 Unknown service ID 'nope'"),
    ("GET /v1/connect/intentions/check?source=a&destination=web", "", "403 ACL not found", "403 Permission denied"),
    ("PUT /v1/event/fire/deploy", "", "500 ACL not found", "403 Permission denied"),
    ("PUT /v1/event/fire/deploy?tag=x", "", "500 Cannot provide tag filter without service filter", "500 Cannot provide tag filter without service filter"),
    ("POST /v1/internal/acl/authorize", "[]", "200 []", "200 []"),
    ("PUT /v1/kv/a?acquire=x", "", "403 ACL not found", "403 Permission denied"),
    ("PUT /v1/kv/a?release=x", "", "403 ACL not found", "403 Permission denied"),
    ("POST /v1/query", "{}", "403 ACL not found", "500 Invalid prepared query: Must be bound to a session"),
    ("POST /v1/query", r#"{"Name":"x"}"#, "403 ACL not found", "403 Permission denied"),
    ("PUT /v1/session/create", r#"{"Node":""}"#, "500 Must provide Node", "500 Must provide Node"),
    ("PUT /v1/session/create", r#"{"Behavior":"x"}"#, "403 ACL not found", "403 Permission denied"),
    ("PUT /v1/session/destroy/x", "", "403 ACL not found", "200 true"),
    ("PUT /v1/session/renew/x", "", "403 ACL not found", "404 Session id 'x' not found"),
];

#[tokio::test]
async fn an_unknown_token_is_refused_when_consul_refuses_it() {
    let server = server().await;
    assert_eq!(server.send("PUT /v1/acl/bootstrap", "", &[]).await.status, 200);
    for (line, body, unknown, none) in ORDER {
        for (token, expected) in [("nobody-knows", unknown), ("", none)] {
            let response = server.send(line, body, &[("x-consul-token", token)]).await;
            let answer = format!("{} {}", response.status, response.body.trim_end());
            assert_eq!(without_cause(&answer), *expected, "{line} {body} with the token {token:?}");
        }
    }
    server.shut_down().await;
}

#[tokio::test]
async fn a_blocking_query_ends_with_an_error_once_its_token_is_gone() {
    let server = server().await;
    assert_eq!(server.send("PUT /v1/acl/bootstrap", "", &[]).await.status, 200);
    let token = server.create_token(5000, r#"key "a" { policy = "read" }"#).await;
    let index =
        server.send("GET /v1/kv/a", "", &[("x-consul-token", &token)]).await.header("x-consul-index").to_owned();
    let line = format!("GET /v1/kv/a?index={index}&wait=60s");
    let waiting = server.answer(&line, "", &token);
    let change = async {
        while server.watches.counts().waiting == 0 {
            tokio::task::yield_now().await;
        }
        server.write(AclCommand::DeleteToken { accessor: Uuid::from_u128(5000) }).await;
        server.write(Command::Kv(KvCommand::Set { key: "a".to_owned(), value: "new".into(), flags: 0 })).await;
    };
    let (answer, ()) = tokio::join!(waiting, change);
    assert_eq!(answer, "ACL not found");
    server.shut_down().await;
}

#[tokio::test]
async fn the_permissions_for_a_change_of_a_query_are_checked_before_its_contents() {
    let server = server().await;
    let may_write_new = server.create_token(3010, r#"query "new" { policy = "write" }"#).await;
    let both = r#"query "new" { policy = "write" } query "my-web" { policy = "write" }"#;
    let may_write_both = server.create_token(3011, both).await;
    let unknown = "00000000-0000-0000-0000-0000000000cc";
    let missing = format!("Cannot modify non-existent prepared query: '{unknown}'");
    let invalid = "Invalid prepared query: Must provide a Service name to query";
    for (id, name, token, expected) in [
        (QUERY, "new", &may_write_new, "Permission denied"),
        (QUERY, "new", &may_write_both, invalid),
        (QUERY, "other", &may_write_both, "Permission denied"),
        (unknown, "new", &may_write_new, missing.as_str()),
        (unknown, "other", &may_write_new, "Permission denied"),
    ] {
        let answer = server.answer(&format!("PUT /v1/query/{id}"), &format!(r#"{{"Name":"{name}"}}"#), token).await;
        assert_eq!(without_cause(answer.trim_end()), expected, "{id} {name}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn a_proxy_needs_the_permissions_for_its_destination() {
    let server = server().await;
    let db = server.create_token(3060, WRITE_DB).await;
    let both = server.create_token(3062, r#"service_prefix "" { policy = "write" }"#).await;
    let proxy = r#""ID":"p","Kind":"connect-proxy","Port":1,"Proxy":{"DestinationServiceName":"web"}"#;
    let service = format!(r#""Node":"one","Service":{{"Service":"db",{proxy}}}"#);
    for (request, body) in [
        ("PUT /v1/agent/service/register", format!(r#"{{"Name":"db",{proxy}}}"#)),
        ("PUT /v1/catalog/register", format!(r#"{{"SkipNodeUpdate":true,"Address":"10.0.0.1",{service}}}"#)),
        ("PUT /v1/txn", format!(r#"[{{"Service":{{"Verb":"set",{service}}}}}]"#)),
    ] {
        assert!(server.answer(request, &body, &db).await.contains("Permission denied"), "{request}");
        assert!(!server.answer(request, &body, &both).await.contains("Permission denied"), "{request}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn a_template_for_all_names_needs_the_permissions_for_the_empty_name() {
    let server = server().await;
    let writer = server.create_token(3040, r#"query_prefix "" { policy = "write" }"#).await;
    let template = r#"{"Template":{"Type":"name_prefix_match"},"Service":{"Service":"web"}}"#;
    assert!(is_refused(&server.answer("POST /v1/query", template, "").await));
    let created = server.answer("POST /v1/query", template, &writer).await;
    let created: serde_json::Value = serde_json::from_str(&created).expect("JSON");
    let id = created["ID"].as_str().expect("an ID");
    for (method, body) in [("GET", ""), ("PUT", template), ("DELETE", "")] {
        assert!(is_refused(&server.answer(&format!("{method} /v1/query/{id}"), body, "").await), "{method}");
    }
    assert!(server.answer("GET /v1/query", "", &writer).await.contains(id));
    server.shut_down().await;
}

#[tokio::test]
async fn the_permissions_for_a_service_count_in_every_spelling_of_its_id() {
    let server = server().await;
    let node = server.create_token(3050, WRITE_NODE).await;
    let db = server.create_token(3052, WRITE_DB).await;
    let check = |id: &str| {
        format!(r#"{{"Check":{{"Verb":"set","Check":{{"Node":"one","CheckID":"c","Name":"c","ServiceID":"{id}"}}}}}}"#)
    };
    let service =
        |id: &str| format!(r#"{{"Service":{{"Verb":"set","Node":"one","Service":{{"ID":"{id}","Service":"db"}}}}}}"#);
    for (operation, token) in [(check("WEB"), &node), (service("WEB"), &db)] {
        let answer = server.answer("PUT /v1/txn", &format!("[{operation}]"), token).await;
        assert!(answer.contains("Permission denied"), "{operation}: {answer}");
    }
    let answer = server.answer("PUT /v1/txn", &format!("[{},{}]", service("d1"), check("d1")), &db).await;
    assert!(answer.contains(r#""Errors":null"#), "{answer}");
    server.shut_down().await;
}

#[tokio::test]
async fn a_prepared_query_reads_its_service_with_its_own_token() {
    let server = server().await;
    let token = server.create_token(3006, READ_WEB_ON_NODE).await;
    let mut query = PreparedQueryFields { id: Uuid::from_u128(7), name: "own".to_owned(), ..Default::default() };
    (query.token, query.service.service) = (token.clone(), "web".to_owned());
    server.write(Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(query)))).await;
    let executed = server.answer("GET /v1/query/own/execute", "", "").await;
    assert!(executed.contains("web-up") && !executed.contains(&token), "{executed}");
    let reader = server.create_token(3008, r#"query "own" { policy = "read" }"#).await;
    let read = server.answer("GET /v1/query/00000000-0000-0000-0000-000000000007", "", &reader).await;
    assert!(read.contains("hidden") && !read.contains(&token), "{read}");
    server.shut_down().await;
}
