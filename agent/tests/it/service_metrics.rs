//! The leader's series of instances by service and status.

use serde_json::{Value, json};

use crate::support::single_server::{self, ROOT, SECRET};
use crate::support::{Agent, eventually, leader_among, scratch, simulate};

/// Returns a service's numbers of instances that are passing, warning, critical and in maintenance, separated by
/// spaces. Empty if the metrics have no series for the service.
fn counts(agent: &Agent, token: &str, service: &str) -> String {
    let answer = agent.get(&format!("/v1/agent/metrics?format=prometheus&{token}"));
    assert_eq!(answer.status, 200, "{answer:?}");
    let value = |status: &str| {
        let series = format!("quorate_service_instances{{service_name={service:?},status={status:?}}} ");
        answer.body.lines().find_map(|line| line.strip_prefix(&series))
    };
    ["passing", "warning", "critical", "maintenance"].into_iter().filter_map(value).collect::<Vec<_>>().join(" ")
}

#[test]
fn instances_are_counted_by_their_worst_check_under_the_scraping_token() {
    simulate!();
    let dir = scratch();
    let server = single_server::server_with_acls(dir.path());
    let put =
        |path: &str, body: Value| assert_eq!(server.put(&format!("{path}?{ROOT}"), &body.to_string()).status, 200);
    for (node, service, check, owner, status) in [
        ("a", "web", "http", "web", "passing"),
        ("a", "db", "sql", "db", "critical"),
        ("b", "Web", "http", "Web", "warning"),
        ("c", "web", "http", "web", "warning"),
        ("c", "web", "disk", "", "critical"),
        ("d", "web", "http", "web", "critical"),
        ("d", "web", "_node_maintenance", "", "critical"),
        ("e", "web", "_service_maintenance:web", "web", "critical"),
    ] {
        let check = json!({"CheckID": check, "Name": check, "ServiceID": owner, "Status": status});
        put(
            "/v1/catalog/register",
            json!({"Node": node, "Address": "127.0.0.1", "Service": {"Service": service}, "Check": check}),
        );
    }
    assert_eq!(counts(&server, ROOT, "web"), "1 1 1 2");
    assert_eq!(counts(&server, ROOT, "db"), "0 0 1 0");

    let rules = r#"agent "one" { policy = "read" } service "web" { policy = "read" } node "a" { policy = "read" }"#;
    put("/v1/acl/policy", json!({"Name": "scrape", "Rules": rules}));
    put("/v1/acl/token", json!({"SecretID": SECRET, "Policies": [{"Name": "scrape"}]}));
    assert_eq!(counts(&server, &format!("token={SECRET}"), "web"), "1 0 0 0");
    assert_eq!(counts(&server, &format!("token={SECRET}"), "db"), "");
}

#[test]
fn followers_and_a_deposed_leader_have_no_series() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let start = |at: usize| {
        let data = format!("-data-dir={}", dirs[at].path().join("data").display());
        Agent::start(dirs[at].path(), &["-server", "-bootstrap-expect=2", &format!("-node=s{at}"), &data])
    };
    let mut servers = vec![start(0), start(1)];
    assert_eq!(servers[0].put(&format!("/v1/agent/join/{}", servers[1].address), "").status, 200);
    let read_counts = || servers.iter().map(|server| counts(server, "", "consul")).collect::<String>();
    eventually("series at one server", read_counts, |counts| counts == "2 0 0 0");
    let leader = servers.remove(leader_among(&servers, &servers[0]));
    drop(servers);
    eventually("no series without a quorum", || counts(&leader, "", "consul"), String::is_empty);
    assert!(leader.get("/v1/agent/metrics?format=prometheus").body.contains("\nconsul_server_isLeader 0\n"));
}
