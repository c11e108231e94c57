//! Commands that Consul added or changed after 1.8, most of them on a server whose ACLs deny by default.

use std::collections::BTreeSet;

use agent_login::testing::Issuer;
use base64::Engine;
use serde_json::json;
use tempfile::TempDir;

use crate::support::single_server::{ACL, ROOT, client, run, server, server_with_acls};
use crate::support::{Agent, eventually, run_command, scratch, simulate};

/// Runs commands in a directory, whose file `token` is `CONSUL_HTTP_TOKEN_FILE`.
struct Shell {
    server: Agent,
    dir: TempDir,
}

impl Shell {
    fn start() -> Self {
        let dir = scratch();
        let shell = Self { server: server_with_acls(dir.path()), dir };
        shell.write("token", "root\n");
        shell
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.dir.path().join(name), text).expect("written");
    }

    /// Runs a command, asserts its exit code and that its output contains `expected`, and returns standard output and
    /// standard error together.
    #[track_caller]
    fn check(&self, line: &str, code: i32, expected: &str) -> String {
        let environment = [("CONSUL_HTTP_ADDR", &*self.server.http()), ("CONSUL_HTTP_TOKEN_FILE", "token")];
        let output = run_command(self.dir.path(), line.split(' '), &environment);
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.code() == Some(code) && text.contains(expected), "{line}: {}: {text}", output.status);
        text
    }
}

#[test]
fn the_token_of_a_flag_comes_before_the_file_of_the_environment() {
    simulate!();
    let shell = Shell::start();
    shell.write("token", "anonymous");
    shell.check("kv put -token=root k v", 0, "Success");
    shell.check("kv get -token=root -token-file=token k", 1, "lacks permission 'key:read'");
    shell.check("watch -type=services", 0, "{}");
}

#[test]
fn an_import_writes_its_keys_together_and_stops_at_the_one_that_is_refused() {
    simulate!();
    let shell = Shell::start();
    let write_export = |keys: &[String]| {
        let entries: Vec<_> = keys.iter().map(|key| json!({"key": key, "flags": 7, "value": "aGk="})).collect();
        shell.write("keys.json", &json!(entries).to_string());
    };
    let keys = |folder: &str| Vec::from_iter((0..150).map(|number| format!("{folder}/{number:03}")));
    let imported = |keys: &[String]| String::from_iter(keys.iter().map(|key| format!("Imported: {key}\n")));
    write_export(&keys("all"));
    shell.check("kv import @keys.json", 0, &imported(&keys("all")));
    let details = shell.check("kv get -recurse -detailed all/", 0, "hi");
    let indexes: BTreeSet<_> = details.lines().filter(|line| line.starts_with("ModifyIndex")).collect();
    assert_eq!((details.matches("all/").count(), indexes.len()), (150, 3));
    shell.write("rules.hcl", r#"key_prefix "" { policy = "write" } key "some/100" { policy = "read" }"#);
    shell.check("acl policy create -name=most -rules=@rules.hcl", 0, "most");
    let secret = "5e7a1c00-0000-4000-8000-000000000001";
    shell.check(&format!("acl token create -policy-name=most -secret={secret}"), 0, secret);
    write_export(&keys("some"));
    let output = shell.check(&format!("kv import -token={secret} @keys.json"), 1, "writing data for key some/100");
    assert!(output.starts_with(&imported(&keys("some")[..100])), "{output}");
    assert_eq!(shell.check("kv get -keys some/", 0, "some/099").lines().count(), 100);
}

#[test]
fn keys_are_created_by_check_and_set_and_listed_recursively() {
    simulate!();
    let shell = Shell::start();
    shell.check("kv put -cas -modify-index=0 a/b/c 1", 0, "Success");
    shell.check("kv put -cas a/b/c 2", 1, "key already exists");
    shell.check("kv get -keys -recurse a/", 0, "a/b/c\n");
    assert!(!shell.check("kv get -keys -recurse -detailed a/", 0, "ModifyIndex").contains("Value"));
    shell.check(r#"kv import -prefix=p [{"key":"/k"}]"#, 0, "Imported: p/k");
}

#[test]
fn a_restore_logs_its_progress() {
    simulate!();
    let shell = Shell::start();
    shell.check("snapshot save backup.snap", 0, "Saved");
    shell.check("snapshot restore backup.snap", 0, "Restored");
    eventually("the progress", || shell.server.log(), |log| log.contains("snapshot restore progress"));
}

#[test]
fn arguments_come_from_files() {
    simulate!();
    let shell = Shell::start();
    shell.check("acl set-agent-token default @token", 0, "successfully");
    assert_eq!(shell.server.put("/v1/kv/k", "v").status, 200);
    shell.write("filter", "Node == nobody\n");
    shell.check("catalog nodes -filter=@filter", 0, "No nodes match");
    shell.write("node.hcl", r#"TemplatedPolicy "builtin/node" { Name = "db" }"#);
    shell.check("acl templated-policy preview -file=node.hcl", 0, r#"node "db""#);
}

#[test]
fn flags_describe_a_socket_and_an_ipv6_address() {
    simulate!();
    let shell = Shell::start();
    shell.check("services register -name=db -socket=/run/db -tagged-address=wan=fd00::1", 0, "Registered");
    let service = shell.server.get(&format!("/v1/agent/service/db?{ROOT}")).json();
    assert_eq!(service["SocketPath"], "/run/db");
    assert_eq!(service["TaggedAddresses"]["wan"]["Address"], "fd00::1");
}

#[test]
fn new_roles_leave_the_policies_of_a_token_and_new_policies_its_roles() {
    simulate!();
    let shell = Shell::start();
    shell.check("acl role create -name=ops -policy-id=global-management", 0, "global-management");
    shell.check("acl policy create -name=team/read", 0, "team/read");
    shell.check("acl token update -id=anonymous -policy-name=team/read", 0, "team/read");
    shell.check("acl token update -id=anonymous -role-name=ops", 0, "team/read");
    assert!(!shell.check("acl token update -id=anonymous -policy-id=global-management", 0, "ops").contains("team/"));
}

#[test]
fn a_login_through_a_client_lasts_for_days_and_creates_the_folder_of_its_sink() {
    simulate!();
    let shell = Shell::start();
    let dir = scratch();
    let client = client(dir.path(), &shell.server, &[ACL]);
    let issuer = Issuer::new("a");
    shell.write("method", &json!({"JWTValidationPubKeys": [issuer.pem()]}).to_string());
    shell.write("jwt", &issuer.sign(json!({})));
    let login = format!("login -http-addr={} -method=m -bearer-token-file=jwt -token-sink-file=a/b/t", client.http());
    shell.check(&login, 1, r#"ACL not found: auth method "m" not found"#);
    shell.check("acl auth-method create -name=m -type=jwt -max-token-ttl=72h -config=@method", 0, "72h");
    shell.check("acl auth-method update -name=m -token-name-format=${value.none}", 1, "TokenNameFormat may only");
    shell.check("acl auth-method update -name=m -token-name-format=By-${auth_method_type}", 0, "By-");
    let create =
        "acl binding-rule create -method=m -bind-type=templated-policy -bind-name=builtin/node -bind-vars=name=a";
    let rule = shell.check(create, 0, "- Name: a");
    let id = rule.split_whitespace().nth(1).expect("its ID");
    shell.check(&format!("acl binding-rule update -id={id} -bind-type=service -bind-name=web"), 0, "web");
    shell.check(&login, 0, "");
    shell.check("acl token read -self -token-file=a/b/t", 0, "Expiration Time");
    shell.check("acl token list -format=json", 0, r#""Name": "By-jwt-"#);
    let secret = std::fs::read_to_string(shell.dir.path().join("a/b/t")).expect("the sink");
    shell.check(&format!("acl token list -http-addr={}", client.http()), 0, &secret);
}

#[test]
fn a_ca_has_the_given_name_and_cluster() {
    simulate!();
    let shell = Shell::start();
    shell.check("tls ca create -common-name=Example -cluster-id=AB-1", 0, "Saved");
    let pem = std::fs::read_to_string(shell.dir.path().join("consul-agent-ca.pem")).expect("the certificate");
    let body: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    let der = base64::engine::general_purpose::STANDARD.decode(body).expect("base64");
    assert!(["Example", "spiffe://ab-1.consul"].iter().all(|name| String::from_utf8_lossy(&der).contains(name)));
    shell.check("tls cert create -client -additional-dnsname= -additional-ipaddress=", 0, "Saved");
    shell.check("connect ca get-config", 0, r#""RootCertTTL": "87600h""#);
}

#[test]
fn the_bare_state_of_a_raft_snapshot_is_inspected() {
    let shell = Shell::start();
    shell.check("snapshot save a.snap", 0, "Saved");
    assert!(
        std::process::Command::new("tar")
            .args(["-xzf", "a.snap"])
            .current_dir(&shell.dir)
            .status()
            .expect("tar")
            .success()
    );
    let of_archive = shell.check("snapshot inspect a.snap", 0, "ACLToken");
    shell.check("snapshot inspect state.bin", 0, &of_archive);
    shell.write("meta.json", r#"{"Size": 1}"#);
    shell.check("snapshot decode state.bin", 1, "meta.json says 1");
}

#[test]
fn later_commands_and_flags_work() {
    simulate!();
    let dir = scratch();
    let server = server(dir.path(), &[]);
    let file = |name: &str| dir.path().join(name).display().to_string();
    run(&server, r#"kv import -prefix=app/ [{"key":"db/host","value":"YQ=="}]"#);
    run(&server, &format!("snapshot save -append-filename=status,dc {}", file("a.snap")));
    let saved = file("a-dc1-leader.snap");
    for (line, expected) in [
        (&*format!("snapshot inspect {saved}"), "\nKVS "),
        (&format!("snapshot inspect -kvdetails -kvfilter=app {saved}"), "\napp/db "),
        (&format!("snapshot inspect -format=json {saved}"), r#""Name": "KVS""#),
        (&format!("snapshot decode {saved}"), r#""Key":"app/db/host""#),
        ("members -filter=Name==one", "one "),
        ("members", "dc1  default    <all>"),
        (&format!("snapshot decode {saved}"), r#"{"Type":"SnapshotHeader","Data":{"Version":1,"#),
        ("operator autopilot state", "Optimistic Failure Tolerance: "),
        ("operator usage instances -all-datacenters", "Nodes\nDatacenter  Count\ndc1 "),
        ("troubleshoot ports -ports=8500,1", "is open.\nTCP: Port 1 on "),
        ("catalog datacenters -stale", "dc1"),
        ("watch -type=nodes -filter=Node==nobody", "[]"),
        ("info -format=json", r#""server": "true""#),
        ("operator autopilot state", "Status:          leader"),
        ("operator raft list-peers", "Trails Leader By"),
        ("operator usage instances", "Billable Service Instances Total: 0"),
    ] {
        let output = run(&server, line);
        assert!(output.contains(expected), "{line}: {output}");
    }
    let metrics = server.get("/v1/agent/metrics?format=prometheus").body;
    for series in
        [r#"consul_state_kv_entries{datacenter="dc1"} 1"#, r#"consul_api_http_count{method="PUT",path="v1_kv_"} 1"#]
    {
        assert!(metrics.contains(series), "{series}: {metrics}");
    }
}

#[test]
fn the_ai_block_of_a_service_is_kept_from_a_file_and_from_requests() {
    simulate!();
    let dir = scratch();
    let block = r#"ai { role = "ai-agent" agent { inference { specialization = ["code"] vendor = "" }
        rate_limits { tool_calls_per_minute = 5 } mcp { hitl { approval_timeout = "1m" } } } }"#;
    let agent = server(dir.path(), &[&format!("-hcl=service {{ name = \"file\" {block} }}")]);
    let ai = json!({"Role": "ai-agent", "Agent": {
        "Inference": {"Specialization": ["code"]},
        "RateLimits": {"ToolCallsPerMinute": 5},
        "MCP": {"HITL": {"ApprovalTimeout": "1m"}},
    }});
    let put = |path: &str, body: serde_json::Value| agent.put(path, &body.to_string()).status;
    assert_eq!(put("/v1/agent/service/register", json!({"Name": "agent", "AI": ai})), 200);
    let external = json!({"Node": "ext", "Address": "10.0.0.9", "Service": {"Service": "catalog", "AI": ai}});
    assert_eq!(put("/v1/catalog/register", external), 200);
    assert_eq!(put("/v1/agent/service/register", json!({"Name": "typo", "AI": {"Rolle": "x"}})), 400);
    for name in ["file", "agent", "catalog"] {
        let kept = || agent.get(&format!("/v1/health/service/{name}")).json()[0]["Service"]["AI"].clone();
        eventually(name, kept, |kept| *kept == ai);
        assert_eq!(agent.get(&format!("/v1/catalog/service/{name}")).json()[0]["ServiceAI"], ai);
    }
    assert_eq!(agent.get("/v1/agent/service/file").json()["AI"], ai);
}

#[test]
fn the_configuration_of_an_agent_has_its_bind_address() {
    simulate!();
    let dir = scratch();
    let agent = server(dir.path(), &[]);
    assert_eq!(agent.get("/v1/agent/self").json()["Config"]["BindAddr"], agent.address);
}
