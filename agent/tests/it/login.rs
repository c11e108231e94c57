//! Logins through a client, with our agents and HashiCorp's on either side.

use std::path::Path;
use std::time::Duration;

use agent_login::testing::Issuer;
use serde_json::{Value, json};

use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, eventually, http_request_with, scratch, simulate};
use crate::tls::succeeds;

pub(crate) const ROOT: &str = "7ad0e208-d312-b39d-37b0-cb5a6d97cd16";

fn acl() -> String {
    format!(
        r#"-hcl=primary_datacenter = "dc1" acl {{ enabled = true default_policy = "deny" tokens {{ master = "{ROOT}" }} }}"#
    )
}

pub(crate) fn ask(address: &str, token: &str, line: &str, body: &Value) -> (u16, Value) {
    let header = format!("X-Consul-Token: {token}\r\n");
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = http_request_with(address, line, &header, &body, Duration::from_secs(30)).unwrap();
    (answer.status, serde_json::from_str(&answer.body).unwrap_or(answer.body.into()))
}

#[track_caller]
pub(crate) fn as_root(address: &str, line: &str, body: &Value) -> Value {
    let (status, answer) = ask(address, ROOT, line, body);
    assert_eq!(status, 200, "{line}: {answer}");
    answer
}

pub(crate) fn wait_for_access_control(address: &str) {
    eventually("the first token", || ask(address, ROOT, "GET /v1/acl/token/self", &Value::Null), |it| it.0 == 200);
}

fn start(dir: &Path, more: &[&str]) -> Agent {
    let data = format!("-data-dir={}", dir.join("data").display());
    Agent::start(dir, &[&[&*acl(), &data, "-log-level=trace"], more].concat())
}

fn start_server(dir: &Path) -> Agent {
    let server = start(dir, &["-server", "-bootstrap", "-node=one"]);
    wait_for_access_control(&server.http());
    server
}

/// Creates the method `ci`, which makes the claim `app` of the team `a` a service identity.
pub(crate) fn set_up(address: &str) -> Issuer {
    wait_for_access_control(address);
    let issuer = Issuer::new("first");
    let config = json!({
        "JWTValidationPubKeys": [issuer.pem()], "JWTSupportedAlgs": ["ES256"], "BoundAudiences": ["consul.io"],
        "ClaimMappings": {"app": "app", "team": "team"},
    });
    as_root(
        address,
        "PUT /v1/acl/auth-method",
        &json!({"Name": "ci", "Type": "jwt", "MaxTokenTTL": "1h", "Config": config}),
    );
    let rule =
        json!({"AuthMethod": "ci", "Selector": "value.team == a", "BindType": "service", "BindName": "${value.app}"});
    as_root(address, "PUT /v1/acl/binding-rule", &rule);
    issuer
}

pub(crate) fn bearer(issuer: &Issuer, team: &str) -> String {
    issuer.sign(json!({"aud": "consul.io", "sub": "job", "app": "web", "team": team}))
}

pub(crate) fn log_in(address: &str, bearer: &str) -> (u16, Value) {
    ask(address, "", "POST /v1/acl/login", &json!({"AuthMethod": "ci", "BearerToken": bearer, "Meta": {"job": "7"}}))
}

/// Sets a method up, logs in, uses the token and logs out. Returns the bearer token.
pub(crate) fn whole_life(address: &str) -> String {
    let issuer = set_up(address);
    assert_eq!(as_root(address, "GET /v1/acl/auth-methods", &Value::Null)[0]["Type"], "jwt");
    assert_eq!(
        as_root(address, "GET /v1/acl/auth-method/ci", &Value::Null)["Config"]["BoundAudiences"],
        json!(["consul.io"])
    );
    assert_eq!(log_in(address, &bearer(&issuer, "b")).0, 403, "no rule matches");
    assert_eq!(log_in(address, &bearer(&Issuer::new("first"), "a")).0, 500, "another key");

    let bearer = bearer(&issuer, "a");
    let (status, token) = log_in(address, &bearer);
    assert_eq!(status, 200, "{token}");
    assert_eq!(
        json!([
            token["AuthMethod"],
            token["Local"],
            token["Description"],
            token["ServiceIdentities"],
            token["ExpirationTime"].is_string()
        ]),
        json!(["ci", true, r#"token created via login: {"job":"7"}"#, [{"ServiceName": "web"}], true])
    );
    let secret = token["SecretID"].as_str().unwrap();
    let register = |name: &str| ask(address, secret, "PUT /v1/agent/service/register", &json!({"Name": name})).0;
    assert_eq!((register("web"), register("db")), (200, 403));
    let listed = || as_root(address, "GET /v1/acl/tokens?authmethod=ci", &Value::Null).as_array().map_or(0, Vec::len);
    assert_eq!(listed(), 1);
    assert_eq!(ask(address, ROOT, "POST /v1/acl/logout", &Value::Null).0, 403, "no login has made it");
    assert_eq!(ask(address, secret, "POST /v1/acl/logout", &Value::Null).0, 200);
    assert_eq!(listed(), 0);

    assert_eq!(log_in(address, &bearer).0, 200);
    as_root(address, "DELETE /v1/acl/auth-method/ci", &Value::Null);
    assert_eq!((listed(), as_root(address, "GET /v1/acl/binding-rules", &Value::Null)), (0, json!([])));
    assert_eq!(log_in(address, &bearer).0, 403);
    bearer
}

#[test]
fn a_login_through_a_client_gets_what_its_rules_bind_and_is_never_logged() {
    simulate!();
    let of_server = scratch();
    let of_client = scratch();
    let server = start_server(of_server.path());
    let client = start(of_client.path(), &["-node=two", &format!("-retry-join={}", server.address)]);
    let bearer = whole_life(&client.http());
    let signature = bearer.rsplit('.').next().unwrap();
    assert!(!server.log().contains(signature) && !client.log().contains(signature));
}

#[test]
fn the_commands_set_a_method_up_and_log_in_and_out() {
    simulate!();
    let dir = scratch();
    let server = start_server(dir.path());
    let issuer = Issuer::new("first");
    let run = |line: &str, token: &str| {
        succeeds(dir.path(), line, &[("CONSUL_HTTP_ADDR", &server.http()), ("CONSUL_HTTP_TOKEN", token)])
    };
    let config = json!({"JWTValidationPubKeys": [issuer.pem()], "BoundAudiences": ["consul.io"], "ClaimMappings": {"app": "app"}});
    std::fs::write(dir.path().join("method.json"), config.to_string()).unwrap();
    std::fs::write(dir.path().join("bearer"), bearer(&issuer, "a") + "\n").unwrap();
    run("acl auth-method create -name ci -type jwt -config @method.json", ROOT);
    run(
        "acl binding-rule create -method ci -bind-type templated-policy -bind-name builtin/service -bind-vars name=${value.app}",
        ROOT,
    );
    run("login -method ci -bearer-token-file bearer -token-sink-file token -meta job=7", "");
    let secret = std::fs::read_to_string(dir.path().join("token")).unwrap();
    let shown = run("acl token read -self", &secret);
    assert!(shown.contains("Auth Method:") && shown.contains("builtin/service"), "{shown}");
    run("services register -name web", &secret);
    run("logout", &secret);
    assert_eq!(ask(&server.http(), &secret, "GET /v1/acl/token/self", &Value::Null).0, 403);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_client_logs_in_at_our_server() {
    let of_server = scratch();
    let of_client = scratch();
    let server = start_server(of_server.path());
    let client =
        RealConsul::client(&program(), of_client.path(), &[&acl(), &format!("-retry-join={}", server.address)]);
    whole_life(&client.address());
}

#[test]
#[ignore = "needs a real Consul"]
fn our_client_logs_in_at_a_genuine_server() {
    let dir = scratch();
    let server = RealConsul::start_with(&program(), &[&acl()]);
    whole_life(&start(dir.path(), &["-node=two", &format!("-retry-join={}", server.ip)]).http());
}

#[test]
#[ignore = "needs a real Consul"]
fn snapshots_carry_methods_rules_and_tokens_in_both_directions() {
    let dir = scratch();
    let start_real = || RealConsul::start_with(&program(), &[&acl()]);
    let old = start_real();
    let ours = start_server(dir.path());
    let new = start_real();
    let bearer = bearer(&set_up(&old.address()), "a");
    wait_for_access_control(&new.address());
    assert_eq!(log_in(&old.address(), &bearer).0, 200);
    for (tokens, from, to) in [(2, old.address(), ours.http()), (3, ours.http(), new.address())] {
        for (verb, address) in [("save", &from), ("restore", &to)] {
            succeeds(dir.path(), &format!("snapshot {verb} -token={ROOT} -http-addr={address} {tokens}.snap"), &[]);
        }
        eventually("a login", || log_in(&to, &bearer), |answer| answer.0 == 200);
        assert_eq!(as_root(&to, "GET /v1/acl/tokens?authmethod=ci", &Value::Null).as_array().unwrap().len(), tokens);
    }
}
