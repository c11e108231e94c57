//! The parts of an agent set their conditions when they meet a fault, and clear them when it is over.

use std::collections::BTreeSet;
use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use shared_api::conditions::{Condition, Conditions, Kind, PATH};
use shared_api::self_test::CONSOLE_USER_AGENT;

use crate::dns::questions;
use crate::strangers::wait_for_id;
use crate::support::single_server::{ACCESSOR, ACL, ROOT, SECRET, client, run, server, server_with_acls};
use crate::support::{Agent, Lan, SmallDisk, eventually, http_request_with, scratch, simulate, throughout};

/// A kind, its subject, and a part of its evidence.
type Expected<'a> = (Kind, &'a str, &'a str);

const AGENT_TOKEN: &str = r#"-hcl=acl { tokens { agent = "root" } }"#;

/// Returns the agent's conditions, except that about free disk space, which depends on the machine that runs the tests.
fn conditions(asked: &Agent) -> Vec<Condition> {
    let answer = asked.get(&format!("{PATH}?{ROOT}"));
    let all: Conditions = serde_json::from_str(&answer.body).unwrap_or_else(|_| panic!("{answer:?}"));
    all.conditions.into_iter().filter(|it| it.kind != Kind::DiskNearlyFull).collect()
}

fn matches(condition: &Condition, (kind, subject, evidence): &Expected<'_>) -> bool {
    // The subject of a watch ends with a hash.
    let named = condition.subject.split(" #").next();
    condition.kind == *kind && named == Some(*subject) && condition.evidence.contains(evidence)
}

/// Calls `provoke` repeatedly until the agent reports all `expected` conditions. Returns the agent's conditions.
#[track_caller]
fn expect(asked: &Agent, expected: &[Expected<'_>], mut provoke: impl FnMut()) -> Vec<Condition> {
    let ask = || {
        provoke();
        conditions(asked)
    };
    eventually("the conditions", ask, |found| expected.iter().all(|one| found.iter().any(|it| matches(it, one))))
}

#[track_caller]
fn expect_end(asked: &Agent, ended: &[Expected<'_>]) {
    let is_ended = |it: &Condition| ended.iter().any(|(kind, subject, _)| matches(it, &(*kind, subject, "")));
    eventually("the end of the conditions", || conditions(asked), |found| !found.iter().any(is_ended));
}

fn resolve(agent: &Agent, question: &str) {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    socket.send_to(&questions(question)[0].bytes(), (agent.address.as_str(), 8600)).expect("sent");
    socket.recv(&mut [0; 1232]).expect("an answer");
}

#[track_caller]
fn put(agent: &Agent, path: &str, body: &serde_json::Value) {
    let answer = agent.put(path, &body.to_string());
    assert_eq!(answer.status, 200, "{path}: {answer:?}");
}

#[test]
fn refused_tokens_are_conditions_until_they_are_replaced() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server_with_acls(dirs[0].path());
    run(&server, "acl set-agent-token agent root");
    run(&server, &format!("acl token create -accessor {ACCESSOR} -secret {SECRET} -service-identity web"));
    let client = client(dirs[1].path(), &server, &[ACL]);
    let web = json!({ "Name": "web", "Port": 80, "Check": { "TTL": "1h", "Status": "passing" } });
    put(&client, &format!("/v1/agent/service/register?token={SECRET}"), &web);
    let caller = format!("127.0.0.1 {ACCESSOR} key:read");
    let of_tokens = [
        (Kind::AgentToken, "", "lacks permission 'node:write'"),
        (Kind::DnsDenied, "web", "NXDOMAIN: anonymous token lacks permission 'service:read'"),
        (Kind::CallerRefused, &caller, "GET /v1/kv/app?token=<hidden> from 127.0.0.1: "),
        (Kind::CallerRefused, &caller, &format!("'{ACCESSOR}' lacks permission 'key:read' on \"app\"")),
    ];
    let found = expect(&server, &of_tokens, || {
        resolve(&client, "web.service.consul A");
        client.get(&format!("/v1/kv/app?token={SECRET}"));
    });
    assert!(!format!("{found:?}").contains(SECRET), "{found:?}");
    assert!(found.iter().all(|it| it.kind != Kind::RepeatedError), "{found:?}");
    run(&client, "acl set-agent-token agent root");
    run(&client, "acl set-agent-token dns root");
    expect_end(&server, &of_tokens[..2]);

    let hidden =
        [(Kind::CallerRefused, "127.0.0.1 service:read", "GET /v1/health/service/web from 127.0.0.1: ACLs leave the")];
    expect(&server, &hidden, || drop(client.get("/v1/health/service/web")));

    run(&server, &format!("acl token delete -id {ACCESSOR}"));
    put(&client, &format!("/v1/agent/check/fail/service:web?{ROOT}"), &json!({}));
    let deleted = [(Kind::RegistrationToken, "check service:web", "the status critical of check service:web")];
    expect(&server, &deleted, || {});
    put(&client, &format!("/v1/agent/service/register?{ROOT}"), &web);
    expect_end(&server, &deleted);
}

#[test]
fn a_client_without_servers_tells_its_own_host_the_types_of_its_conditions() {
    simulate!();
    let dir = scratch();
    let lan = Lan::new(2);
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let flags = [ACL, &data, "-client=0.0.0.0", "-retry-join=172.20.20.11"];
    let client = Agent::launch_at(lan.hosts[0].address.clone(), Some(&lan.hosts[0]), dir.path(), &flags);
    client.wait_for_http();
    let line = format!("GET {PATH}?{ROOT}");
    let ask = |from: usize, to: &str| {
        lan.hosts[from]
            .within(|| http_request_with(to, &line, "", "", Duration::from_secs(30)))
            .expect("an answer")
            .body
    };
    let listed = eventually("the failed join", || ask(0, "127.0.0.1:8500"), |body| body.contains("join-failed"));
    let all: Conditions = serde_json::from_str(&listed).expect("conditions");
    assert!(all.conditions.iter().all(|it| it.subject.is_empty() && it.evidence.is_empty()), "{listed}");
    let refusal = "no server resolves the token, since none with the ACLs answers this agent: try again later";
    assert_eq!(ask(1, &client.http()), refusal);
}

#[test]
fn an_agent_reports_its_own_faults_as_conditions() {
    let dir = scratch();
    let file = dir.path().join("config.json");
    let path = file.to_string_lossy();
    let configure = |handler: &str, more: &str| {
        let watch = json!({ "type": "key", "key": "a", "args": [handler] });
        let text = format!(r#"{{"watches": [{watch}], "recursors": ["127.0.0.1:1"] {more}}}"#);
        std::fs::write(&file, text).expect("written");
    };
    configure("false", "");
    let agent = server(dir.path(), &["-config-file", &path, "-enable-script-checks", "-log-level=err"]);
    let register = |service| put(&agent, "/v1/agent/service/register", &service);
    register(json!({ "Name": "web", "Port": 80, "Check": { "TTL": "1h" } }));
    register(json!({ "Name": "job", "Check": { "Args": ["/no/such/program"], "Interval": "1s" } }));
    register(json!({ "ID": "one", "Name": "old" }));
    register(json!({ "ID": "one", "Name": "new" }));
    for result in ["pass", "fail", "pass", "fail"] {
        put(&agent, &format!("/v1/agent/check/{result}/service:web"), &json!({}));
    }
    agent.put("/v1/agent/service/register", r#"{"Name": "api", "Connect": {"SidecarService": {}}}"#);
    configure("false", ",");
    assert_eq!(agent.put("/v1/agent/reload", "").status, 500);
    let curable = [
        (Kind::CheckFlapping, "service:web", "3 times"),
        (Kind::ConfigurationNotApplied, &*path, "the last reload has failed"),
        (Kind::WatchFailed, "false", "exit status 1"),
        (Kind::InstanceRemoved, "old", "both have the ID one"),
    ];
    let others = [
        (Kind::MeshRequested, "a sidecar for api", "no service mesh"),
        (Kind::Recursor, "127.0.0.1:1", "does not answer"),
        (Kind::RequestsFailing, "PUT /v1/session/create", "decode failed"),
        (Kind::RequestsFailing, "PUT /v1/agent/check/pass/billing", "Unknown check"),
        (Kind::RequestsFailing, "PUT /v1/agent/check/pass/mailer", "Unknown check"),
        (Kind::DnsEmpty, "wbe", "NXDOMAIN"),
        (Kind::DnsEmpty, "job", "NXDOMAIN"),
        (Kind::DnsEmpty, "new", "for v2.new.service.consul"),
        (Kind::EmptyLookup, "com", "NXDOMAIN"),
        (Kind::EmptyLookup, "none", "no instance"),
        (Kind::RepeatedError, "Check failed to start", "check=service:job"),
    ];
    let found = expect(&agent, &[&curable[..], &others[..]].concat(), || {
        resolve(&agent, "example.test A");
        for name in ["wbe", "job", "v2.new", "example.com"] {
            resolve(&agent, &format!("{name}.service.consul A"));
        }
        agent.get("/v1/health/service/none");
        agent.put("/v1/session/create", "{");
        for check in ["billing", "mailer"] {
            agent.put(&format!("/v1/agent/check/pass/{check}"), "");
        }
    });
    assert_eq!(found.len(), curable.len() + others.len(), "{found:?}");

    configure("true", r#", "disable_coordinates": true, "limits": {"http_max_conns_per_client": 20}"#);
    put(&agent, "/v1/agent/reload", &json!({}));
    put(&agent, "/v1/agent/service/deregister/web", &json!({}));
    register(json!({ "Name": "old" }));
    expect_end(&agent, &curable);
    let connections: Vec<_> = (0..30).map(|_| TcpStream::connect(agent.http()).expect("connected")).collect();
    eventually("the refusal", || agent.try_get("/v1/status/leader").map_or(429, |it| it.status), |it| *it == 429);
    drop(connections);
    eventually("an answer", || agent.try_get("/v1/status/leader").map(|it| it.status).ok(), |it| *it == Some(200));
    let later = [
        (Kind::ConfigurationNotApplied, "disable_coordinates", "after a restart"),
        (Kind::ConnectionLimit, "127.0.0.1", "limits.http_max_conns_per_client"),
    ];
    expect(&agent, &later, || {});

    let limit = agent.limit_descriptors(Some(3));
    let waiting = TcpStream::connect(agent.http()).expect("in the backlog");
    std::thread::sleep(Duration::from_millis(500));
    agent.limit_descriptors(limit);
    drop(waiting);
    expect(&agent, &[(Kind::Descriptors, "", "")], || {});
}

#[test]
fn a_refused_join_is_a_condition_at_both_ends() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch(), scratch()];
    let first = server(dirs[0].path(), &[]);
    let join = format!("-retry-join={}", first.address);
    let joining = |at: usize, more: &[&str]| {
        let data = format!("-data-dir={}", dirs[at].path().join("data").display());
        Agent::start(dirs[at].path(), &[&[data.as_str(), &join], more].concat())
    };
    let keyed = joining(1, &["-node=keyed", "-encrypt=pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="]);
    let mut foreign = joining(2, &["-node=foreign", "-datacenter=other"]);
    let mut stranger = server(dirs[3].path(), &["-node=stranger"]);
    for server in [&first, &stranger] {
        put(server, "/v1/kv/own", &json!(1));
        wait_for_id(server);
    }
    let refusal = first.put(&format!("/v1/agent/join/{}", stranger.address), "");
    assert!(refusal.status == 500 && refusal.body.contains("Member 'stranger' is a server"), "{refusal:?}");
    expect(&keyed, &[(Kind::GossipKey, "", "Failed to join")], || {});
    expect(&foreign, &[(Kind::WrongDatacenter, "", "wrong datacenter 'dc1'")], || {});
    let of_key = (Kind::GossipKey, keyed.address.as_str(), "encryption is not configured");
    let curable = [(Kind::WrongDatacenter, "foreign", "'other'"), (Kind::Stranger, "stranger", "its cluster ID is")];
    expect(&first, &[of_key, curable[0], curable[1]], || {});
    // The stranger is pinged every 5 s, and a ping waits 3 s, so at least one stays unanswered.
    stranger.signal(Signal::STOP);
    let has_stranger = |found: &Vec<Condition>| found.iter().any(|it| matches(it, &curable[1]));
    throughout(Duration::from_secs(9), "the stranger's condition", || conditions(&first), has_stranger);
    stranger.stop(Signal::KILL);
    foreign.stop(Signal::KILL);
    std::fs::remove_dir_all(dirs[2].path().join("data")).expect("removed");
    let _corrected = joining(2, &["-node=foreign"]);
    expect_end(&first, &curable);
}

#[test]
fn a_client_says_what_its_limit_refuses_and_what_the_catalog_lacks() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = server(dirs[0].path(), &[]);
    let client = client(dirs[1].path(), &server, &["-hcl=limits { rpc_rate = 20 rpc_max_burst = 20 }"]);
    let web = json!({ "Name": "web", "Check": { "TTL": "1h", "Status": "passing" } });
    put(&client, "/v1/agent/service/register", &web);
    eventually("the instance", || server.get("/v1/health/service/web?passing").json(), |it| *it != json!([]));
    let flood = || (0..40).for_each(|_| drop(client.get("/v1/kv/a")));
    expect(&server, &[(Kind::RateLimit, "limits.rpc_rate", "GET /v1/kv/a from 127.0.0.1")], flood);

    server.stop(Signal::KILL);
    put(&client, "/v1/agent/check/fail/service:web", &json!({}));
    let unwritten = [(Kind::CatalogSync, "", "the catalog lacks the status critical of check service:web")];
    expect(&client, &unwritten, || {});
    server.restart();
    expect_end(&client, &unwritten);
}

#[test]
#[ignore = "needs root"]
fn the_room_of_the_data_directory_is_measured() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), 200);
    let data = disk.path.join("data").display().to_string();
    let agent = Agent::start(dir.path(), &["-server", "-bootstrap", "-data-dir", &data]);
    agent.wait_for_leader();
    disk.fill();
    let full = [(Kind::DiskFull, data.as_str(), "100 % full")];
    expect(&agent, &full, || {});
    disk.make_room();
    expect_end(&agent, &full);
}

#[test]
fn a_new_cluster_with_a_restart_port_checks_and_a_weak_console_has_none() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch(), scratch()];
    let root = r#"-hcl=acl { tokens { initial_management = "root" } }"#;
    let mut servers: Vec<Agent> = Vec::new();
    for (at, dir) in dirs[..3].iter().enumerate() {
        let own = [format!("-node=server-{at}"), format!("-data-dir={}", dir.path().join("data").display())];
        let join = servers.first().map(|first| format!("-retry-join={}", first.address));
        let mut arguments = vec!["-server", "-bootstrap-expect=3", ACL, root, AGENT_TOKEN];
        arguments.extend(own.iter().chain(&join).map(String::as_str));
        servers.push(Agent::start(dir.path(), &arguments));
    }
    let find_leader = || {
        let address = servers[0].get("/v1/status/leader").body;
        servers.iter().position(|server| address.contains(&format!("{}:", server.address)))
    };
    let leader = eventually("a leader", find_leader, Option::is_some).expect("a leader");
    let follower = (leader + 1) % 3;
    let data = format!("-data-dir={}", dirs[3].path().join("data").display());
    let join = format!("-retry-join={}", servers[follower].address);
    let client = Agent::start(dirs[3].path(), &["-node=client", &data, &join, ACL, AGENT_TOKEN]);
    // Until then its requests have no mark of the console.
    eventually("the client's cluster", || dirs[3].path().join("data/cluster-id").exists(), |exists| *exists);
    let ask_as_console = |target: &str| {
        let headers = format!("User-Agent: {CONSOLE_USER_AGENT}\r\n");
        let answer = http_request_with(&client.http(), &format!("GET {target}"), &headers, "", Duration::from_secs(60));
        answer.expect("an answer").status
    };
    eventually("the first token", || ask_as_console(&format!("/v1/acl/tokens?{ROOT}")), |status| *status == 200);
    assert_eq!(ask_as_console("/v1/kv/weak"), 403);
    servers[leader].stop(Signal::TERM);
    servers[leader].start_again();
    let ask = || {
        ask_as_console("/v1/kv/weak");
        for port in [8300, 8301, 8500, 8600] {
            drop(TcpStream::connect((servers[follower].address.as_str(), port)).expect("connected"));
        }
        conditions(&client)
    };
    throughout(Duration::from_secs(7), "no condition", ask, Vec::is_empty);
    let rows = |agent: &Agent| agent.get(&format!("/v1/operator/top?{ROOT}")).body;
    let counted: BTreeSet<_> = servers.iter().chain([&client]).map(rows).collect();
    assert!(counted.iter().all(|top| top.contains("Read") && !top.contains("weak")), "{counted:?}");
}
