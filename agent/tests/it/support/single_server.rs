//! A cluster of one server, with or without ACLs, and a client for it.

use std::path::Path;

use super::{Agent, eventually, run_command};

pub(crate) const ROOT: &str = "token=root";
pub(crate) const ACL: &str = r#"-hcl=acl { enabled = true default_policy = "deny" token_ttl = "1s" }"#;
/// The accessor ID and the secret ID for a token that a test creates.
pub(crate) const ACCESSOR: &str = "0b9a3c1e-44d2-4f6b-8a57-2f0e6d1c9b33";
pub(crate) const SECRET: &str = "5e1f0a52-7a8c-4e0e-9d3c-0c8a1f1b7c11";

pub(crate) fn server(dir: &Path, more: &[&str]) -> Agent {
    let data = format!("-data-dir={}", dir.join("data").display());
    let server = Agent::start(dir, &[&["-node=one", "-server", "-bootstrap-expect=1", &data], more].concat());
    server.wait_for_leader();
    server
}

pub(crate) fn client(dir: &Path, server: &Agent, more: &[&str]) -> Agent {
    let data = format!("-data-dir={}", dir.join("data").display());
    let join = format!("-retry-join={}", server.address);
    let client = Agent::start(dir, &[&["-node=two", &data, &join], more].concat());
    eventually("the server", || client.get("/v1/status/leader").body, |body| body.contains(&server.address));
    client
}

pub(crate) fn server_with_acls(dir: &Path) -> Agent {
    let server = server(dir, &[ACL, r#"-hcl=acl { tokens { initial_management = "root" } }"#]);
    eventually("the first token", || server.get(&format!("/v1/acl/tokens?{ROOT}")).status, |status| *status == 200);
    server
}

/// Runs a command with the first token, and returns its output.
pub(crate) fn run(agent: &Agent, line: &str) -> String {
    let environment = [("CONSUL_HTTP_ADDR", &*agent.http()), ("CONSUL_HTTP_TOKEN", "root")];
    let output = run_command(Path::new("."), line.split(' '), &environment);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
