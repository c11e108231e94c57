//! A server whose ACLs deny, and a client of it.

use std::path::Path;

use serde_json::json;

use super::real_consul::{self, RealConsul};
use super::{Agent, eventually, run_command};

pub(crate) const ROOT: &str = "5f0c11a2-0000-0000-0000-000000000001";
/// The secret of a token that may write the keys below `app/`, except those below `app/private/`.
pub(crate) const DEPLOYER: &str = "5f0c11a2-0000-0000-0000-000000000002";
pub(crate) const DEPLOYER_ACCESSOR: &str = "acce5502-0000-0000-0000-000000000002";

pub(crate) struct Secured {
    pub(crate) server: Agent,
    pub(crate) client: Agent,
}

impl Secured {
    /// Starts the server and its client. `hcl` returns further configuration for the agent with a given directory.
    pub(crate) fn start(dir: &Path, hcl: impl Fn(&Path) -> String) -> Self {
        let start = |name: &str, more: &[&str]| {
            let home = dir.join(name);
            std::fs::create_dir(&home).expect("a directory");
            let config =
                format!("-hcl={} node_name = {name:?} data_dir = {:?} {}", acls(), home.join("data"), hcl(&home));
            Agent::start(&home, &[&[config.as_str()], more].concat())
        };
        let server = start("server", &["-server", "-bootstrap", "-ui"]);
        let client = start("client", &["-retry-join", &server.address]);
        let rules = r#"key_prefix "app/" { policy = "write" } key_prefix "app/private/" { policy = "deny" }"#;
        let policy = json!({ "Name": "deploy", "Rules": rules }).to_string();
        eventually("a policy", || client.put(&format!("/v1/acl/policy?token={ROOT}"), &policy), |it| it.status == 200);
        let token = json!({
            "AccessorID": DEPLOYER_ACCESSOR, "SecretID": DEPLOYER, "Description": "deploy job",
            "Policies": [{ "Name": "deploy" }],
        });
        assert_eq!(client.put(&format!("/v1/acl/token?token={ROOT}"), &token.to_string()).status, 200);
        Self { server, client }
    }

    /// Has a HashiCorp client write the key `app/theirs` as the deployer.
    pub(crate) fn write_through_consul(&self, dir: &Path) -> RealConsul {
        let arguments = ["-hcl", &acls(), "-retry-join", &self.server.address];
        let consul = RealConsul::client(&real_consul::program(), &dir.join("consul"), &arguments);
        eventually("a write", || command(&consul.address(), DEPLOYER, "kv put app/theirs hush"), Result::is_ok).ok();
        consul
    }
}

fn acls() -> String {
    let tokens = format!("tokens {{ master = {ROOT:?} agent = {ROOT:?} }}");
    format!(
        r#"datacenter = "fra" primary_datacenter = "fra" acl {{ enabled = true default_policy = "deny" {tokens} }}"#
    )
}

/// Runs a command. Returns its standard output, or the standard error of one that fails.
pub(crate) fn command(address: &str, token: &str, line: &str) -> Result<String, String> {
    let environment = [("CONSUL_HTTP_ADDR", address), ("CONSUL_HTTP_TOKEN", token)];
    let output = run_command(Path::new("."), line.split(' '), &environment);
    let text = |bytes| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}
