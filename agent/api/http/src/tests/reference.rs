//! Keeps the endpoints and ACL rules of `assets/docs/http-api.md` equal to the table of endpoints, and to the rules
//! that the test of access control has shown each to need.

use shared_acl::{Access, Resource, Rules, Scope};
use shared_testing::{assert_sections, table};

use super::access_control::{CASES, Without};
use crate::endpoints::table::{ENDPOINTS, Endpoint};

const CONSUL: &str = "https://developer.hashicorp.com/consul/api-docs";

/// Where an endpoint is described.
#[derive(Clone, Copy)]
enum Page {
    /// A page of Consul's reference.
    Consul(&'static str),
    /// A section of our manual.
    Own(&'static str),
    /// The endpoint reads as empty, or is refused.
    Unsupported,
}

/// The page for each beginning of a path below `/v1/`. The first match wins.
const PAGES: &[(&str, Page)] = &[
    ("acl/auth-method", Page::Consul("acl/auth-methods")),
    ("acl/binding-rule", Page::Consul("acl/binding-rules")),
    ("acl/bootstrap", Page::Consul("acl")),
    ("acl/log", Page::Consul("acl")),
    ("acl/polic", Page::Consul("acl/policies")),
    ("acl/replication", Page::Consul("acl")),
    ("acl/role", Page::Consul("acl/roles")),
    ("acl/rules/translate/", Page::Unsupported),
    ("acl/rules/translate", Page::Own("compat.md#commands")),
    ("acl/templated-polic", Page::Consul("acl/templated-policies")),
    ("acl/token", Page::Consul("acl/tokens")),
    ("acl/", Page::Unsupported),
    ("agent/check", Page::Consul("agent/check")),
    ("agent/connect/authorize", Page::Unsupported),
    ("agent/connect/ca", Page::Consul("agent/connect")),
    ("agent/events", Page::Own("events.md")),
    ("agent/health", Page::Consul("agent/service")),
    ("agent/self-test", Page::Own("#self-test")),
    ("agent/service", Page::Consul("agent/service")),
    ("agent/", Page::Consul("agent")),
    ("catalog/gateway-services", Page::Unsupported),
    ("catalog/", Page::Consul("catalog")),
    ("changes", Page::Own("#recent-changes")),
    ("config", Page::Unsupported),
    ("connect/ca", Page::Consul("connect/ca")),
    ("connect/intentions", Page::Unsupported),
    ("coordinate/", Page::Consul("coordinate")),
    ("discovery-chain", Page::Unsupported),
    ("event/", Page::Consul("event")),
    ("exported-services", Page::Unsupported),
    ("health/ingress", Page::Unsupported),
    ("health/", Page::Consul("health")),
    ("internal/", Page::Own("#other-endpoints")),
    ("kv-", Page::Own("#history-of-keys")),
    ("kv/", Page::Consul("kv")),
    ("operator/autopilot", Page::Consul("operator/autopilot")),
    ("operator/conditions", Page::Own("#conditions")),
    ("operator/keyring", Page::Consul("operator/keyring")),
    ("operator/raft", Page::Consul("operator/raft")),
    ("operator/top", Page::Own("#heaviest-callers")),
    ("operator/usage", Page::Consul("operator/usage")),
    ("peering", Page::Unsupported),
    ("query", Page::Consul("query")),
    ("session/", Page::Consul("session")),
    ("snapshot", Page::Consul("snapshot")),
    ("status/bootstrap", Page::Own("#other-endpoints")),
    ("status/", Page::Consul("status")),
    ("txn", Page::Consul("txn")),
];

/// The link to an endpoint's description; `None` if it is not supported.
fn link(endpoint: &Endpoint) -> Option<String> {
    let path = endpoint.path.trim_start_matches("/v1/");
    let found = PAGES.iter().find(|(prefix, _)| path.starts_with(prefix));
    match found.unwrap_or_else(|| panic!("add {path} to PAGES")).1 {
        Page::Consul(page) => Some(format!("[Consul]({CONSUL}/{page})")),
        Page::Own(page) => Some(format!("[Quorate]({page})")),
        Page::Unsupported => None,
    }
}

fn shown_path(endpoint: &Endpoint) -> String {
    format!("`{}{}`", endpoint.path, if endpoint.is_prefix() { "…" } else { "" })
}

/// Names the permissions that rules grant, as in `service:read` and `node:read`.
fn permissions(rules: &str) -> String {
    Rules::parse(rules).expect("valid rules");
    let is_kind = |word: &&str| Resource::named(word).is_some() || Scope::named(word).is_some();
    let is_access = |word: &&str| [Access::Read, Access::Write].iter().any(|access| access.name() == *word);
    let kinds = rules.split(' ').map(|word| word.trim_end_matches("_prefix")).filter(is_kind);
    let accesses = rules.split('"').filter(is_access);
    kinds.zip(accesses).map(|(kind, access)| format!("`{kind}:{access}`")).collect::<Vec<_>>().join(" and ")
}

/// Describes what the cases of this endpoint and method need.
fn needs(endpoint: &Endpoint, method: &str) -> String {
    let mut texts = Vec::new();
    for (line, _, rules, without) in CASES {
        let (its_method, target) = line.split_once(' ').expect("a method and a path");
        let path = target.split('?').next().unwrap_or(target);
        let routed = ENDPOINTS.iter().find(|other| other.matches(path)).map(|other| other.path);
        let text = match without {
            Without::Public | Without::Answered => continue,
            Without::Refused => permissions(rules),
            Without::Filtered(_) => format!("filtered by {}", permissions(rules)),
        };
        if its_method == method && routed == Some(endpoint.path) && !texts.contains(&text) {
            texts.push(text);
        }
    }
    texts.join("; ")
}

/// One row for each run of methods that need the same.
fn rows(endpoint: &Endpoint) -> Vec<Vec<String>> {
    let Some(link) = link(endpoint) else { return Vec::new() };
    let methods: Vec<&str> = endpoint.methods.iter().map(|method| method.as_str()).collect();
    let runs = methods.chunk_by(|one, other| needs(endpoint, one) == needs(endpoint, other));
    runs.map(|run| vec![shown_path(endpoint), run.join(", "), needs(endpoint, run[0]), link.clone()]).collect()
}

fn rule_row(resource: Resource) -> Vec<String> {
    let subject = match resource {
        Resource::Agent => "an agent's own endpoints, by the name of its node",
        Resource::Event => "user events, by their name",
        Resource::Key => "keys",
        Resource::Node => "nodes and their own checks",
        Resource::Query => "prepared queries, by their name",
        Resource::Service => "the instances of a service and their checks, by the service's name",
        Resource::Session => "sessions, by the name of their node",
    };
    vec![format!("`{0} \"NAME\"`, `{0}_prefix \"PREFIX\"`", resource.name()), subject.to_owned()]
}

fn scope_row(scope: Scope) -> Vec<String> {
    let subject = match scope {
        Scope::Acl => "tokens, policies, roles, auth methods and snapshots",
        Scope::Keyring => "the gossip keys",
        Scope::Operator => "Raft, autopilot, the built-in CA and `force-leave`",
    };
    vec![format!("`{}`", scope.name()), subject.to_owned()]
}

#[test]
fn the_reference_has_each_endpoint_and_rule() {
    let unsupported = ENDPOINTS.iter().filter(|endpoint| link(endpoint).is_none()).map(shown_path);
    let rules = Resource::ALL.map(rule_row).into_iter().chain(Scope::ALL.map(scope_row));
    let sections = [
        ("endpoints", table(&["path", "methods", "needs", "described by"], ENDPOINTS.iter().flat_map(rows))),
        ("unsupported endpoints", unsupported.collect::<Vec<_>>().join(", ") + "\n"),
        ("rules", table(&["rule", "covers"], rules)),
    ];
    assert_sections("http-api.md", &sections);
}
