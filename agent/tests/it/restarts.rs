//! Sessions and services across restarts of their agents, with the default timers.

use std::net::TcpListener;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{Agent, Cluster, Lan, eventually, own_address, scratch, simulate, throughout, within};

const SECOND: Duration = Duration::from_secs(1);
const SERVERS: usize = 3;

/// Three servers and the client `c`.
struct Site {
    cluster: Cluster,
    client: Agent,
    _dir: tempfile::TempDir,
}

impl Site {
    fn new() -> Self {
        let cluster = Cluster::launch(&[3; SERVERS]);
        cluster.wait_for_voters(cluster.leader(None), SERVERS);
        let dir = scratch();
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let client = Agent::start(dir.path(), &["-node=c", &data, "-retry-join", &cluster.servers[0].address]);
        Self { cluster, client, _dir: dir }
    }
}

/// Registers `web` with a check of the agent's own port and an alias of it, and ties a session to both.
fn serve_and_lock(agent: &Agent) {
    let check = json!({"CheckID": "port", "TCP": agent.http(), "Interval": "30s", "Status": "passing"});
    agent.put("/v1/agent/service/register", &json!({"Name": "web", "Check": check}).to_string());
    let alias = json!({"CheckID": "alias", "AliasService": "web"});
    agent.put("/v1/agent/service/register", &json!({"Name": "proxy", "Check": alias}).to_string());
    let create = || agent.put("/v1/session/create", r#"{"Checks": ["serfHealth", "port", "alias"]}"#);
    eventually("a session", create, |answer| answer.status == 200);
}

/// The rows of a list; `None` while the agent cannot answer.
fn rows(agent: &Agent, path: &str) -> Option<Vec<Value>> {
    let answer = agent.get(path);
    (answer.status == 200).then(|| answer.json().as_array().unwrap().clone())
}

fn sessions(agent: &Agent) -> Option<usize> {
    rows(agent, "/v1/session/list").map(|rows| rows.len())
}

/// The addresses of the passing instances of `web`.
fn instances(agent: &Agent) -> Option<Vec<Value>> {
    let rows = rows(agent, "/v1/health/service/web?passing")?;
    Some(rows.iter().map(|row| row["Node"]["Address"].clone()).collect())
}

#[test]
fn a_killed_client_keeps_its_session_for_five_seconds() {
    simulate!();
    let mut site = Site::new();
    let server = &site.cluster.servers[0];
    serve_and_lock(&site.client);
    for _ in 0..3 {
        site.client.stop(Signal::KILL);
        sleep(3 * SECOND);
        site.client.start_again();
        throughout(10 * SECOND, "the session", || sessions(server), |count| *count == Some(1));
    }
    site.client.stop(Signal::KILL);
    throughout(4 * SECOND, "the session", || sessions(server), |count| *count == Some(1));
    within(10 * SECOND, "its end", || sessions(server), |count| *count == Some(0));
}

#[test]
fn servers_that_restart_in_turn_keep_their_sessions_and_services() {
    simulate!();
    let mut site = Site::new();
    site.cluster.servers.iter().for_each(serve_and_lock);
    for signal in [Signal::INT, Signal::TERM] {
        for server in &mut site.cluster.servers {
            assert_eq!(server.stop(signal).code, Some(1));
            sleep(SECOND);
            server.start_again();
            let kept = || (sessions(&site.client), instances(&site.client).map(|all| all.len()));
            throughout(5 * SECOND, "sessions and services", kept, |kept| *kept == (Some(SERVERS), Some(SERVERS)));
        }
    }
}

#[test]
fn a_check_runs_soon_after_a_restart() {
    simulate!();
    let dir = scratch();
    let mut server = Agent::server(dir.path());
    let check = json!({"TCP": "127.0.0.1:1", "Interval": "1000h", "Status": "passing"});
    server.put("/v1/agent/service/register", &json!({"Name": "web", "Check": check}).to_string());
    assert_eq!(instances(&server).unwrap().len(), 1);
    server.stop(Signal::KILL);
    server.start_again();
    let output = || rows(&server, "/v1/health/checks/web").map(|rows| rows[0]["Output"].to_string());
    within(3 * SECOND, "its result", output, |output| output.as_ref().is_some_and(|it| it.contains("refused")));
}

#[test]
fn a_check_without_a_result_keeps_its_status_for_fifteen_seconds_after_a_restart() {
    simulate!();
    let dir = scratch();
    let mut server = Agent::server(dir.path());
    let silent = TcpListener::bind((own_address(), 0)).unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let check = json!({"HTTP": url, "Interval": "1000h", "Timeout": "1h", "Status": "passing"});
    server.put("/v1/agent/service/register", &json!({"Name": "web", "Check": check}).to_string());
    server.stop(Signal::KILL);
    server.start_again();
    let count = || instances(&server).map(|all| all.len());
    throughout(13 * SECOND, "the instance", count, |count| *count == Some(1));
    within(3 * SECOND, "its end", count, |count| *count == Some(0));
}

#[test]
fn a_node_that_does_not_return_with_the_servers_is_removed_within_seconds() {
    simulate!();
    let mut site = Site::new();
    serve_and_lock(&site.client);
    for agent in site.cluster.servers.iter_mut().chain([&mut site.client]) {
        agent.stop(Signal::KILL);
    }
    site.cluster.servers.iter_mut().for_each(Agent::start_again);
    let leader = &site.cluster.servers[site.cluster.leader(None)];
    within(7 * SECOND, "no instance", || instances(leader), |all| *all == Some(Vec::new()));
}

#[test]
fn a_client_keeps_its_session_while_all_servers_are_down() {
    simulate!();
    let mut site = Site::new();
    serve_and_lock(&site.client);
    sleep(2 * SECOND);
    for down in [2, 20, 100] {
        for server in &mut site.cluster.servers {
            server.stop(Signal::KILL);
        }
        sleep(down * SECOND);
        site.cluster.servers.iter_mut().for_each(Agent::launch_again);
        site.cluster.servers.iter().for_each(Agent::wait_for_http);
        let leader = &site.cluster.servers[site.cluster.leader(None)];
        throughout(15 * SECOND, "the session", || sessions(leader), |count| *count == Some(1));
    }
}

#[test]
#[ignore = "slow"]
fn a_killed_client_is_back_soon_at_a_new_address_and_30_seconds_later_without_its_data() {
    simulate!();
    let lan = Lan::new(SERVERS + 2);
    let dirs: Vec<_> = (0..=SERVERS).map(|_| scratch()).collect();
    let start = |node: usize, host: usize| {
        let host = &lan.hosts[host];
        let data = format!("-data-dir={}", dirs[node].path().join("data").display());
        let name = format!("-node=n{node}");
        let role = if node < SERVERS { &["-server", "-bootstrap-expect=3"][..] } else { &[] };
        let arguments = [&[&*name, &*data, "-retry-join", &*lan.hosts[0].address][..], role].concat();
        let agent = Agent::launch_at(host.address.clone(), Some(host), dirs[node].path(), &arguments);
        agent.wait_for_http();
        agent
    };
    let servers: Vec<_> = (0..SERVERS).map(|node| start(node, node)).collect();
    let mut client = start(SERVERS, SERVERS);
    let moves = [(SERVERS, SERVERS + 1), (SERVERS + 1, SERVERS)];
    for ((old, new), is_wiped) in [false, true].into_iter().flat_map(|is_wiped| moves.map(|it| (it, is_wiped))) {
        sleep(10 * SECOND);
        client.stop(Signal::KILL);
        if is_wiped {
            std::fs::remove_dir_all(dirs[SERVERS].path().join("data")).unwrap();
        }
        lan.heal();
        lan.part(&[old], &[0, 1, 2, new]);
        client = start(SERVERS, new);
        client.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
        let moved = Some(vec![json!(client.address)]);
        let is_alive = |member: &Value| member["Addr"] == client.address && member["Status"] == 1;
        let is_back = || rows(&servers[0], "/v1/agent/members").unwrap().iter().any(is_alive);
        let limit = if is_wiped { 45 * SECOND } else { 15 * SECOND };
        within(limit, "the new address", || (is_back(), instances(&servers[0])), |seen| *seen == (true, moved.clone()));
    }
}

#[test]
fn a_renamed_server_whose_token_covers_only_its_new_name_registers_its_services_soon() {
    simulate!();
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let secret = "0b6f1d2a-0000-4000-8000-000000000001";
    let start = |name: &str, agent_token: &str| {
        let tokens = format!(r#"initial_management = "root" agent = "{agent_token}" default = "root""#);
        let acl = format!(r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ {tokens} }} }}"#);
        let web = format!(r#"-hcl=service {{ name = "web" token = "{secret}" }}"#);
        Agent::start(dir.path(), &["-server", "-bootstrap", &data, &format!("-node={name}"), &acl, &web])
    };
    let mut server = start("old", "root");
    let token = json!({
        "SecretID": secret,
        "NodeIdentities": [{"NodeName": "new", "Datacenter": "dc1"}],
        "ServiceIdentities": [{"ServiceName": "web"}],
    });
    eventually("a token", || server.put("/v1/acl/token", &token.to_string()), |answer| answer.status == 200);
    server.stop(Signal::KILL);

    let server = start("new", secret);
    let nodes = || rows(&server, "/v1/catalog/service/web").map(|rows| json!(rows.first().map(|row| &row["Node"])));
    within(12 * SECOND, "the service", nodes, |node| *node == Some(json!("new")));
    assert!(server.log().contains("Node info update blocked by ACLs"), "{}", server.log());
}
