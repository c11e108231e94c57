//! Runs a HashiCorp Consul agent on a loopback address of its own. Stopped with the test.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use serde_json::Value;

use super::{eventually, own_address};

/// Returns the program in `QUORATE_REAL_CONSUL`.
pub(crate) fn program() -> PathBuf {
    std::env::var_os("QUORATE_REAL_CONSUL").expect("QUORATE_REAL_CONSUL is the path of a real Consul").into()
}

/// Removes the empty fields of the catalog that releases after 1.8.7 have added.
pub(crate) fn without_later_fields(value: Value) -> Value {
    const LATER: [&str; 5] = ["Interval", "Timeout", "ExposedPort", "PeerName", "Mode"];
    let is_later = |name: &str, value: &Value| LATER.contains(&name) && (value == "" || value == 0);
    match value {
        Value::Array(list) => list.into_iter().map(without_later_fields).collect(),
        Value::Object(fields) => fields
            .into_iter()
            .filter(|(name, value)| !is_later(name, value))
            .map(|(name, value)| (name, without_later_fields(value)))
            .collect(),
        other => other,
    }
}

pub(crate) struct RealConsul {
    process: Child,
    pub(crate) ip: String,
}

impl RealConsul {
    /// Starts `consul agent -dev -node=one` and waits until it leads.
    pub(crate) fn start(program: &Path) -> Self {
        Self::start_with(program, &[])
    }

    pub(crate) fn start_with(program: &Path, more: &[&str]) -> Self {
        let real = Self::launch(program, &[&["-dev", "-node=one"], more].concat());
        // With ACLs, ask with the master token that the arguments configure.
        let token = more.iter().find_map(|it| it.split_once("master = \"")?.1.split('"').next()).unwrap_or_default();
        let ask = || real.http(&format!("/v1/health/node/one?token={token}"));
        eventually("the real consul leads and knows itself", ask, |health| health.contains("\"passing\""));
        real
    }

    /// Starts a client with this data directory and waits for HTTP.
    pub(crate) fn client(program: &Path, dir: &Path, more: &[&str]) -> Self {
        let data = format!("-data-dir={}", dir.display());
        let real = Self::launch(program, &[&[&*data], more].concat());
        eventually("the real consul answers", || real.http("/v1/agent/members"), |members| members.starts_with('['));
        real
    }

    fn launch(program: &Path, more: &[&str]) -> Self {
        Self::launch_at(own_address(), program, more)
    }

    pub(crate) fn launch_at(ip: String, program: &Path, more: &[&str]) -> Self {
        let process = Command::new(program)
            .args(["agent", "-log-level=err", "-hcl=disable_update_check = true"])
            .args([format!("-bind={ip}"), format!("-client={ip}")])
            .args(more)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the real consul starts");
        Self { process, ip }
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) {
        self.process.kill().expect("it ran");
        self.process.wait().expect("it ended");
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:8500", self.ip)
    }

    /// Sends a GET request and returns the body, empty on an error.
    pub(crate) fn http(&self, path: &str) -> String {
        self.ask(|client| with_query(path, |path| client.get(path)))
    }

    /// Sends a PUT request and returns the body, empty on an error.
    pub(crate) fn order(&self, path: &str, body: &str) -> String {
        self.ask(|client| with_query(path, |path| client.put(path)).body(body.to_owned()))
    }

    fn ask(&self, question: impl for<'a> Fn(&'a shared_client::Client) -> shared_client::Request<'a>) -> String {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let settings = shared_client::Settings { address: self.address(), ..Default::default() };
        let client = shared_client::Client::new(&settings).expect("plain settings");
        runtime.block_on(async {
            match question(&client).within(Duration::from_secs(30)).send().await {
                Ok(answer) => answer.text().await.unwrap_or_default(),
                Err(_) => String::new(),
            }
        })
    }
}

/// Splits the query string off `path` and adds its parameters to the request, so that path and parameters are escaped
/// separately.
fn with_query<'a>(path: &str, request: impl FnOnce(&str) -> shared_client::Request<'a>) -> shared_client::Request<'a> {
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    query.split('&').filter(|pair| !pair.is_empty()).fold(request(path), |request, pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        request.query(name, value)
    })
}

impl Drop for RealConsul {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs a program for at most 60 s, without `CONSUL_` variables except those in `environment`.
pub(crate) fn run(program: &PathBuf, words: &[String], environment: &[(&str, &str)], stdin: &str) -> Output {
    use std::io::Write;
    let mut command = Command::new("timeout");
    command.args(["-s", "KILL", "60"]).arg(program).args(words);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("CONSUL_")) {
        command.env_remove(name);
    }
    command.envs(environment.iter().copied());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    // The error is ignored, because the program may exit without reading its input.
    let _ = child.stdin.take().expect("piped").write_all(stdin.as_bytes());
    child.wait_with_output().expect("the program ends")
}
