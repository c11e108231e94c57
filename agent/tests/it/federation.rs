//! Two datacenters with ACLs and TLS, of which either may be HashiCorp's.

use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::login::{ROOT, as_root, ask, wait_for_access_control, whole_life};
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, eventually, scratch};
use crate::tls::{STRICT, settings, succeeds};

const NONE: &Value = &Value::Null;

/// The arguments of the server of a datacenter. `dc1` is the primary; the other one joins it at `primary`.
fn arguments(dir: &Path, datacenter: &str, primary: Option<&str>) -> Vec<String> {
    if primary.is_none() {
        succeeds(dir, "tls ca create", &[]);
    }
    succeeds(dir, &format!("tls cert create -server -dc {datacenter}"), &[]);
    let tls = settings(dir, "server", STRICT).replace("/dc1-", &format!("/{datacenter}-"));
    let tokens = format!(r#"tokens {{ master = "{ROOT}" replication = "{ROOT}" }}"#);
    let acl = format!(r#"acl {{ enabled = true default_policy = "deny" enable_token_replication = true {tokens} }}"#);
    let own = [format!("-datacenter={datacenter}"), format!("-hcl={tls}\n{acl}\nprimary_datacenter = \"dc1\"")];
    own.into_iter().chain(primary.map(|address| format!("-retry-join-wan={address}"))).collect()
}

fn ours(dir: &Path, datacenter: &str, primary: Option<&str>) -> Agent {
    let (home, mut more) = (dir.join(datacenter), arguments(dir, datacenter, primary));
    std::fs::create_dir(&home).unwrap();
    more.extend(
        ["-server", "-bootstrap", "-node=one", &format!("-data-dir={}", home.join("data").display())].map(String::from),
    );
    let server = Agent::start(&home, &more.iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_access_control(&server.http());
    server
}

fn theirs(dir: &Path, datacenter: &str, primary: Option<&str>) -> RealConsul {
    let more = arguments(dir, datacenter, primary);
    let server = RealConsul::start_with(&program(), &more.iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_access_control(&server.address());
    server
}

fn write(address: &str, token: &Value, query: &str) -> u16 {
    ask(address, token["SecretID"].as_str().unwrap(), &format!("PUT /v1/kv/k{query}"), &json!(1)).0
}

fn wait_for_copy(secondary: &str, token: &Value) {
    let listed = || ask(secondary, ROOT, "GET /v1/acl/tokens", NONE).1.to_string();
    let status = || ask(secondary, "", "GET /v1/acl/replication", NONE).1;
    eventually("the first copy", status, |it| it["ReplicatedTokenIndex"].as_u64() > Some(0));
    eventually("the token in the secondary", listed, |list| list.contains(token["AccessorID"].as_str().unwrap()));
    eventually("its policy there", || write(secondary, token, ""), |status| *status == 200);
}

/// Creates a token that may write keys, through the secondary.
fn writer(secondary: &str) -> Value {
    let policy = json!({"Name": "keys", "Rules": r#"key_prefix "" { policy = "write" }"#});
    eventually("a policy", || ask(secondary, ROOT, "PUT /v1/acl/policy", &policy), |answer| answer.0 == 200);
    let token = as_root(secondary, "PUT /v1/acl/token", &json!({"Policies": [{"Name": "keys"}]}));
    wait_for_copy(secondary, &token);
    token
}

fn share_tokens(primary: &str, secondary: &str) {
    let token = writer(secondary);
    assert_eq!([write(primary, &token, "?dc=dc2"), write(secondary, &token, "?dc=dc1")], [200, 200]);
    let local = as_root(secondary, "PUT /v1/acl/token", &json!({"Local": true, "Policies": [{"Name": "keys"}]}));
    assert_eq!(
        [write(secondary, &local, ""), write(secondary, &local, "?dc=dc1"), write(primary, &local, "")],
        [200, 403, 403]
    );
    let of_primary = as_root(primary, "PUT /v1/acl/token", &json!({"Local": true, "Policies": [{"Name": "keys"}]}));
    assert_eq!([write(primary, &of_primary, ""), write(secondary, &of_primary, "")], [200, 403]);
    as_root(primary, &format!("DELETE /v1/acl/token/{}", token["AccessorID"].as_str().unwrap()), NONE);
    eventually("the revocation", || write(secondary, &token, ""), |status| *status == 403);
    assert_eq!(write(secondary, &local, ""), 200);
    assert!(as_root(secondary, "GET /v1/agent/connect/ca/leaf/web", NONE)["CertPEM"].is_string());
}

#[test]
fn a_secondary_shares_the_tokens_of_its_primary_and_has_logins() {
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    share_tokens(&primary.http(), &secondary.http());
    whole_life(&secondary.http());
}

#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_secondary_follows_our_primary() {
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = theirs(dir.path(), "dc2", Some(&primary.address));
    share_tokens(&primary.http(), &secondary.address());
}

#[test]
#[ignore = "needs a real Consul"]
fn our_secondary_follows_a_genuine_primary() {
    let dir = scratch();
    let primary = theirs(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.ip));
    share_tokens(&primary.address(), &secondary.http());
}

#[test]
fn a_secondary_serves_without_its_primary_and_is_not_emptied_by_an_empty_one() {
    let dir = scratch();
    let mut primary = ours(dir.path(), "dc1", None);
    let mut secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let (address, token) = (secondary.http(), writer(&secondary.http()));
    primary.stop(Signal::KILL);
    secondary.stop(Signal::KILL);
    secondary.restart();
    assert_eq!([write(&address, &token, ""), write(&address, &json!({"SecretID": "made-up"}), "")], [200, 403]);

    std::fs::remove_dir_all(dir.path().join("dc1/data")).unwrap();
    primary.restart();
    as_root(&address, &format!("PUT /v1/agent/join/{}?wan=1", primary.address), NONE);
    let cause = || as_root(&address, "GET /v1/acl/replication", NONE)["LastErrorMessage"].to_string();
    eventually("the refusal of the empty primary", cause, |cause| cause.contains("acl-replication-reset"));
    assert_eq!(write(&address, &token, ""), 200);
    std::fs::write(dir.path().join("dc2/data/acl-replication-reset"), "").unwrap();
    eventually("the ACLs of the new primary", || write(&address, &token, ""), |status| *status == 403);
}
