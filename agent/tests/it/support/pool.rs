//! Several agents as a gossip pool, and the members that each of them lists.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::Host;
use super::{Agent, own_address, within};

/// The time limit for a change in a pool, far above what a small pool needs on a working network and a busy machine.
pub(crate) const SOON: Duration = Duration::from_secs(90);

/// Members by name, with Consul's status and the address.
pub(crate) type Members = BTreeMap<String, (&'static str, String)>;

/// Agents with their names. The first one is a server.
pub(crate) struct PoolOf {
    pub(crate) agents: Vec<(String, Agent)>,
    /// The parent of their data directories.
    dir: tempfile::TempDir,
}

impl PoolOf {
    /// Starts the server n1 and clients that have not joined each other, on `hosts` if given.
    #[track_caller]
    pub(crate) fn strangers(count: usize, hosts: &[Arc<Host>], more: &[&str]) -> Self {
        let mut pool = Self { agents: Vec::new(), dir: super::scratch() };
        for place in 0..count {
            let role = if place == 0 { &["-server", "-bootstrap"][..] } else { &[] };
            let host = hosts.get(place);
            pool.launch(&format!("n{}", place + 1), host, &[role, more].concat());
        }
        for (_, agent) in &pool.agents {
            agent.wait_for_http();
        }
        pool
    }

    /// Starts another agent without waiting for it.
    #[track_caller]
    pub(crate) fn launch(&mut self, name: &str, host: Option<&Arc<Host>>, more: &[&str]) {
        let dir = self.dir.path().join(name);
        std::fs::create_dir(&dir).expect("a directory");
        let node = format!("-node={name}");
        let data = format!("-data-dir={}", dir.join("data").display());
        let address = host.map_or_else(own_address, |host| host.address.clone());
        let agent = Agent::launch_at(address, host, &dir, &[&[&*node, &*data], more].concat());
        self.agents.push((name.to_owned(), agent));
    }

    /// Starts agents, joins them to n1 and waits until all list each other.
    #[track_caller]
    pub(crate) fn joined(count: usize, hosts: &[Arc<Host>], more: &[&str]) -> Self {
        let pool = Self::strangers(count, hosts, more);
        for place in 1..count {
            pool.join(place, 0);
        }
        pool.all_see(&[]);
        pool
    }

    /// Joins agent `who` to agent `by`.
    #[track_caller]
    pub(crate) fn join(&self, who: usize, by: usize) {
        let answer = self.agents[who].1.put(&format!("/v1/agent/join/{}", self.agents[by].1.address), "");
        assert_eq!(answer.status, 200, "{answer:?}");
    }

    pub(crate) fn at(&mut self, place: usize) -> &mut Agent {
        &mut self.agents[place].1
    }

    /// Returns the data directory of an agent.
    pub(crate) fn data(&self, place: usize) -> std::path::PathBuf {
        self.dir.path().join(&self.agents[place].0).join("data")
    }

    pub(crate) fn seen_by(&self, place: usize) -> Members {
        seen_by(&self.agents[place].1)
    }

    /// Waits until every running agent lists all agents as alive with their addresses, except those in `but` with their
    /// status.
    #[track_caller]
    pub(crate) fn all_see(&self, but: &[(usize, &'static str)]) {
        let all: Vec<usize> = (0..self.agents.len()).collect();
        self.among_see(&all, but);
    }

    /// As `all_see`, as listed by the agents in `among`.
    #[track_caller]
    pub(crate) fn among_see(&self, among: &[usize], but: &[(usize, &'static str)]) {
        let status = |place| but.iter().find(|(other, _)| *other == place).map_or("alive", |(_, status)| status);
        let place_of =
            |(place, (name, agent)): (usize, &(String, Agent))| (name.clone(), (status(place), agent.address.clone()));
        let expected: Members = self.agents.iter().enumerate().map(place_of).collect();
        for &place in among.iter().filter(|place| status(**place) == "alive") {
            let what = format!("what {} sees is {expected:?}", self.agents[place].0);
            within(SOON, &what, || self.seen_by(place), |seen| *seen == expected);
        }
    }

    /// Counts a text in the logs of all agents.
    pub(crate) fn said(&self, words: &str) -> usize {
        self.agents.iter().map(|(_, agent)| agent.log().matches(words).count()).sum()
    }
}

/// Returns the members that an agent lists; none if it does not answer.
pub(crate) fn seen_by(agent: &Agent) -> Members {
    let Ok(answer) = agent.try_get("/v1/agent/members") else { return Members::new() };
    read(&answer.json())
}

/// Parses the body of `/v1/agent/members`.
pub(crate) fn read(members: &serde_json::Value) -> Members {
    let text = |member: &serde_json::Value, key: &str| member[key].as_str().unwrap_or_default().to_owned();
    let one = |member: &serde_json::Value| {
        let status = match member["Status"].as_u64() {
            Some(1) => "alive",
            Some(2) => "leaving",
            Some(3) => "left",
            Some(4) => "failed",
            _ => "none",
        };
        (text(member, "Name"), (status, text(member, "Addr")))
    };
    members.as_array().expect("members").iter().map(one).collect()
}
