//! Agents whose configuration lacks `acl.enabled` in a cluster with ACLs, and restores across the ACL bootstrap.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;

use crate::support::secured::command;
use crate::support::{Agent, eventually, leader_among, scratch, simulate, throughout};

const DENY: &str = r#"acl { enabled = true default_policy = "deny" tokens { initial_management = "root" } }"#;
const ALLOW: &str = r#"acl { enabled = true tokens { initial_management = "root" } }"#;
const OFF: &str = "acl { enabled = false }";
const UNSET: &str = "";
const SOLE_SERVER: [&str; 2] = ["-server", "-bootstrap"];
const REFUSED_START: &str = "its data has ACLs, but its configuration lacks acl.enabled";

/// The directories of a test's agents.
struct Site(tempfile::TempDir);

impl Site {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn configure(&self, node: &str, acl: &str) {
        let home = self.path(node);
        fs::create_dir_all(&home).unwrap();
        fs::write(home.join("agent.hcl"), format!("node_name = {node:?} data_dir = {:?} {acl}", home.join("data")))
            .unwrap();
    }

    fn launch(&self, node: &str, acl: &str, flags: &[&str]) -> Agent {
        self.configure(node, acl);
        let home = self.path(node);
        let file = format!("-config-file={}", home.join("agent.hcl").display());
        Agent::launch(&home, &[&[file.as_str()], flags].concat())
    }

    fn join(&self, node: &str, acl: &str, other: &Agent, flags: &[&str]) -> Agent {
        let join = format!("-retry-join={}", other.address);
        let agent = self.launch(node, acl, &[&[join.as_str()], flags].concat());
        agent.wait_for_http();
        agent
    }

    /// Starts the only server of a cluster, and writes the key `secret`.
    fn sole_server(&self, node: &str, acl: &str) -> Agent {
        let server = self.launch(node, acl, &SOLE_SERVER);
        server.wait_for_http();
        write(&server);
        server
    }

    fn restart(&self, agent: &mut Agent, node: &str, acl: &str) {
        agent.stop(Signal::TERM);
        self.configure(node, acl);
        agent.start_again();
    }
}

#[track_caller]
fn write(agent: &Agent) {
    eventually("a write", || agent.put("/v1/kv/secret?token=root", "hush").status, |status| *status == 200);
}

#[track_caller]
fn await_status(agent: &Agent, path: &str, expected: u16) {
    eventually(path, || agent.get(path).status, |status| *status == expected);
}

fn snapshot(agent: &Agent, token: &str, verb: &str, file: &Path) -> Result<String, String> {
    command(&agent.http(), token, &format!("snapshot {verb} {}", file.display()))
}

fn peers(agent: &Agent) -> usize {
    agent.get("/v1/operator/raft/configuration?token=root").json()["Servers"].as_array().map_or(0, Vec::len)
}

#[test]
fn a_server_joins_a_cluster_with_acls_only_with_acl_enabled_written() {
    simulate!();
    let site = Site(scratch());
    let leader = site.sole_server("one", DENY);
    let mut new = site.join("two", UNSET, &leader, &["-server"]);
    eventually("the refusal", || leader.log(), |log| log.contains("not adding two to Raft: this cluster has ACLs"));
    throughout(Duration::from_secs(20), "one server", || peers(&leader), |count| *count == 1);
    for path in ["/v1/kv/secret", "/v1/kv/secret?stale", "/v1/snapshot?stale", "/v1/agent/self"] {
        assert_ne!(new.get(path).status, 200, "{path}");
    }
    for number in 0..4 {
        let client = site.join(&format!("client-{number}"), DENY, &new, &[]);
        eventually("both servers", || client.log(), |log| log.matches("adding server").count() == 2);
        for path in ["/v1/kv/secret?stale&token=root", "/v1/agent/self?token=root"] {
            assert_eq!(client.get(path).status, 200, "a client turns to the other server for {path}");
        }
    }

    // It starts, because it has got no data.
    site.restart(&mut new, "two", UNSET);
    site.restart(&mut new, "two", OFF);
    await_status(&new, "/v1/kv/secret?stale", 200);
}

#[test]
fn a_server_with_acls_in_its_data_starts_only_with_acl_enabled_written() {
    simulate!();
    let site = Site(scratch());
    let mut server = site.sole_server("one", DENY);
    let file = site.path("acls.snap");
    snapshot(&server, "root", "save", &file).unwrap();
    server.stop(Signal::TERM);
    site.configure("one", UNSET);
    let seed = format!("bootstrap_snapshot = {file:?}");
    for ended in [server.refused_again(), site.launch("new", &seed, &SOLE_SERVER).ended()] {
        assert_eq!(ended.code, Some(1));
        assert!(ended.output.contains(REFUSED_START), "{}", ended.output);
    }

    site.configure("one", OFF);
    server.start_again();
    await_status(&server, "/v1/kv/secret", 200);
}

#[test]
fn a_secondary_without_token_replication_starts_only_with_acl_enabled_written() {
    simulate!();
    let site = Site(scratch());
    let primary = site.sole_server("one", DENY);
    let place = format!(r#"datacenter = "dc2" primary_datacenter = "dc1" retry_join_wan = [{:?}]"#, primary.address);
    let acl = r#"acl { enabled = true default_policy = "deny" tokens { replication = "root" } }"#;
    let mut secondary = site.sole_server("far", &format!("{place} {acl}"));
    await_status(&secondary, "/v1/acl/policy/name/builtin/global-read-only?token=root", 200);
    secondary.stop(Signal::TERM);
    site.configure("far", &place);
    assert!(secondary.refused_again().output.contains(REFUSED_START));
}

#[test]
fn acls_are_turned_on_server_by_server_and_the_remaining_servers_enforce_them() {
    simulate!();
    for (acl, anonymous_read) in [(DENY, 403), (ALLOW, 200)] {
        let site = Site(scratch());
        let nodes = ["n0", "n1", "n2"];
        let flags = ["-server", "-bootstrap-expect=3"];
        let first = site.launch("n0", UNSET, &flags);
        let [second, third] = ["n1", "n2"].map(|node| site.join(node, UNSET, &first, &flags));
        let mut servers = [first, second, third];
        write(&servers[0]);

        site.restart(&mut servers[0], "n0", acl);
        write(&servers[1]);
        let id = servers[1].get("/v1/catalog/node/n0?token=root").json()["Node"]["ID"].clone();
        let transfer = format!("/v1/operator/raft/transfer-leader?token=root&id={}", id.as_str().unwrap());
        let lead = || (servers[1].post(&transfer), leader_among(&servers, &servers[1]));
        eventually("a leader with ACLs", lead, |(_, leader)| *leader == 0);
        for server in &servers {
            await_status(server, "/v1/snapshot?stale", 403);
            await_status(server, "/v1/kv/secret?stale", anonymous_read);
            await_status(server, "/v1/kv/secret?stale&token=root", 200);
        }

        for (at, node) in nodes.into_iter().enumerate().skip(1) {
            site.restart(&mut servers[at], node, acl);
            servers.iter().for_each(write);
        }
        assert_eq!(peers(&servers[0]), 3);
    }
}

#[test]
fn a_client_enforces_the_acls_of_its_servers_unless_they_are_turned_off() {
    simulate!();
    let site = Site(scratch());
    let server = site.sole_server("one", DENY);
    let mut client = site.join("two", UNSET, &server, &[]);
    // The client may have joined before the server announced its new cluster.
    await_status(&client, "/v1/agent/self", 403);
    write(&client);
    let register = |query: &str| client.put(&format!("/v1/agent/service/register{query}"), r#"{"Name": "web"}"#).status;
    assert_eq!([register(""), register("?token=root")], [403, 200]);
    assert_eq!(client.get("/v1/agent/services").json(), serde_json::json!({}));
    for path in ["/v1/agent/service/deregister/web", "/v1/agent/leave", "/v1/agent/force-leave/one"] {
        assert_eq!(client.put(path, "").status, 403, "{path}");
    }

    site.restart(&mut client, "two", OFF);
    write(&client);
    assert_eq!(client.get("/v1/agent/self").status, 200);
}

#[test]
fn a_snapshot_with_acls_is_restored_only_with_acl_enabled_written() {
    simulate!();
    let site = Site(scratch());
    let file = site.path("acls.snap");
    snapshot(&site.sole_server("production", DENY), "root", "save", &file).unwrap();
    let mut server = site.sole_server("staging", UNSET);
    server.put("/v1/kv/own", "1");
    let error = snapshot(&server, "", "restore", &file).unwrap_err();
    assert!(error.contains("the snapshot has ACLs") && error.contains("enabled = false"), "{error}");
    assert_eq!(server.get("/v1/kv/own").status, 200);

    site.restart(&mut server, "staging", OFF);
    write(&server);
    snapshot(&server, "", "restore", &file).unwrap();
    assert_eq!([server.get("/v1/kv/own").status, server.get("/v1/kv/secret").status], [404, 200]);
}

#[test]
fn a_cluster_stays_bootstrapped_after_the_restore_of_an_earlier_snapshot() {
    simulate!();
    let site = Site(scratch());
    let mut server = site.sole_server("one", UNSET);
    let before_acls = site.path("before-acls.snap");
    snapshot(&server, "", "save", &before_acls).unwrap();
    site.restart(&mut server, "one", r#"acl { enabled = true default_policy = "deny" }"#);
    let client = site.join("two", UNSET, &server, &[]);
    let bootstrap = || client.put("/v1/acl/bootstrap", "");
    let token = eventually("the first token", bootstrap, |answer| answer.status == 200).json()["SecretID"].clone();

    snapshot(&client, token.as_str().unwrap(), "restore", &before_acls).unwrap();
    server.stop(Signal::KILL);
    server.restart();
    let refusal = eventually("a decision", bootstrap, |answer| answer.status != 500);
    assert_eq!(refusal.status, 403, "{refusal:?}");

    let (_, index) = refusal.body.split_once("reset index: ").unwrap();
    fs::write(site.path("one/data/acl-bootstrap-reset"), index).unwrap();
    let token = bootstrap().json()["SecretID"].clone();
    assert_eq!(client.get(&format!("/v1/kv/secret?raw&token={}", token.as_str().unwrap())).body, "hush");
    assert_eq!(bootstrap().status, 403);
}
