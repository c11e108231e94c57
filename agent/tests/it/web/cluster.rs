//! Three servers with the configuration of guide 3, as readers of it type it, and clients beside them.

use serde_json::json;
use tempfile::TempDir;

use crate::support::{Agent, eventually, own_address, scratch};

pub(super) struct GuideCluster {
    pub(super) servers: Vec<Agent>,
    addresses: Vec<String>,
    dirs: Vec<TempDir>,
}

impl GuideCluster {
    /// Chooses the addresses of three servers. None of them runs yet.
    pub(super) fn planned() -> Self {
        let addresses = (0..3).map(|_| own_address()).collect();
        Self { servers: Vec::new(), addresses, dirs: Vec::new() }
    }

    /// Starts all servers and waits for a leader.
    #[track_caller]
    pub(super) fn started() -> Self {
        let mut cluster = Self::planned();
        (0..3).for_each(|_| cluster.start_next());
        cluster.wait_for_leader();
        cluster
    }

    /// Starts the next server with the file of guide 3.
    #[track_caller]
    pub(super) fn start_next(&mut self) {
        let number = self.servers.len();
        let dir = scratch();
        let address = self.addresses[number].clone();
        let config = json!({
            "bootstrap_expect": 3,
            "data_dir": dir.path().join("data"),
            "datacenter": "dc1",
            "node_name": format!("srv-{}", number + 1),
            "node_meta": { "rack": (number + 1).to_string() },
            "retry_interval": "100ms",
            "retry_join": self.addresses,
            "server": true,
            "ui": true,
        });
        let file = dir.path().join("config.json");
        std::fs::write(&file, config.to_string()).expect("written");
        let agent = Agent::launch_at(address, None, dir.path(), &["-config-file", &file.to_string_lossy()]);
        agent.wait_for_http();
        self.servers.push(agent);
        self.dirs.push(dir);
    }

    #[track_caller]
    pub(super) fn wait_for_leader(&self) {
        let leader = || self.servers[0].get("/v1/status/leader").body;
        eventually("a leader", leader, |leader| leader.contains(":8300"));
    }

    /// Starts a client with a web UI.
    #[track_caller]
    pub(super) fn client(&self, name: &str) -> (Agent, TempDir) {
        let dir = scratch();
        let data = dir.path().join("data");
        let join = format!("-retry-join={}", self.addresses[0]);
        let data = format!("-data-dir={}", data.display());
        let node = format!("-node={name}");
        let agent = Agent::start(dir.path(), &["-ui", &data, &node, &join, "-retry-interval=100ms"]);
        let path = format!("/v1/catalog/node/{name}");
        eventually("the client in the catalog", || self.servers[0].get(&path).body, |body| body.contains(name));
        (agent, dir)
    }

    /// The position of the server that leads.
    pub(super) fn leader(&self) -> usize {
        let position = || {
            let answer = self.servers.iter().find_map(|server| server.try_get("/v1/status/leader").ok())?;
            self.addresses.iter().position(|address| answer.body.contains(&format!("{address}:")))
        };
        eventually("a leader", position, Option::is_some).expect("a leader")
    }
}

/// The address of a page.
pub(super) fn page(agent: &Agent, path: &str) -> String {
    format!("http://{}/ui/{path}", agent.http())
}
