//! The console's answers about access, compared with what a server does: `who-may` for logins, and authors.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on says where and ends")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_launcher::{Agent, eventually, http_request_with, scratch};
use agent_login::testing::Issuer;
use agent_simulator::simulate;
use console_client::base::settings::Contexts;
use console_client::inquiry;
use console_ui::messages::answer::Subject;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};
use shared_client::{Client, Settings};
use shared_cluster::inquiry::Question;
use shared_cluster::mark::Mark;

use crate::dev_agent::TOKEN as ROOT;

/// The number of random binding rules. Testing each takes about twenty logins.
const RANDOM_RULES: usize = 24;
/// The names that get a policy and, unless they contain a slash, a role. Each policy has a rule for the key of its
/// name.
const LINKED: [&str; 5] = ["team-x", "Team-Y", "X-api", "team/x", "db"];
/// The services and nodes that are asked about.
const NAMES: [&str; 6] = ["db", "svc-x", "x-api", "x-api-sidecar-proxy", "svc-x-sidecar-proxy", "X-api"];

/// The resource, its name and the access.
type Permission = (&'static str, &'static str, &'static str);

fn start(dir: &std::path::Path, default_policy: &str) -> Agent {
    let tokens = format!(r#"tokens {{ master = "{ROOT}" agent = "{ROOT}" }}"#);
    let acl = format!(r#"-hcl=acl {{ enabled = true default_policy = "{default_policy}" {tokens} }}"#);
    let agent = Agent::start(dir, &["-dev", "-log-level=warn", &acl]);
    let own_token = || ask(&agent.http(), ROOT, "GET /v1/acl/token/self", &Value::Null);
    eventually("the first token", own_token, |(status, _)| *status == 200);
    agent
}

fn ask(address: &str, token: &str, line: &str, body: &Value) -> (u16, Value) {
    let header = format!("X-Consul-Token: {token}\r\n");
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = http_request_with(address, line, &header, &body, Duration::from_secs(30)).unwrap();
    (answer.status, serde_json::from_str(&answer.body).unwrap_or(answer.body.into()))
}

#[track_caller]
fn as_root(address: &str, line: &str, body: &Value) -> Value {
    let (status, answer) = ask(address, ROOT, line, body);
    assert_eq!(status, 200, "{line}: {answer}");
    answer
}

fn permissions() -> Vec<Permission> {
    let mut all = vec![("acl", "", "write"), ("operator", "", "read"), ("agent", "db", "read")];
    all.extend([("service", "db", "read"), ("node", "db", "read"), ("query", "db", "read"), ("key", "db", "read")]);
    all.extend(LINKED.map(|name| ("key", name, "write")));
    all.extend(NAMES.into_iter().flat_map(|name| [("service", name, "write"), ("node", name, "write")]));
    all
}

/// Returns binding rules with shapes that few random rules have: a variable of a template, another letter case, a
/// sidecar, a slash.
fn fixed_rules() -> [Value; 4] {
    [
        json!({"BindType": "templated-policy", "BindName": "builtin/service", "BindVars": {"Name": "svc-${value.a}"}}),
        json!({"BindType": "role", "BindName": "Team-${value.a}"}),
        json!({"BindType": "service", "BindName": "${value.a}-api"}),
        json!({"BindType": "policy", "BindName": "${value.a}"}),
    ]
}

fn binding_rule() -> impl Strategy<Value = Value> {
    let pattern = |starts: &'static [&'static str]| {
        let middle = select(&["${value.a}", "${value.a}", "${value.a}-${value.b}", "x"][..]);
        let end = select(&["", "", "-api", "-sidecar-proxy"][..]);
        (select(starts), middle, end).prop_map(|(start, middle, end)| [start, middle, end].concat())
    };
    let plain =
        |kind: &'static str, starts| pattern(starts).prop_map(move |name| json!({"BindType": kind, "BindName": name}));
    let templates: Vec<&str> = shared_acl::TEMPLATES.iter().map(|template| template.name).collect();
    let templated = (select(templates), pattern(&["", "svc-"])).prop_map(
        |(template, name)| json!({"BindType": "templated-policy", "BindName": template, "BindVars": {"Name": name}}),
    );
    prop_oneof![
        1 => plain("service", &["", "svc-"]),
        1 => plain("node", &["", "svc-"]),
        1 => plain("role", &["", "team-", "Team-"]),
        1 => plain("policy", &["", "TEAM-", "team/"]),
        2 => templated,
    ]
}

/// Returns the JWT claims to try with a binding rule. A rule's fixed text meets its variables only at `-` or `/`, so
/// only the parts of `LINKED` and `NAMES` between such separators can produce one of those names.
fn claims(rule: &Value) -> Vec<Value> {
    let mut runs = BTreeSet::from(["other-name", "global-management"]);
    for name in LINKED.into_iter().chain(NAMES) {
        let separators = || name.match_indices(['-', '/']).map(|(at, _)| at);
        for start in separators().map(|at| at + 1).chain([0]) {
            runs.extend(separators().chain([name.len()]).filter_map(|end| name.get(start..end)));
        }
    }
    if rule.to_string().contains("value.b") {
        runs.iter().filter_map(|run| run.split_once('-')).map(|(a, b)| json!({"a": a, "b": b})).collect()
    } else {
        runs.iter().map(|run| json!({"a": run})).collect()
    }
}

/// Logs in with each set of claims for this binding rule. Returns the secret of one token for each distinct set of
/// grants.
fn log_in(address: &str, issuer: &Issuer, rule: &Value) -> BTreeMap<String, String> {
    let mut tokens = BTreeMap::new();
    for claims in claims(rule) {
        let login = json!({"AuthMethod": rule["AuthMethod"], "BearerToken": issuer.sign(claims)});
        let (status, token) = ask(address, "", "POST /v1/acl/login", &login);
        if status != 200 {
            let text = token.to_string();
            assert!(text.contains("no binding rule") || text.contains("bind name"), "{text}");
            continue;
        }
        let fields = ["Policies", "Roles", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];
        let grants = json!(fields.map(|field| &token[field])).to_string();
        tokens.insert(grants, token["SecretID"].as_str().unwrap().to_owned());
    }
    tokens
}

/// The permissions that the server grants to a token.
fn granted(address: &str, secret: &str) -> Vec<Permission> {
    let check = |(resource, name, access): Permission| json!({"Resource": resource, "Segment": name, "Access": access});
    let checks: Value = permissions().into_iter().map(check).collect();
    let (_, verdicts) = ask(address, secret, "POST /v1/internal/acl/authorize", &checks);
    let verdicts = permissions().into_iter().zip(verdicts.as_array().unwrap());
    verdicts.filter(|(_, verdict)| verdict["Allow"] == true).map(|(permission, _)| permission).collect()
}

/// Asks the console's `who-may` about a permission, and returns the first cell of each row that lists a login.
fn listed_logins(address: &str, (resource, name, access): Permission) -> Vec<String> {
    let settings = Settings { address: address.into(), token: Some(ROOT.into()), ..Settings::default() };
    let argument = format!("{resource}:{access} {name}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let asking = async { inquiry::ask(&Client::new(&settings)?, Question::WhoMay, &argument, &Contexts::new()).await };
    let rows = runtime.block_on(asking).unwrap().rows;
    let logins = rows.into_iter().filter(|row| row.subject == Subject::None && row.mark == Mark::Warning);
    logins.map(|row| row.cells[0].clone()).collect()
}

fn compare_with_logins(default_policy: &str, key_access: &str) {
    let dir = scratch();
    let server = start(dir.path(), default_policy);
    let address = server.http();
    for name in LINKED {
        let rules = format!(r#"key "{name}" {{ policy = "{key_access}" }}"#);
        as_root(&address, "PUT /v1/acl/policy", &json!({"Name": name, "Rules": rules}));
        if !name.contains('/') {
            as_root(&address, "PUT /v1/acl/role", &json!({"Name": name, "Policies": [{"Name": name}]}));
        }
    }
    let issuer = Issuer::new("first");
    let config = json!({"JWTValidationPubKeys": [issuer.pem()], "ClaimMappings": {"a": "a", "b": "b"}});
    let mut runner = TestRunner::deterministic();
    let mut rules = Vec::new();
    let random = std::iter::repeat_with(|| binding_rule().new_tree(&mut runner).unwrap().current());
    for (number, mut rule) in fixed_rules().into_iter().chain(random.take(RANDOM_RULES)).enumerate() {
        let method = format!("m{number}");
        rule["AuthMethod"] = method.as_str().into();
        as_root(&address, "PUT /v1/acl/auth-method", &json!({"Name": method, "Type": "jwt", "Config": config}));
        as_root(&address, "PUT /v1/acl/binding-rule", &rule);
        rules.push((format!("a login by {method}"), rule));
    }
    let answers: Vec<_> = permissions().into_iter().map(|it| (it, listed_logins(&address, it))).collect();
    assert!(answers.iter().filter(|(_, listed)| !listed.is_empty()).count() > answers.len() / 3);
    let mut wrong = Vec::new();
    for (label, rule) in &rules {
        let tokens = log_in(&address, &issuer, rule);
        let of_some_login: BTreeSet<_> = tokens.values().flat_map(|secret| granted(&address, secret)).collect();
        for (permission, listed) in &answers {
            let is_granted = of_some_login.contains(permission);
            if listed.contains(label) != is_granted {
                wrong.push(format!("{permission:?} by {rule}: the server grants it: {is_granted}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn who_may_lists_exactly_the_logins_that_get_a_permission() {
    simulate!();
    compare_with_logins("deny", "write");
}

#[test]
fn who_may_lists_exactly_the_logins_that_keep_a_permission_of_the_default_policy() {
    simulate!();
    compare_with_logins("allow", "deny");
}

#[test]
fn the_author_of_a_removal_at_an_agent_is_the_token_that_asked_for_it() {
    simulate!();
    let dir = scratch();
    let server = start(dir.path(), "deny");
    let address = server.http();
    let [registrant, remover] = ["registrant", "remover"].map(|description| {
        let token = json!({"Description": description, "Policies": [{"Name": "global-management"}]});
        as_root(&address, "PUT /v1/acl/token", &token)["SecretID"].as_str().unwrap().to_owned()
    });
    let service = |name: &str| json!({"Name": name, "Check": {"TTL": "1h"}});
    for (token, path, body) in [
        (&registrant, "service/register", service("web")),
        (&registrant, "service/register", service("db")),
        (&registrant, "check/register", json!({"Name": "disk", "TTL": "1h"})),
        (&registrant, "maintenance?enable=true", Value::Null),
        (&remover, "service/deregister/web", Value::Null),
        (&remover, "service/register?replace-existing-checks", json!({"Name": "db"})),
        (&remover, "check/deregister/disk", Value::Null),
        (&remover, "maintenance?enable=false", Value::Null),
    ] {
        assert_eq!(ask(&address, token, &format!("PUT /v1/agent/{path}"), &body).0, 200, "{path}");
    }
    let removals = || {
        let recent = as_root(&address, "GET /v1/changes", &Value::Null);
        let deleted = recent["Changes"].as_array().unwrap().iter().filter(|change| change["Action"] == "deleted");
        deleted.map(|change| json!([change["Object"]["ID"], change["Author"]["Description"]])).collect::<Vec<_>>()
    };
    let are_all_listed = |removals: &Vec<Value>| {
        ["web", "service:db", "disk", "_node_maintenance"].iter().all(|id| removals.iter().any(|it| it[0] == *id))
    };
    eventually("the removals", removals, are_all_listed);
    assert!(removals().iter().all(|removal| removal[1] == "remover"), "{:?}", removals());
}
