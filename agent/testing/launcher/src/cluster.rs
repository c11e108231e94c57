//! A cluster of servers that form it by `bootstrap_expect`.

use std::sync::Arc;

use crate::{Agent, Host, Lan, eventually, own_address, scratch};

/// Servers with the same arguments except for their names.
pub struct Cluster {
    pub servers: Vec<Agent>,
    pub dirs: Vec<tempfile::TempDir>,
}

impl Cluster {
    pub fn launch(expects: &[u32]) -> Self {
        Self::launch_with(expects, &[])
    }

    pub fn launch_with(expects: &[u32], more: &[&str]) -> Self {
        Self::launch_at(expects.iter().map(|expect| (own_address(), None, *expect)).collect(), more)
    }

    /// Starts a server on each host of a network.
    pub fn launch_on(lan: &Lan) -> Self {
        Self::launch_on_with(lan, &[])
    }

    pub fn launch_on_with(lan: &Lan, more: &[&str]) -> Self {
        let expect = u32::try_from(lan.hosts.len()).expect("a few");
        Self::launch_at(lan.hosts.iter().map(|host| (host.address.clone(), Some(host), expect)).collect(), more)
    }

    /// Starts servers with their addresses, hosts and `bootstrap_expect`.
    fn launch_at(places: Vec<(String, Option<&Arc<Host>>, u32)>, more: &[&str]) -> Self {
        let addresses: Vec<String> = places.iter().map(|(address, ..)| address.clone()).collect();
        let mut servers = Vec::new();
        let mut dirs = Vec::new();
        for (at, (address, host, expect)) in places.into_iter().enumerate() {
            let dir = scratch();
            let mut arguments = vec![
                "-server".to_owned(),
                format!("-node=n{at}"),
                format!("-bootstrap-expect={expect}"),
                format!("-data-dir={}", dir.path().join("data").display()),
            ];
            arguments.extend(addresses.iter().map(|address| format!("-retry-join={address}")));
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).chain(more.iter().copied()).collect();
            servers.push(Agent::launch_at(address, host, dir.path(), &arguments));
            dirs.push(dir);
        }
        servers.iter().for_each(Agent::wait_for_http);
        Self { servers, dirs }
    }

    /// Waits until all servers except `without` agree on a leader, and returns its position.
    #[track_caller]
    pub fn leader(&self, without: Option<usize>) -> usize {
        let up = || self.servers.iter().enumerate().filter(move |(at, _)| Some(*at) != without);
        let say = || up().map(|(_, server)| server.get("/v1/status/leader").body).collect::<Vec<_>>();
        let is_there = |said: &Vec<String>| {
            let leads = up().any(|(_, server)| said[0].contains(&format!("{}:", server.address)));
            leads && said.iter().all(|leader| *leader == said[0])
        };
        let said = eventually("one leader", say, is_there);
        let leads = |server: &Agent| said[0].contains(&format!("{}:", server.address));
        self.servers.iter().position(leads).expect("one of these")
    }

    #[track_caller]
    pub fn wait_for_voters(&self, at: usize, count: usize) {
        self.servers[at].wait_for_voters(count);
    }
}
