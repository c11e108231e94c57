//! `console export`, `console plan` and `console apply` on whole agents.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use agent_simulator::simulate;
use console_directory::declaration::Declaration;
use console_directory::proposal::Proposal;
use console_directory::scope::Scope;
use console_plan::journal::Journal;
use serde_json::{Value, json};
use shared_client::{Client, Settings};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::pseudo_terminal::Launch;
use crate::pty::run_without_terminal;

const AUTH_METHOD: &str = r#"{"Name": "sso", "Type": "jwt", "Config": {"JWTValidationPubKeys": ["-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEEVs/o5+uQbTjL3chynL4wXgUg2R9\nq9UU8I5mEovUf86QZ7kOBIjJwqnzD1omageEHWwHdBO6B+dFabmdT9POxg==\n-----END PUBLIC KEY-----"]}}"#;

/// Runs `VERB DIRECTORY FLAGS…`, and compares the exit code and parts of the output.
#[track_caller]
pub(crate) fn check(agent: &DevAgent, root: &Path, line: &str, code: i32, parts: &[&str]) -> String {
    let mut words: Vec<&str> = line.split(' ').collect();
    words.insert(1, root.to_str().expect("UTF-8"));
    let (status, output) = agent.run(&words);
    assert_eq!(status, Some(code), "{output}");
    for part in parts {
        assert!(output.contains(part), "no {part:?} in\n{output}");
    }
    output
}

fn root(agent: &DevAgent) -> PathBuf {
    agent.directory.path().join("cluster")
}

fn put(agent: &DevAgent, path: &str, body: &Value) -> Value {
    agent.put(path, &body.to_string())
}

/// Returns the flag with the secret of a token that has these rules.
fn token(agent: &DevAgent, name: &str, rules: &str) -> String {
    put(agent, "acl/policy", &json!({"Name": name, "Rules": rules}));
    let token = put(agent, "acl/token", &json!({"Description": format!("{name} job"), "Policies": [{"Name": name}]}));
    format!("--token={}", token["SecretID"].as_str().expect("a secret"))
}

pub(crate) fn write(root: &Path, path: &str, content: &str) {
    fs::create_dir_all(root.join(path).parent().expect("a folder")).expect("created");
    fs::write(root.join(path), content).expect("written");
}

#[test]
fn a_directory_is_exported_edited_and_applied_also_to_an_empty_cluster() {
    simulate!();
    let agent = DevAgent::start(r#"datacenter = "fra""#);
    let root = root(&agent);
    let set = |key| json!({"KV": {"Verb": "set", "Key": key, "Value": "/wA=", "Flags": 5}});
    put(&agent, "txn", &json!(["app/..", "app//", "../x", "app/old", "app"].map(set)));
    token(&agent, "web", "key \"a\" {\n  policy = \"read\"\n}\n");
    agent.put("acl/auth-method", AUTH_METHOD);
    check(&agent, &root, "export", 0, &["keys 5, policies 1, roles 0"]);
    check(&agent, &root, "plan --prune", 0, &["nothing to change in fra"]);

    write(&root, "policies/web.hcl", "key \"a\" {\n  policy = \"write\"\n}\n");
    write(&root, "policies/new.hcl", "operator = \"read\"\n");
    write(&root, "roles/ops.json", r#"{"Policies": ["web", "new"], "ServiceIdentities": [{"ServiceName": "db"}]}"#);
    write(&root, "binding-rules/sso.json", r#"[{"BindType": "role", "BindName": "ops"}]"#);
    write(&root, "queries/db.json", r#"{"Service": {"Service": "db"}}"#);
    write(&root, "keys/app/url", "db:5432");
    check(&agent, &root, "plan", 2, &["~ policy web", "affected tokens (1): web job", "5 to create, 1 to change"]);
    check(&agent, &root, "apply", 1, &["needs --yes"]);
    check(&agent, &root, "apply --yes --read-only", 1, &["read-only"]);
    check(&agent, &root, "apply --yes", 0, &["applied 6 of 6"]);
    check(&agent, &root, "plan --prune", 0, &[]);

    let query = format!("query/{}", agent.get("query").expect("queries")[0]["ID"].as_str().expect("an ID"));
    put(&agent, &query, &json!({"Name": "db", "Token": "s3cret", "Service": {"Service": "old"}}));
    let writer = token(&agent, "queries", r#"query_prefix "" { policy = "write" }"#);
    check(&agent, &root, &format!("apply --yes --kind=queries {writer}"), 1, &["would lose its token"]);
    check(&agent, &root, "apply --yes --prune", 0, &["- policy queries", "~ query db"]);
    assert_eq!(agent.get(&query).expect("the query")[0]["Token"], "s3cret");
    check(&agent, &root, "export", 0, &[]);
    assert!(!fs::read_to_string(root.join("queries/db.json")).expect("a file").contains("s3cret"));

    let empty = DevAgent::start("");
    check(&empty, &root, "apply --yes", 1, &["lacks the auth method \"sso\""]);
    empty.put("acl/auth-method", AUTH_METHOD);
    check(&empty, &root, "apply --yes", 0, &["applied 11 of 11", "query db was exported without its token"]);
    check(&empty, &root, "export", 0, &["keys 6, policies 2, roles 1, binding-rules 1, queries 1; 1 file written"]);

    // The servers merge two identities of one service, so the stored role differs from its file.
    let twice = json!([{"ServiceName": "a", "Datacenters": ["x"]}, {"ServiceName": "a", "Datacenters": ["y"]}]);
    write(&root, "roles/twice.json", &json!({"ServiceIdentities": twice}).to_string());
    check(&empty, &root, "apply --yes", 1, &["has not kept all fields of role twice"]);
}

#[test]
fn a_change_by_somebody_else_stops_the_plan() {
    let agent = DevAgent::start("");
    let root = root(&agent);
    agent.put("kv/app/url", "old");
    check(&agent, &root, "export", 0, &[]);
    write(&root, "keys/app/url", "mine");
    write(&root, "policies/new.hcl", "");
    let plan: Value = serde_json::from_str(&check(&agent, &root, "plan --json", 2, &[])).expect("JSON");
    let ask = |question: &str| {
        let arguments = &["apply", "cluster", "--addr", &agent.address];
        let environment = &[("CONSUL_HTTP_TOKEN", TOKEN)];
        let console = Launch { arguments, environment, star_width: 1, directory: agent.directory.path() }.run();
        console.wait_for_text(question);
        console
    };
    let mut console = ask("Apply to dc1? [y/N]");
    agent.put("kv/app/url", "theirs");
    console.press("y\r");
    assert_eq!(console.wait_for_exit(), 2);
    check(&agent, &root, &format!("apply --yes --plan={}", plan["id"].as_str().expect("an ID")), 2, &["changed since"]);
    assert_eq!(agent.value("app/url").as_deref(), Some("theirs"));
    assert_eq!(agent.get("acl/policy/name/new"), None);
    let mut console = ask("Apply to dc1? [y/N]");
    console.press("y\r");
    assert_eq!((console.wait_for_exit(), agent.value("app/url").as_deref()), (0, Some("mine")));
}

#[test]
fn a_policy_is_compared_just_before_its_write_or_deletion() {
    simulate!();
    let agent = DevAgent::start("");
    let root = root(&agent);
    let policy = put(&agent, "acl/policy", &json!({"Name": "web"}));
    let path = format!("acl/policy/{}", policy["ID"].as_str().expect("an ID"));
    check(&agent, &root, "export", 0, &[]);
    let settings = Settings { address: agent.address.clone(), token: Some(TOKEN.into()), ..Settings::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let client = runtime.block_on(async { Client::new(&settings) }).expect("valid settings");
    let apply_after_change = |description: &str| {
        let declaration = Declaration::read(&root, Scope::default(), None).expect("valid files");
        let proposal = runtime.block_on(Proposal::make(&client, &declaration, true)).expect("a plan");
        put(&agent, &path, &json!({"Name": "web", "Description": description}));
        let store = proposal.store(&client).expect("in reach");
        let mut journal = Journal::new(proposal.plan.clone());
        let outcome =
            runtime.block_on(console_client::plan::apply(&store, &mut journal, &mut |_| ControlFlow::Continue(())));
        assert!(outcome.expect_err("a conflict").to_string().contains("policy web: not written: somebody else"));
        assert_eq!(runtime.block_on(store.refused_steps(&journal)), None);
        assert_eq!(agent.get(&path).expect("the policy")["Description"], description);
    };
    write(&root, "policies/web.hcl", "acl = \"read\"");
    apply_after_change("first");
    fs::remove_file(root.join("policies/web.hcl")).expect("removed");
    apply_after_change("second");
}

#[test]
fn a_token_that_loses_its_access_is_warned_and_loses_it_last() {
    simulate!();
    let agent = DevAgent::start("");
    let root = root(&agent);
    let own = token(&agent, "admin", "acl = \"write\"\nkey_prefix \"\" { policy = \"write\" }");
    check(&agent, &root, "export --kind=policies --folder=app", 0, &[]);
    write(&root, "policies/admin.hcl", "acl = \"write\"\nkey_prefix \"\" { policy = \"write\" }\noperator = \"read\"");
    assert!(!check(&agent, &root, &format!("plan {own}"), 2, &["your own token is affected"]).contains("lose"));
    write(&root, "policies/admin.hcl", "acl = \"read\"");
    write(&root, "policies/later.hcl", "");
    write(&root, "keys/app/url", "x");
    check(&agent, &root, &format!("apply --yes {own}"), 0, &["the token in use would lose acl:write", "3 of 3"]);
}

#[test]
fn a_token_that_reads_a_part_misleads_neither_export_nor_prune() {
    simulate!();
    let agent = DevAgent::start("");
    let root = root(&agent);
    agent.put("kv/app/url", "x");
    agent.put("kv/other/url", "x");
    let narrow = token(&agent, "app", r#"key_prefix "app/" { policy = "write" }"#);
    check(&agent, &root, &format!("export {narrow}"), 1, &["read the policies", "--kind"]);
    check(&agent, &root, &format!("export --kind=keys {narrow}"), 2, &["ACLs hide keys", "exported only keys 1"]);
    check(&agent, &root.with_extension("app"), &format!("export --folder=app {narrow}"), 0, &["exported keys 1"]);
    check(
        &agent,
        &root.with_extension("none"),
        &format!("export --folder=other {narrow}"),
        2,
        &["exported only keys 0"],
    );
    check(&agent, &root, "apply --yes --prune", 1, &["would delete key other/url"]);
    check(&agent, &root, "export", 0, &["keys 2"]);
    check(&agent, &root, &format!("plan {narrow}"), 1, &["key other/url: the token may not read it"]);
    check(&agent, &root, &format!("plan --prune --folder=app {narrow}"), 0, &[]);
    agent.request("txn", Some(r#"[{"KV": {"Verb": "delete", "Key": "app/url"}}]"#));
    check(&agent, &root, &format!("export {narrow}"), 2, &["stay as they are: key app/url, key other/url"]);
    assert!(root.join("keys/app/url").exists());
    let output = check(&agent, &root, &format!("export --folder=app {narrow}"), 0, &["removed keys/app/url"]);
    assert!(root.join("keys/other/url").exists(), "{output}");
    assert!(!check(&agent, &root, "plan --token=unknown", 1, &["ACL not found"]).contains("--kind"));
}

#[test]
fn a_renamed_policy_names_its_losers_and_a_refused_value_its_file() {
    simulate!();
    let agent = DevAgent::start("");
    let root = root(&agent);
    token(&agent, "web", "");
    put(&agent, "acl/role", &json!({"Name": "ops", "Policies": [{"Name": "web"}]}));
    check(&agent, &root, "export", 0, &[]);
    write(&root, "keys/big", &"x".repeat(600_000));
    write(&root, "keys/a", "x");
    check(&agent, &root, "plan", 1, &["key big: its value has 600000 bytes, and the agent accepts 524288"]);
    let writer = token(&agent, "keys", r#"key_prefix "" { policy = "write" }"#);
    let advice = format!("correct {},", root.join("keys/big").display());
    check(
        &agent,
        &root,
        &format!("apply --yes --kind=keys {writer}"),
        1,
        &["above the default", "applied 0 of 2", &advice],
    );

    fs::rename(root.join("policies/web.hcl"), root.join("policies/shop.hcl")).expect("renamed");
    let losses = ["tokens that lose this policy (1): web job", "roles that lose this policy (1): ops"];
    assert!(!check(&agent, &root, "plan --prune --kind=policies", 2, &losses).contains("depends on it"));
}

#[test]
fn the_file_of_kv_export_is_pruned_only_in_a_named_folder() {
    simulate!();
    let agent = DevAgent::start("");
    let file = agent.directory.path().join("keys.json");
    fs::write(&file, r#"[{"key": "app/url", "flags": 3, "value": "bmV3"}]"#).expect("written");
    agent.put("kv/app/old", "x");
    agent.put("kv/other", "x");
    check(&agent, &file, "plan", 2, &["+ key app/url", "flags: 0, then 3", "+ new"]);
    check(&agent, &file, "plan --prune", 1, &["--folder"]);
    check(&agent, &file, "apply --yes --prune --folder=app", 0, &["- key app/old", "2 of 2"]);
    assert_eq!(agent.get("kv-restore/app/?recurse=true").expect("a preview")["Changes"][0]["Key"], "app/old");
    assert_eq!(
        ["app/url", "app/old", "other"].map(|key| agent.value(key)),
        [Some("new".into()), None, Some("x".into())]
    );
}

#[test]
fn the_id_covers_what_the_plan_shows_and_no_secret() {
    simulate!();
    let agent = DevAgent::start("");
    let root = root(&agent);
    agent.put("kv/app/settings", "threads: 16\npassword: abc\n");
    check(&agent, &root, "export", 0, &["--exclude 'keys/app/settings'"]);
    let id = |threads: u32, password: &str, flags: &str| {
        write(&root, "keys/app/settings", &format!("threads: {threads}\npassword: {password}\n"));
        let output = check(&agent, &root, &format!("plan --json{flags}"), 2, &[]);
        assert_eq!(output.contains(password), !flags.is_empty(), "{output}");
        serde_json::from_str::<Value>(&output).expect("JSON")["id"].as_str().expect("an ID").to_owned()
    };
    assert_ne!(id(32, "xyz", ""), id(0, "xyz", ""));
    assert_eq!(id(32, "uvw", ""), id(32, "xyz", ""));
    let [other, revealed] = ["uvw", "xyz"].map(|password| id(32, password, " --reveal"));
    check(&agent, &root, &format!("apply --yes --plan={other}"), 2, &["changed since"]);
    check(&agent, &root, &format!("apply --yes --plan={revealed}"), 0, &["1 of 1"]);
}

#[test]
fn a_plain_tree_is_applied_to_a_folder_and_strict_stops_at_a_warning() {
    simulate!();
    let agent = DevAgent::start("");
    let root = root(&agent);
    agent.put("kv/prod/pool", "40");
    agent.put("kv/prod/old", "x");
    agent.put("kv/prod/local/x", "x");
    write(&root, "100%", "x");
    write(&root, "pool", "50\n");
    check(&agent, &root, "plan", 1, &["--into"]);
    let apply = "apply --yes --prune --strict --into=prod --exclude=keys/local/";
    check(&agent, &root, apply, 1, &["gains a final newline", "1 warning"]);
    write(&root, "pool", "50");
    check(&agent, &root, apply, 0, &["+ key prod/100%", "- key prod/old", "3 of 3"]);
    let (code, output) =
        run_without_terminal(&[("CONSUL_NAMESPACE", "shop")], &["plan", "x", "--addr", &agent.address]);
    assert!(code == Some(1) && output.contains("CONSUL_NAMESPACE"), "{output}");
}

#[test]
fn a_rate_limit_only_slows_an_export() {
    simulate!();
    let agent = DevAgent::start(r#"limits { request_limits { mode = "enforcing" read_rate = 5 write_rate = 1000 } }"#);
    for number in 0..60 {
        put(&agent, "acl/policy", &json!({"Name": format!("team-{number}")}));
    }
    check(&agent, &root(&agent), "export", 0, &["policies 60"]);
}

#[test]
fn an_export_that_cannot_fit_into_memory_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("keys.json"), format!("[{}{{}}]", "{},".repeat(3_000_000))).expect("written");
    let arguments = ["plan", "keys.json", "--addr", "127.0.0.1:1"];
    let launch = Launch { arguments: &arguments, environment: &[], star_width: 1, directory: directory.path() };
    let mut console = launch.run_in_shell(r#"ulimit -v 2000000; exec "$@""#);
    console.wait_for_text("MiB of memory, and this process may use");
    assert_eq!(console.wait_for_exit(), 1);
}

#[test]
fn a_configuration_is_refused_only_if_it_cannot_fit_into_memory() {
    let long_text = format!("[contexts.a]\naddresses = [\"a:1\"]\ntls_server_name = \"{}\"", "a.".repeat(2_100_000));
    let many_tables = format!("{}a = 1\n", "a.".repeat(50)).repeat(40_000);
    for (text, expected) in [(long_text, "refused the connection"), (many_tables, "MiB of memory, and this process")] {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join("c.toml"), text).expect("written");
        let arguments = ["status", "--config", "c.toml", "--addr", "127.0.0.1:1"];
        let launch = Launch { arguments: &arguments, environment: &[], star_width: 1, directory: directory.path() };
        launch.run_in_shell(r#"ulimit -v 2000000; exec "$@""#).wait_for_text(expected);
    }
}
