//! A real server with ACLs and a gossip key, on a loopback address of its own. It keeps its state in memory, as with
//! `-dev`, but has the launcher's patient timers.

use std::process::{Child, Command, Stdio};

use agent_launcher::{Agent, own_address, scratch};
use serde_json::Value;
use shared_client::{Client, Settings};
use tempfile::TempDir;

use crate::pseudo_terminal::{Console, Launch, eventually};
use crate::pty::run_without_terminal;

pub(crate) const TOKEN: &str = "6f1d2a9e-0000-4000-8000-00000000c0de";
pub(crate) const GOSSIP_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const ANONYMOUS_TOKEN: &str = "acl/token/00000000-0000-0000-0000-000000000002";

pub(crate) struct DevAgent {
    _process: Process,
    pub(crate) address: String,
    /// The working directory of the consoles that are started for this agent.
    pub(crate) directory: TempDir,
}

impl DevAgent {
    /// Starts the agent, which has no token of its own. `hcl` is added to its configuration.
    pub(crate) fn start(hcl: &str) -> Self {
        Self::start_as("one", hcl)
    }

    pub(crate) fn start_as(node: &str, hcl: &str) -> Self {
        let logs = scratch();
        let agent = Agent::launch(logs.path(), &arguments(node, hcl).each_ref().map(String::as_str));
        Self::wait_for(node, agent.http(), Process::Quorate { _agent: agent, _logs: logs })
    }

    /// Starts the real Consul in `QUORATE_REAL_CONSUL` in the same way.
    pub(crate) fn start_consul(node: &str) -> Self {
        let program = std::env::var_os("QUORATE_REAL_CONSUL").expect("QUORATE_REAL_CONSUL names the program");
        let ip = own_address();
        let mut command = Command::new(program);
        command.args(["agent", "-bind", &ip, "-client", &ip]).args(arguments(node, "disable_update_check = true"));
        let child = command.env("CHECKPOINT_DISABLE", "1").stdout(Stdio::null()).spawn().expect("Consul starts");
        Self::wait_for(node, format!("{ip}:8500"), Process::Consul(child))
    }

    fn wait_for(node: &str, address: String, process: Process) -> Self {
        let agent = Self { _process: process, address, directory: scratch() };
        // The anonymous token is created after the management token.
        let paths = ["acl/token/self", ANONYMOUS_TOKEN, &format!("catalog/node/{node}")];
        eventually("the tokens and the node exist", || paths.iter().all(|path| agent.get(path).is_some()));
        agent
    }

    pub(crate) fn request(&self, path: &str, body: Option<&str>) -> Option<Vec<u8>> {
        let settings = Settings { address: self.address.clone(), token: Some(TOKEN.into()), ..Settings::default() };
        let (path, query) = path.split_once('?').map_or((path, None), |(path, query)| (path, query.split_once('=')));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let client = Client::new(&settings).expect("valid settings");
            let path = format!("/v1/{path}");
            let request =
                body.map_or_else(|| client.get(&path), |body| client.put(&path).body(body.as_bytes().to_vec()));
            let request = query.into_iter().fold(request, |request, (name, value)| request.query(name, value));
            let mut answer = request.send().await.ok()?;
            let mut bytes = Vec::new();
            while let Some(chunk) = answer.chunk().await.ok()? {
                bytes.extend_from_slice(&chunk);
            }
            Some(bytes)
        })
    }

    /// Reads a path below `/v1`. `None` after an error, and for `null`.
    pub(crate) fn get(&self, path: &str) -> Option<Value> {
        serde_json::from_slice(&self.request(path, None)?).expect("JSON")
    }

    #[track_caller]
    pub(crate) fn put(&self, path: &str, body: &str) -> Value {
        serde_json::from_slice(&self.request(path, Some(body)).expect("the write succeeds")).unwrap_or_default()
    }

    pub(crate) fn value(&self, key: &str) -> Option<String> {
        String::from_utf8(self.request(&format!("kv/{key}?raw=1"), None)?).ok()
    }

    /// Runs a verb of the console with the token.
    pub(crate) fn run(&self, arguments: &[&str]) -> (Option<i32>, String) {
        run_without_terminal(&[("CONSUL_HTTP_TOKEN", TOKEN)], &[arguments, &["--addr", &self.address]].concat())
    }

    /// Opens the screen with the token.
    pub(crate) fn console(&self) -> Console {
        let arguments = &["--addr", &self.address];
        let environment = &[("CONSUL_HTTP_TOKEN", TOKEN)];
        let console = Launch { arguments, environment, star_width: 1, directory: self.directory.path() }.run();
        console.wait_for_text("QUORUM OK");
        console
    }
}

/// Killed when dropped.
enum Process {
    Quorate { _agent: Agent, _logs: TempDir },
    Consul(Child),
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Self::Consul(child) = self {
            // The errors are ignored, because the process may have ended already.
            drop(child.kill().and_then(|()| child.wait()));
        }
    }
}

fn arguments(node: &str, hcl: &str) -> [String; 5] {
    let acl = format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ master = "{TOKEN}" }} }}"#);
    ["-dev".to_owned(), format!("-node={node}"), format!("-encrypt={GOSSIP_KEY}"), acl, format!("-hcl={hcl}")]
}
