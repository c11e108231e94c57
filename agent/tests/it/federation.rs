//! Two datacenters with ACLs and TLS, of which either may be HashiCorp's.

use std::path::Path;
use std::time::Duration;

use agent_commands::{COMMANDS, Entry, Target};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::dns::{lines, questions};
use crate::login::{ROOT, as_root, ask, bearer, log_in, set_up, wait_for_access_control, whole_life};
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, eventually, scratch, simulate, within};
use crate::tls::{STRICT, run, settings, start_client, succeeds};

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
    let more = "primary_datacenter = \"dc1\"\nconnect { enabled = true }\nauto_encrypt { allow_tls = true }";
    let own = [format!("-datacenter={datacenter}"), format!("-hcl={tls}\n{acl}\n{more}")];
    own.into_iter().chain(primary.map(|address| format!("-retry-join-wan={address}"))).collect()
}

pub(crate) fn ours(dir: &Path, datacenter: &str, primary: Option<&str>) -> Agent {
    let home = dir.join(datacenter);
    let mut more = arguments(dir, datacenter, primary);
    std::fs::create_dir(&home).unwrap();
    more.extend(
        ["-server", "-ui", "-bootstrap", "-node=one", &format!("-data-dir={}", home.join("data").display())]
            .map(String::from),
    );
    let server = Agent::start(&home, &more.iter().map(String::as_str).collect::<Vec<_>>());
    wait_for_access_control(&server.http());
    server
}

pub(crate) fn theirs(dir: &Path, datacenter: &str, primary: Option<&str>) -> RealConsul {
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
pub(crate) fn writer(secondary: &str) -> Value {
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
    // A Consul secondary gets its intermediate certificate only some time after the join.
    let leaf = || ask(secondary, ROOT, "GET /v1/agent/connect/ca/leaf/web", NONE).1;
    eventually("a certificate", leaf, |leaf| leaf["CertPEM"].is_string());
}

fn command(dir: &Path, address: &str, line: &str) -> String {
    succeeds(dir, line, &[("CONSUL_HTTP_ADDR", address), ("CONSUL_HTTP_TOKEN", ROOT)])
}

/// Checks that a snapshot restore in the primary datacenter also revokes, in the secondary, the permissions that a
/// policy, a role and a token gained after the snapshot.
fn follow_a_restore(dir: &Path, primary: &str, secondary: &str) {
    let policy = as_root(primary, "PUT /v1/acl/policy", &json!({"Name": "later"}));
    let role = as_root(primary, "PUT /v1/acl/role", &json!({"Name": "later"}));
    let tokens = [json!({"Policies": [{"Name": "later"}]}), json!({"Roles": [{"Name": "later"}]}), json!({})];
    let tokens = tokens.map(|token| as_root(primary, "PUT /v1/acl/token", &token));
    command(dir, primary, "snapshot save primary.snap");
    for (kind, id, body) in [
        ("policy", &policy["ID"], json!({"Name": "later", "Rules": r#"key "k" { policy = "write" }"#})),
        ("role", &role["ID"], json!({"Name": "later", "Policies": [{"Name": "keys"}]})),
        ("token", &tokens[2]["AccessorID"], json!({"Policies": [{"Name": "keys"}]})),
    ] {
        as_root(primary, &format!("PUT /v1/acl/{kind}/{}", id.as_str().unwrap()), &body);
    }
    let writes = || tokens.each_ref().map(|token| write(secondary, token, ""));
    eventually("the grants", writes, |statuses| *statuses == [200; 3]);
    command(dir, primary, "snapshot restore primary.snap");
    eventually("the restored ACLs", writes, |statuses| *statuses == [403; 3]);
}

#[test]
fn a_restore_in_a_secondary_revives_nothing_that_the_primary_has_revoked() {
    simulate!();
    let dir = scratch();
    let mut primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let address = secondary.http();
    let create = |is_local: bool| {
        as_root(&address, "PUT /v1/acl/token", &json!({"Local": is_local, "Policies": [{"Name": "global-management"}]}))
    };
    let without_rules = writer(&address);
    let revoked = create(false);
    let local = create(true);
    wait_for_copy(&address, &revoked);
    command(dir.path(), &address, "snapshot save secondary.snap");
    command(dir.path(), &address, "acl policy delete -name keys");
    for token in [&revoked, &local] {
        as_root(&address, &format!("DELETE /v1/acl/token/{}", token["AccessorID"].as_str().unwrap()), NONE);
    }
    let tokens = [without_rules, revoked, create(false), local, create(true)];
    let writes = || tokens.each_ref().map(|token| write(&address, token, ""));
    eventually("the changes", writes, |statuses| *statuses == [403, 403, 200, 403, 200]);
    primary.stop(Signal::KILL);
    command(dir.path(), &address, "snapshot restore secondary.snap");
    assert_eq!(writes(), [403, 403, 200, 200, 403], "only local tokens are restored");
}

#[test]
fn an_auth_method_is_changed_in_the_named_datacenter_and_takes_only_its_own_tokens_along() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let address = primary.http();
    writer(&secondary.http());
    let issuer = set_up(&address);
    let mut method = as_root(&address, "GET /v1/acl/auth-method/ci", NONE);
    as_root(&address, "PUT /v1/acl/auth-method?dc=dc2", &method);
    command(dir.path(), &address, "acl binding-rule create -datacenter dc2 -method ci -bind-name web");
    method["TokenLocality"] = "global".into();
    as_root(&address, "PUT /v1/acl/auth-method/ci", &method);
    let global = log_in(&address, &bearer(&issuer, "a")).1;
    let local = log_in(&secondary.http(), &bearer(&issuer, "a")).1;
    let status =
        |token: &Value| ask(&secondary.http(), token["SecretID"].as_str().unwrap(), "GET /v1/acl/token/self", NONE).0;
    eventually("both tokens", || [&global, &local].map(status), |statuses| *statuses == [200, 200]);
    command(dir.path(), &address, "acl auth-method delete -name ci -datacenter dc2");
    assert_eq!([&global, &local].map(status), [200, 403]);
    assert_eq!(as_root(&address, "GET /v1/acl/binding-rules", NONE).as_array().unwrap().len(), 1);
    assert_eq!(as_root(&address, "GET /v1/operator/usage?global", NONE)["Usage"]["dc2"]["Nodes"], 1);
    let roots = |address: &str, query| as_root(address, &format!("GET /v1/agent/connect/ca/roots{query}"), NONE);
    assert_ne!(roots(&address, ""), roots(&address, "?dc=dc2"));
}

/// The commands that take `-datacenter`.
fn commands_for_servers(entries: &[Entry]) -> Vec<&'static str> {
    let paths = |entry: &Entry| match entry {
        Entry::Group(group) => commands_for_servers(group.commands),
        Entry::Command(command) if command.target == Target::Servers => vec![command.path],
        Entry::Command(_) => Vec::new(),
    };
    entries.iter().flat_map(paths).collect()
}

fn least_arguments(command: &str) -> &'static str {
    match command.split(' ').collect::<Vec<_>>()[..] {
        [.., "list"] => "",
        ["acl", "auth-method", "create"] => "-name x -type jwt",
        ["acl", "binding-rule", "create"] => "-method x -bind-name x",
        ["acl", "role", "create"] => "-name x -service-identity x",
        ["acl", "token", "create"] => "-service-identity x",
        ["acl", "templated-policy", _] => "-name builtin/dns",
        ["acl", "auth-method", _] | ["acl", "policy", "create"] | ["services", "register"] => "-name x",
        ["acl", _, _] | [.., "deregister" | "remove-peer"] => "-id 0000000a-0000-0000-0000-000000000000",
        ["connect", "ca", "set-config"] => "-config-file object.json",
        ["kv", "import"] => r#"[{"key":"k","value":""}]"#,
        ["kv", "restore"] => "-index 1 k",
        ["kv", _] | ["exec"] | ["snapshot", "save"] => "true",
        ["lock"] => "k true",
        ["login"] => "-method x -bearer-token-file object.json -token-sink-file sink",
        ["snapshot", "restore"] => "own.snap",
        _ => "",
    }
}

#[test]
fn each_command_obeys_or_refuses_another_datacenter() {
    simulate!();
    let dir = scratch();
    let server = ours(dir.path(), "dc1", None);
    std::fs::write(dir.path().join("object.json"), "{}").unwrap();
    command(dir.path(), &server.http(), "snapshot save own.snap");
    let mut wrong = Vec::new();
    // Some commands are exempt: a watch reports the error and retries forever, services and tokens go to the agent
    // itself, and all datacenters have the same list of datacenters.
    let exempt = ["watch", "services register", "services deregister", "acl set-agent-token", "catalog datacenters"];
    for path in commands_for_servers(COMMANDS).into_iter().filter(|path| !exempt.contains(path)) {
        let line =
            format!("{path} -http-addr {} -token {ROOT} -datacenter far {}", server.http(), least_arguments(path));
        let output = run(dir.path(), &line, &[]);
        let error = String::from_utf8_lossy(&output.stderr);
        // Commands that read keys print only the HTTP status, without the cause.
        let causes = ["No path to datacenter", "not forwarded to datacenter", "response code: 500\n"];
        let has_cause = causes.iter().any(|cause| error.contains(cause));
        if output.status.success() || !has_cause {
            wrong.push(format!("{path}: {error}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_secondary_shares_the_tokens_of_its_primary_and_has_logins() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    share_tokens(&primary.http(), &secondary.http());
    let kept = || crate::replaced_state::kept_files(&dir.path().join("dc2"));
    assert_eq!(kept().len(), 0, "a revocation is no reason to keep a state");
    follow_a_restore(dir.path(), &primary.http(), &secondary.http());
    eventually("the state from before the primary went back", kept, |files| files.len() == 1);
    whole_life(&secondary.http());
    let status = || as_root(&secondary.http(), "GET /v1/acl/replication", NONE)["ReplicatedTokenIndex"].as_u64();
    let newest = || primary.get(&format!("/v1/acl/tokens?token={ROOT}")).index();
    eventually("no lag", || (status(), newest()), |(replicated, newest)| newest.is_some() && replicated >= newest);
    let page = secondary.get("/ui/dc2/datacenters").body;
    assert!(page.contains("replicates dc1") && page.contains(&format!("leader {}:8300", primary.address)), "{page}");
}

#[test]
fn the_only_server_of_a_new_secondary_registers_itself_soon_after_it_reaches_the_primary() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let home = dir.path().join("dc2");
    std::fs::create_dir(&home).unwrap();
    let own = format!(r#"-hcl=acl {{ tokens {{ agent = "{ROOT}" }} }} service {{ name = "web" token = "{ROOT}" }}"#);
    let mut more = arguments(dir.path(), "dc2", Some(&primary.address));
    more.retain(|argument| !argument.starts_with("-retry-join-wan"));
    more.extend(["-server", "-bootstrap", "-node=one", &own].map(String::from));
    more.push(format!("-data-dir={}", home.join("data").display()));
    let secondary = Agent::start(&home, &more.iter().map(String::as_str).collect::<Vec<_>>());
    secondary.wait_for_leader();
    // The first syncs find no token.
    std::thread::sleep(Duration::from_secs(2));
    as_root(&primary.http(), &format!("PUT /v1/agent/join/{}?wan=1", secondary.address), NONE);
    let node = || ask(&secondary.http(), ROOT, "GET /v1/catalog/node/one", NONE).1;
    let is_whole = |it: &Value| it["Services"]["web"].is_object() && it["Node"]["TaggedAddresses"]["wan"].is_string();
    within(Duration::from_secs(5), "its service and addresses", node, is_whole);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_secondary_follows_our_primary() {
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = theirs(dir.path(), "dc2", Some(&primary.address));
    share_tokens(&primary.http(), &secondary.address());
    follow_a_restore(dir.path(), &primary.http(), &secondary.address());
}

#[test]
#[ignore = "needs a real Consul"]
fn our_secondary_follows_a_genuine_primary() {
    let dir = scratch();
    let primary = theirs(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.ip));
    share_tokens(&primary.address(), &secondary.http());
    let instance = json!({"Node": "ext", "Address": "127.0.0.1", "Service": {"ID": "web1", "Service": "web"}});
    as_root(&secondary.http(), "PUT /v1/catalog/register?dc=dc1", &instance);
    let rules = r#"service "web" { policy = "read" } node "ext" { policy = "read" }"#;
    as_root(&primary.address(), "PUT /v1/acl/policy", &json!({"Name": "web", "Rules": rules}));
    let token = as_root(&primary.address(), "PUT /v1/acl/token", &json!({"Policies": [{"Name": "web"}]}));
    let read = |line| ask(&secondary.http(), token["SecretID"].as_str().unwrap(), line, NONE);
    assert_eq!(read("GET /v1/catalog/node-services/ext?dc=dc1").1["Services"][0]["ID"], "web1");
    assert_eq!(read("GET /v1/catalog/node/none?dc=dc1"), (200, Value::Null));
}

#[test]
fn a_secondary_serves_without_its_primary_and_is_not_emptied_by_an_empty_one() {
    simulate!();
    let dir = scratch();
    let mut primary = ours(dir.path(), "dc1", None);
    let mut secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let address = secondary.http();
    let token = writer(&secondary.http());
    primary.stop(Signal::KILL);
    secondary.stop(Signal::KILL);
    secondary.restart();
    assert_eq!([write(&address, &token, ""), write(&address, &json!({"SecretID": "made-up"}), "")], [200, 403]);

    std::fs::remove_dir_all(dir.path().join("dc1/data")).unwrap();
    primary.restart();
    as_root(&address, &format!("PUT /v1/agent/join/{}?wan=1", primary.address), NONE);
    let cause = || as_root(&address, "GET /v1/acl/replication", NONE)["LastErrorMessage"].to_string();
    eventually("the refusal of the empty primary", cause, |cause| cause.contains("acl-replication-reset"));
    let of_empty = as_root(&primary.http(), "PUT /v1/acl/token", &json!({"Policies": [{"Name": "global-management"}]}));
    assert_eq!([write(&address, &token, ""), write(&address, &of_empty, "")], [200, 403]);
    std::fs::write(dir.path().join("dc2/data/acl-replication-reset"), "").unwrap();
    eventually("the ACLs of the new primary", || write(&address, &token, ""), |status| *status == 403);
}

#[test]
fn a_logout_in_a_secondary_ends_a_global_token_everywhere() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let issuer = set_up(&primary.http());
    let mut method = as_root(&primary.http(), "GET /v1/acl/auth-method/ci", NONE);
    method["TokenLocality"] = "global".into();
    as_root(&primary.http(), "PUT /v1/acl/auth-method/ci", &method);
    let (_, token) = log_in(&primary.http(), &bearer(&issuer, "a"));
    let status = |agent: &Agent, line| ask(&agent.http(), token["SecretID"].as_str().unwrap(), line, NONE).0;
    writer(&secondary.http());
    assert_eq!(status(&secondary, "POST /v1/acl/logout"), 200);
    assert_eq!(status(&primary, "GET /v1/acl/token/self"), 403);
}

#[test]
fn two_datacenters_that_name_each_other_as_primary_refuse_changes() {
    simulate!();
    let dir = scratch();
    let start = |own: &str, other: &str, more: &str| {
        let home = dir.path().join(own);
        let acl = format!(r#"-hcl=primary_datacenter = "{other}" acl {{ enabled = true }}"#);
        std::fs::create_dir(&home).unwrap();
        Agent::start(&home, &["-dev", &format!("-datacenter={own}"), &acl, more])
    };
    let one = start("dc1", "dc2", "-node=one");
    let _two = start("dc2", "dc1", &format!("-retry-join-wan={}", one.address));
    let refusal = || one.put("/v1/acl/policy", r#"{"Name":"p"}"#).body;
    eventually("the cause", refusal, |text| text.contains("dc2 is not the primary datacenter: it names dc1"));
}

#[test]
fn a_client_of_a_secondary_gets_its_certificate_there_and_runs_commands_from_the_primary() {
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let token = writer(&secondary.http());
    let settings = format!(
        r#"-hcl=datacenter = "dc2" primary_datacenter = "dc1" disable_remote_exec = false ca_file = {:?}
        verify_outgoing = true verify_server_hostname = true auto_encrypt {{ tls = true }}
        acl {{ enabled = true default_policy = "deny" tokens {{ agent = "{ROOT}" }} }}"#,
        dir.path().join("consul-agent-ca.pem")
    );
    let client = start_client(dir.path(), "far", &secondary, &settings);
    eventually("a write through the client", || write(&client.http(), &token, "?dc=dc1"), |status| *status == 200);
    let near = start_client(dir.path(), "near", &primary, &settings.replace("dc2", "dc1").replace("= false", "= true"));
    eventually("the token at the other one", || ask(&near.http(), ROOT, "GET /v1/agent/self", NONE).0, |it| *it == 200);
    let environment = [("CONSUL_HTTP_ADDR", &*near.http()), ("CONSUL_HTTP_TOKEN", ROOT)];
    let output = succeeds(dir.path(), "exec -datacenter dc2 -wait-repl 1s -wait 5s echo hello", &environment);
    assert!(output.contains("far: hello") && output.contains("1 / 1 node(s) completed"), "{output}");
}

#[test]
fn a_query_fails_over_to_its_targets() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let instance = json!({"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}});
    as_root(&primary.http(), "PUT /v1/catalog/register", &instance);
    let targets = json!([{"Datacenter": "unknown"}, {"Datacenter": "dc1"}]);
    let query = json!({"Name": "q", "Service": {"Service": "web", "Failover": {"Targets": targets}}});
    let create = || ask(&secondary.http(), ROOT, "POST /v1/query", &query);
    eventually("the query, once the primary has resolved the token", create, |answer| answer.0 == 200);
    let execute = || ask(&secondary.http(), ROOT, "GET /v1/query/q/execute", NONE).1;
    eventually("the instance", execute, |found| found["Nodes"][0]["Node"]["Node"] == "n" && found["Failovers"] == 1);
}

#[test]
fn the_names_above_those_of_another_datacenter_exist() {
    simulate!();
    let dir = scratch();
    let primary = ours(dir.path(), "dc1", None);
    let _secondary = ours(dir.path(), "dc2", Some(&primary.address));
    let dns = format!("{}:8600", primary.address).parse().unwrap();
    let answer = |name: &str| lines(&questions(&format!("{name} A"))[0].of(dns)).remove(0);
    for name in ["dc2.consul", "service.dc2.consul", "_tcp.service.dc2.dc.consul"] {
        eventually(name, || answer(name), |line| line.starts_with("NoError"));
        assert!(answer(&name.replace("dc2", "dc3")).starts_with("NXDomain"), "{name}");
    }
}
