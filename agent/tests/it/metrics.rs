//! The metrics that dashboards and alerts for Consul use, with their names and types.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::dns::questions;
use crate::support::{Agent, eventually, scratch, simulate};

/// The expected series, one per line: name, type and, if known, value.
const SERIES: &str = "
consul_autopilot_failure_tolerance gauge 0
consul_autopilot_healthy gauge 1
consul_catalog_register summary
consul_dns_domain_query summary
consul_http_GET_v1_kv__ summary
consul_kvs_apply summary
consul_members_clients{datacenter=\"dc1\"} gauge 0
consul_memberlist_node_instances{network=\"lan\",node_state=\"dead\"} gauge 1
consul_memberlist_queue_broadcasts summary
consul_memberlist_msg_dead{network=\"lan\"} counter 1
consul_memberlist_udp_sent counter
consul_raft_apply counter
consul_raft_commitTime summary
consul_raft_fsm_apply summary
consul_raft_last_index gauge
consul_raft_leader_dispatchLog summary
consul_raft_peers gauge 1
consul_raft_state_candidate counter 1
consul_raft_state_follower counter 1
consul_raft_state_leader counter 1
consul_rpc_cross_dc counter 0
consul_rpc_query counter
consul_rpc_request counter
consul_runtime_alloc_bytes gauge
consul_serf_member_failed{network=\"lan\"} counter 1
consul_serf_queue_Event summary
consul_server_isLeader gauge 1
process_cpu_seconds_total counter
process_open_fds gauge
process_resident_memory_bytes gauge";

/// Returns the lines of `SERIES` that are missing or different in `text`.
fn missing(text: &str) -> Vec<&'static str> {
    let has = |line: &str| text.lines().any(|other| other == line);
    let is_there = |series: &str| {
        let words: Vec<_> = series.split(' ').collect();
        let value = words.get(2).is_none_or(|value| has(&format!("{} {value}", words[0])));
        let name = words[0].split('{').next().unwrap_or_default();
        // A series that is only declared, with a count of 0, counts as missing.
        let is_empty = has(&format!("{name}_count 0")) || words[1..] == ["counter"] && has(&format!("{name} 0"));
        value && !is_empty && has(&format!("# TYPE {name} {}", words[1]))
    };
    SERIES.lines().filter(|series| !series.is_empty() && !is_there(series)).collect()
}

#[test]
fn series_of_dashboards_and_alerts_have_consuls_names() {
    simulate!();
    let dir = scratch();
    let client_dir = scratch();
    let server = Agent::server(dir.path());
    let data = client_dir.path().join("data");
    let join = format!("-join={}", server.address);
    let client = Agent::start(client_dir.path(), &["-node=two", "-data-dir", &data.to_string_lossy(), &join]);
    eventually("a write through the client", || client.put("/v1/kv/a", "1").status, |status| *status == 200);
    assert_eq!(server.get("/v1/kv/a?consistent").status, 200);
    questions("one.node.consul A")[0].of(format!("{}:8600", server.address).parse().expect("an address"));
    drop(client);
    let ask = || missing(&server.get("/v1/agent/metrics?format=prometheus").body);
    eventually("all series", ask, Vec::is_empty);
}

/// Series that both Consul 1.8.7 and this agent send to statsd, with their types. `HOST` is the name of this host.
const PUSHED: &str = "
consul.HOST.autopilot.healthy g
consul.HOST.raft.applied_index g
consul.HOST.raft.commitNumLogs g
consul.HOST.runtime.alloc_bytes g
consul.catalog.register ms
consul.client.api.catalog_nodes.one c
consul.dns.domain_query.one ms
consul.http.GET.v1.catalog.nodes ms
consul.kvs.apply ms
consul.raft.apply c
consul.raft.commitTime ms
consul.raft.leader.dispatchLog ms
consul.raft.state.leader c
consul.rpc.query c";

/// Receives lines for a short time and returns the series of [`PUSHED`] that never arrived.
fn not_pushed(socket: &UdpSocket, seen: &mut BTreeSet<String>) -> Vec<String> {
    let mut packet = [0; 4096];
    while let Ok(length) = socket.recv(&mut packet) {
        let text = String::from_utf8_lossy(&packet[..length]);
        let series = |line: &str| {
            let (name, value) = line.split_once(':')?;
            Some(format!("{name} {}", value.split_once('|')?.1))
        };
        seen.extend(text.lines().filter_map(series));
    }
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let expected = PUSHED.lines().filter(|line| !line.is_empty()).map(|line| line.replace("HOST", &host));
    expected.filter(|series| !seen.contains(series)).collect()
}

#[test]
fn statsd_gets_consuls_series_and_a_reload_changes_the_filter() {
    simulate!();
    let dir = scratch();
    let statsd = UdpSocket::bind("127.0.0.1:0").expect("a port");
    statsd.set_read_timeout(Some(Duration::from_millis(300))).expect("a limit");
    let file = dir.path().join("config.json");
    let configure = |filter: &[&str]| {
        let address = statsd.local_addr().expect("an address").to_string();
        let telemetry = json!({ "statsd_address": address, "prefix_filter": filter });
        std::fs::write(&file, json!({ "telemetry": telemetry }).to_string()).expect("written");
    };
    configure(&[]);
    let data = dir.path().join("data");
    let config = file.to_string_lossy().into_owned();
    let arguments =
        ["-server", "-bootstrap", "-node=one", "-data-dir", &data.to_string_lossy(), "-config-file", &config];
    let agent = Agent::start(dir.path(), &arguments);
    agent.wait_for_leader();
    let mut seen = BTreeSet::new();
    let ask = || {
        agent.put("/v1/kv/a", "1");
        agent.get("/v1/catalog/nodes");
        questions("one.node.consul A")[0].of(format!("{}:8600", agent.address).parse().expect("an address"));
        not_pushed(&statsd, &mut seen)
    };
    eventually("all series", ask, Vec::is_empty);
    let has_http = || agent.get("/v1/agent/metrics").body.contains("consul.http.");
    assert!(has_http());
    configure(&["-consul.http"]);
    assert_eq!(agent.put("/v1/agent/reload", "").status, 200);
    assert!(!has_http());
}

#[test]
fn telemetry_keys_add_the_host_and_drop_the_old_http_series() {
    simulate!();
    let dir = scratch();
    let agent = crate::support::single_server::server(
        dir.path(),
        &["-hcl=telemetry { enable_host_metrics = true disable_compat_1.9 = true }"],
    );
    let series =
        ["consul_host_cpu_idle{cpu=", "consul_host_disk_size{path=", "consul_host_memory_total ", "consul_api_http{"];
    let ask = || agent.get("/v1/agent/metrics?format=prometheus").body;
    let text = eventually("all series", ask, |text| series.iter().all(|name| text.contains(name)));
    assert!(!text.contains("consul_http_"), "{text}");
}

#[test]
fn the_expiry_of_the_ca_has_both_of_consuls_names() {
    simulate!();
    let dir = scratch();
    let agent = crate::support::single_server::server(dir.path(), &["-hcl=connect { enabled = true }"]);
    eventually("the CA", || agent.get("/v1/connect/ca/roots").body, |body| body.contains("RootCert"));
    let series = ["consul_mesh_active_root_ca_expiry ", "consul_mesh_active_signing_ca_expiry "];
    let ask = || agent.get("/v1/agent/metrics?format=prometheus").body;
    eventually("both series", ask, |text| series.iter().all(|name| text.contains(name)));
}

#[test]
fn sigusr1_prints_the_metrics_which_count_a_request_without_servers_as_failed() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-data-dir", &dir.path().join("data").to_string_lossy()]);
    assert_eq!(agent.get("/v1/kv/a").status, 500);
    agent.signal(Signal::USR2);
    agent.signal(Signal::USR1);
    let log = eventually("the metrics", || agent.log(), |log| log.contains("\nconsul_client_rpc_failed "));
    assert!(!log.contains("\nconsul_client_rpc_failed 0"), "{log}");
}
