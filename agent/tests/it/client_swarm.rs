//! Many of HashiCorp's clients at once, as `agent-load` plays them. `assets/bench/run record` has thousands.

use std::net::SocketAddr;
use std::time::Duration;

use agent_load::{INSTANCES_PER_NODE, Swarm};
use rustix::process::Signal;

use crate::support::{Agent, eventually, own_address, run_alone, scratch};

const CLIENTS: u32 = 50;
/// The speed-up of the simulated clients, at which each sends coordinates, syncs and pings within a second.
const SPEED: f64 = 200.0;
const STEP_TIME_MAX: Duration = Duration::from_secs(240);

/// Starts three servers that know nothing, and waits for a leader.
fn servers(dir: &std::path::Path) -> Vec<Agent> {
    let addresses: Vec<_> = (0..3).map(|_| own_address()).collect();
    let start = |(number, address): (usize, &String)| {
        let home = dir.join(format!("s{number}"));
        std::fs::create_dir(&home).expect("a directory");
        let mut more = vec!["-server".to_owned(), "-bootstrap-expect=3".to_owned(), format!("-node=s{number}")];
        more.push(format!("-data-dir={}", home.join("data").display()));
        more.push("-retry-interval=1s".to_owned());
        more.extend(addresses.iter().map(|address| format!("-retry-join={address}")));
        Agent::launch_at(address.clone(), None, &home, &more.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let servers: Vec<_> = addresses.iter().enumerate().map(start).collect();
    for server in &servers {
        server.wait_for_http();
        eventually("a leader", || server.get("/v1/status/leader").body, |body| body.contains(":8300"));
    }
    let all = || servers[0].get("/v1/health/state/any?stale").json().as_array().map_or(0, Vec::len);
    eventually("all servers in the catalog", all, |count| *count == 3);
    servers
}

fn term(server: &Agent) -> String {
    server.get("/v1/agent/self").json()["Stats"]["raft"]["term"].to_string()
}

#[test]
fn clients_register_get_changes_without_an_election_and_return_after_a_restart() {
    run_alone();
    let dir = scratch();
    let mut servers = servers(dir.path());
    let term_before = term(&servers[0]);
    let ports: Vec<_> = servers.iter().map(|it| SocketAddr::new(it.address.parse().unwrap(), 8300)).collect();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(async {
        let [mut swarm, mut streams] = [(); 2].map(|()| Swarm::new(CLIENTS, ports.clone(), SPEED, STEP_TIME_MAX));
        assert_eq!(swarm.register().await.unwrap().failures, 0);
        let checks = servers[0].get("/v1/health/state/passing").json();
        // Besides the clients' checks, each server has one check, and so has each instance of the service that all
        // watch.
        assert_eq!(checks.as_array().unwrap().len(), (CLIENTS * INSTANCES_PER_NODE) as usize + 6);
        assert_eq!(swarm.watch().await.unwrap().failures, 0);
        assert_eq!(swarm.rest(Duration::from_secs(1)).await, (0, 0), "a query returned although nothing had changed");
        assert_eq!(servers[0].get("/v1/catalog/nodes").json().as_array().unwrap().len(), CLIENTS as usize + 3);
        assert_eq!(swarm.change().await.unwrap().failures, 0);
        assert_eq!(swarm.flap("critical").await.unwrap().failures, 0);
        assert_eq!(servers[0].get("/v1/health/state/critical").json().as_array().unwrap().len(), CLIENTS as usize);
        assert_eq!(streams.subscribe().await.unwrap().failures, 0);
        assert_eq!(streams.change().await.unwrap().failures, 0);
        let mut views = Swarm::new(CLIENTS, ports.clone(), SPEED, STEP_TIME_MAX);
        assert_eq!(views.view(CLIENTS).await.unwrap().failures, 0);
        assert_eq!(views.change().await.unwrap().failures, 0);
        assert_eq!(term(&servers[0]), term_before, "an election");

        swarm.begin();
        servers.iter_mut().for_each(|server| drop(server.stop(Signal::KILL)));
        servers.iter_mut().for_each(Agent::start_again);
        assert!(swarm.until_watching().await.unwrap().failures >= CLIENTS as usize);
    });
}
