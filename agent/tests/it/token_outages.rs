//! Requests whose token an agent has to look up while the servers that know it are away.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::support::single_server::{ACL, ROOT};
use crate::support::{Agent, Answer, Lan, eventually, http_request, scratch, simulate};

const SERVER: &str = "-server -bootstrap-expect=1";

/// Starts a server at the first host, and at the second an agent with these flags and settings.
fn start(lan: &Lan, dir: &Path, flags: &str, settings: &str) -> [Agent; 2] {
    let first = r#"acl { tokens { initial_management = "root" } }"#;
    [(0, SERVER, first), (1, flags, settings)].map(|(number, flags, settings)| {
        let home = dir.join(number.to_string());
        std::fs::create_dir(&home).expect("a directory");
        let flags = format!("{flags} -node=n{number} -retry-interval=1s -data-dir={}/data", home.display());
        let arguments: Vec<_> = flags.split(' ').chain([ACL, "-hcl", settings]).collect();
        let host = &lan.hosts[number];
        let agent = Agent::launch_at(host.address.clone(), Some(host), &home, &arguments);
        agent.wait_for_http();
        eventually("the first token", || agent.get(&format!("/v1/agent/self?{ROOT}")).status, |status| *status == 200);
        agent
    })
}

/// Creates a management token that no other agent has seen.
fn new_token(server: &Agent) -> String {
    let token = json!({ "Policies": [{ "Name": "global-management" }] }).to_string();
    server.put(&format!("/v1/acl/token?{ROOT}"), &token).json()["SecretID"].as_str().expect("a secret").to_owned()
}

fn create_token_at(agent: &Agent, token: &str) -> Answer {
    let line = format!("PUT /v1/acl/token?token={token}");
    http_request(&agent.http(), &line, "{}", Duration::from_secs(30)).expect("an answer")
}

fn check_blips_and_an_outage(flags: &str, settings: &str, status_in_outage: u16) {
    let dir = scratch();
    let lan = Lan::new(2);
    let [server, agent] = start(&lan, dir.path(), flags, settings);
    for (is_silent, seconds) in [(false, 1), (true, 1), (false, 3)] {
        let tokens = [new_token(&server), "unknown".to_owned()];
        lan.change_link(0, 1, |link| (link.is_cut, link.resets) = (is_silent, !is_silent));
        let answers = std::thread::scope(|scope| {
            let requests = tokens.each_ref().map(|token| scope.spawn(|| create_token_at(&agent, token)));
            std::thread::sleep(Duration::from_secs(seconds));
            lan.heal();
            requests.map(|request| request.join().expect("no panic"))
        });
        let [valid, unknown] = &answers;
        assert_eq!([valid.status, unknown.status], [200, 403], "{seconds} s, silent: {is_silent}: {answers:?}");
        assert!(unknown.body.contains("ACL not found"), "{}", unknown.body);
    }

    let token = new_token(&server);
    lan.change_link(0, 1, |link| link.resets = true);
    let answer = create_token_at(&agent, &token);
    assert_eq!(answer.status, status_in_outage, "{}", answer.body);
    assert!(answer.body.contains("no server resolves the token"), "{}", answer.body);
    assert!(!answer.body.contains("ACL not found"), "{}", answer.body);
    lan.heal();
    assert_eq!(create_token_at(&agent, &token).status, 200, "right after the outage");
}

#[test]
fn a_lookup_at_a_client_outlasts_a_blip_and_an_outage_is_no_unknown_token() {
    simulate!();
    check_blips_and_an_outage("-retry-join=172.20.20.10", r#"acl { down_policy = "extend-cache" }"#, 500);
}

#[test]
fn the_down_policy_denies_only_after_the_wait_of_a_request() {
    simulate!();
    check_blips_and_an_outage("-retry-join=172.20.20.10", r#"acl { down_policy = "deny" }"#, 403);
}

#[test]
fn a_lookup_at_the_primary_datacenter_outlasts_a_blip() {
    simulate!();
    let flags = format!("{SERVER} -datacenter=dc2 -retry-join-wan=172.20.20.10 -retry-interval-wan=1s");
    check_blips_and_an_outage(&flags, r#"primary_datacenter = "dc1""#, 500);
}

#[test]
fn a_server_without_a_state_calls_no_token_unknown() {
    simulate!();
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let server = Agent::start(dir.path(), &["-server", "-bootstrap-expect=3", ACL, &data]);
    let answer = server.get(&format!("/v1/agent/self?{ROOT}"));
    assert_eq!(answer.status, 500, "{}", answer.body);
    assert!(answer.body.starts_with("no server resolves the token"), "{}", answer.body);
}
