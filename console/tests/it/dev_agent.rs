//! A real agent with ACLs and a gossip key, on a loopback address of its own.

use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};

use serde_json::Value;
use shared_client::{Client, Settings};
use tempfile::TempDir;

use crate::pseudo_terminal::{Console, Launch, PROGRAM, eventually};
use crate::pty::run_without_terminal;

pub(crate) const TOKEN: &str = "6f1d2a9e-0000-4000-8000-00000000c0de";
pub(crate) const GOSSIP_KEY: &str = "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";

pub(crate) struct DevAgent {
    child: Child,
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
        Self::start_program(PROGRAM, node, hcl)
    }

    pub(crate) fn start_program(program: &str, node: &str, hcl: &str) -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let ip = format!("127.78.{}.{}", std::process::id() % 250, NEXT.fetch_add(1, Ordering::Relaxed));
        let acl = format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ master = "{TOKEN}" }} }}"#);
        let child = Command::new(program)
            .env("CHECKPOINT_DISABLE", "1")
            .args([
                "agent", "-dev", "-node", node, "-bind", &ip, "-client", &ip, "-encrypt", GOSSIP_KEY, "-hcl", &acl,
                "-hcl", hcl,
            ])
            .stdout(Stdio::null())
            .spawn()
            .expect("the agent starts");
        let agent = Self { child, address: format!("{ip}:8500"), directory: tempfile::tempdir().expect("a directory") };
        eventually("the token works", || {
            agent.get("acl/token/self").is_some() && agent.get(&format!("catalog/node/{node}")).is_some()
        });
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

impl Drop for DevAgent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
