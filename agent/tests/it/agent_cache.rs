//! The agent cache at rest, and after a change of its token.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::discovery::dig;
use crate::support::single_server::{ACCESSOR, ACL, ROOT, SECRET, client, run, server_with_acls};
use crate::support::{Agent, scratch, simulate};

const SERVICES: usize = 30;
const READS_ALL: &str = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
/// Several times the TTL of tokens, after which every feed is at rest.
const SETTLING: Duration = Duration::from_secs(5);

/// Returns a server with services, and a client whose default token has read each by a view and by a blocking query.
fn start(dirs: [&Path; 2]) -> (Agent, Agent) {
    let server = server_with_acls(dirs[0]);
    run(&server, &format!("acl token create -accessor={ACCESSOR} -secret={SECRET} -service-identity=other"));
    permit(&server, "all", READS_ALL);
    for number in 0..SERVICES {
        let service = json!({"Service": format!("s{number}")});
        let body = json!({"Node": format!("n{number}"), "Address": "10.0.0.1", "Service": service});
        assert_eq!(server.put(&format!("/v1/catalog/register?{ROOT}"), &body.to_string()).status, 200);
    }
    let settings = format!(
        r#"-hcl=acl {{ tokens {{ default = "{SECRET}" agent = "root" }} }} dns_config {{ use_cache = true }}
        performance {{ rpc_hold_timeout = "100ms" }}"#
    );
    let client = client(dirs[1], &server, &[ACL, &settings]);
    for number in 0..SERVICES {
        assert_eq!(answers(&client, number), [true; 3]);
    }
    sleep(SETTLING);
    (server, client)
}

fn permit(server: &Agent, policy: &str, rules: &str) {
    let put = |path: &str, body: serde_json::Value| server.put(&format!("/v1/acl/{path}?{ROOT}"), &body.to_string());
    assert_eq!(put("policy", json!({"Name": policy, "Rules": rules})).status, 200);
    assert_eq!(put(&format!("token/{ACCESSOR}"), json!({"Policies": [{"Name": policy}]})).status, 200);
}

/// Whether the client finds a service by DNS, its node by DNS, and the service in the catalog.
fn answers(client: &Agent, number: usize) -> [bool; 3] {
    let resolves = |name: String| !dig(client, &format!("{name}.consul A")).is_empty();
    let is_listed = client.get(&format!("/v1/catalog/service/s{number}?cached")).body.contains("10.0.0.1");
    [resolves(format!("s{number}.service")), resolves(format!("n{number}.node")), is_listed]
}

#[test]
fn at_rest_a_client_asks_for_its_token_and_for_no_entry() {
    const SECONDS: usize = 60;
    simulate!();
    let dirs = [scratch(), scratch()];
    let (_server, client) = start([dirs[0].path(), dirs[1].path()]);
    let calls = || -> usize {
        let text = client.get(&format!("/v1/agent/metrics?format=prometheus&{ROOT}")).body;
        text.lines().find_map(|line| line.strip_prefix("consul_client_rpc ")?.parse().ok()).expect(&text)
    };
    let before = calls();
    sleep(Duration::from_secs(SECONDS as u64));
    // The token is resolved once a second, and anti-entropy and coordinates need a few calls.
    assert!(calls() - before < SECONDS + SERVICES, "{} calls", calls() - before);
}

#[test]
fn unread_results_follow_a_change_of_their_token_and_outlast_the_servers() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let (mut server, client) = start([dirs[0].path(), dirs[1].path()]);
    permit(&server, "without-n1", &format!(r#"{READS_ALL} node "n1" {{ policy = "deny" }}"#));
    sleep(SETTLING);
    permit(&server, "without-n2", &format!(r#"{READS_ALL} node "n2" {{ policy = "deny" }}"#));
    sleep(SETTLING);
    assert_eq!(answers(&client, 0), [true; 3]);
    server.stop(Signal::KILL);
    for number in 0..SERVICES {
        assert_eq!(answers(&client, number), [number != 2; 3], "{number}");
    }
}

#[test]
fn a_token_that_is_deleted_while_nobody_reads_gets_nothing_in_a_later_outage() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let (mut server, client) = start([dirs[0].path(), dirs[1].path()]);
    run(&server, &format!("acl token delete -accessor-id={ACCESSOR}"));
    sleep(SETTLING);
    server.stop(Signal::KILL);
    assert_eq!(answers(&client, 0), [false; 3]);
}
