//! Service discovery while servers have no leader, are dead, or are replaced; and on dual-stack and mTLS hosts.

use std::time::Duration;

use hickory_proto::op::Message;
use rustix::process::Signal;
use serde_json::json;

use crate::dns::questions;
use crate::login::ask;
use crate::streaming::gauge;
use crate::support::single_server::{ACCESSOR, ACL, ROOT, SECRET, client, run, server, server_with_acls};
use crate::support::{Agent, eventually, http_request_with, own_address, scratch, simulate, within};
use crate::tls::{STRICT, make_certificates, settings, start_servers};

const USE_CACHE: &str = "-hcl=dns_config { use_cache = true }";
const SHORT_HOLD: &str = r#"-hcl=performance { rpc_hold_timeout = "1s" }"#;
const WEB: &str = "/v1/health/service/web";

/// Returns the data of the answers to a question such as `web.service.consul A`.
pub(crate) fn dig(agent: &Agent, question: &str) -> Vec<String> {
    let response = questions(question)[0].of(format!("{}:8600", agent.address).parse().unwrap());
    Message::from_vec(&response).unwrap().answers.iter().map(|record| record.data.to_string()).collect()
}

/// Registers the service `web` on the node `ext`.
fn register(agent: &Agent, address: &str) {
    let body = json!({"Node": "ext", "Address": address, "Service": {"Service": "web"}});
    assert_eq!(agent.put(&format!("/v1/catalog/register?{ROOT}"), &body.to_string()).status, 200);
}

#[test]
fn discovery_max_stale_answers_catalog_and_health_without_a_leader() {
    simulate!();
    let dir = scratch();
    let config = dir.path().join("config.hcl");
    std::fs::write(&config, "discovery_max_stale = \"5m\"\nperformance { rpc_hold_timeout = \"1s\" }").unwrap();
    let mut servers = start_servers(dir.path(), &config);
    let last = servers.pop().unwrap();
    eventually("the state", || last.get("/v1/catalog/services").body, |body| body.contains("consul"));
    servers.iter().for_each(|server| server.signal(Signal::KILL));
    eventually("no leader", || last.get("/v1/status/leader").body, |body| !body.contains(":8300"));
    for path in [WEB, "/v1/health/state/any", "/v1/catalog/nodes", "/v1/catalog/node/a?max_stale=1h"] {
        assert_eq!(last.get(path).header("x-consul-effective-consistency"), Some("stale"), "{path}");
    }
    for path in ["/v1/kv/a", "/v1/catalog/nodes?leader", "/v1/catalog/nodes?max_stale=1ms"] {
        assert_eq!(last.get(path).body, "No cluster leader", "{path}");
    }
}

#[test]
fn a_client_answers_for_nodes_and_prepared_queries_without_servers() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = server_with_acls(dirs[0].path());
    let client = client(dirs[1].path(), &server, &[ACL, USE_CACHE, r#"-hcl=acl { tokens { dns = "root" } }"#]);
    let query = json!({"Name": "web", "Service": {"Service": "web"}});
    assert_eq!(ask(&server.http(), "root", "POST /v1/query", &query).0, 200);
    let answers = || ["web.service", "ext.node", "web.query"].map(|name| dig(&client, &format!("{name}.consul A")));
    for address in ["10.0.0.1", "10.0.0.2"] {
        register(&server, address);
        eventually("the address", answers, |found| *found == [[address]; 3]);
    }
    let execute = |directives: &str| {
        let line = format!("GET /v1/query/web/execute?cached&{ROOT}");
        let header = format!("Cache-Control: {directives}\r\n");
        let answer = http_request_with(&client.http(), &line, &header, "", Duration::from_secs(30)).unwrap();
        answer.header("x-cache").map_or(answer.status.to_string(), str::to_owned)
    };
    assert_eq!(["max-age=0", "max-age=600"].map(execute), ["MISS", "HIT"]);
    let datacenters = || client.get("/v1/catalog/datacenters?cached").json();
    assert_eq!(datacenters(), json!(["dc1"]));
    server.stop(Signal::KILL);
    assert_eq!(answers(), [["10.0.0.2"]; 3]);
    assert_eq!(["", "max-age=0, stale-if-error=600", "must-revalidate"].map(execute), ["HIT", "HIT", "500"]);
    assert_eq!(datacenters(), json!(["dc1"]));
}

#[test]
fn dns_reuses_the_result_of_a_prepared_query_for_cache_max_age() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server(dirs[0].path(), &[]);
    let client = client(dirs[1].path(), &server, &[r#"-hcl=dns_config { use_cache = true cache_max_age = "1h" }"#]);
    let query = json!({"Name": "web", "Service": {"Service": "web"}});
    assert_eq!(ask(&server.http(), "root", "POST /v1/query", &query).0, 200);
    register(&server, "10.0.0.1");
    eventually("the address", || dig(&client, "web.query.consul A"), |found| *found == ["10.0.0.1"]);
    register(&server, "10.0.0.2");
    eventually("the new address", || dig(&client, "web.service.consul A"), |found| *found == ["10.0.0.2"]);
    assert_eq!(dig(&client, "web.query.consul A"), ["10.0.0.1"]);
}

#[test]
fn caches_and_blocking_queries_follow_a_server_with_an_older_state() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = server(dirs[0].path(), &[]);
    let client = client(dirs[1].path(), &server, &[USE_CACHE]);
    register(&server, "10.0.0.1");
    let backup = dirs[0].path().join("backup.snap");
    run(&server, &format!("snapshot save {}", backup.display()));
    for number in 2..=50 {
        register(&server, &format!("10.0.0.{number}"));
    }
    let cached = || client.get(&format!("{WEB}?cached"));
    let root = || client.get("/v1/agent/connect/ca/roots").json()["ActiveRootID"].clone();
    let old_root = root();
    let index: u64 = server.get(WEB).header("x-consul-index").unwrap().parse().unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| client.get(&format!("{WEB}?index={index}")));
        eventually("the view of the query", || gauge(&client, "views.open"), |open| *open == 1.0);
        assert!(cached().body.contains("\"10.0.0.50\""));
        assert_eq!(dig(&client, "ext.node.consul A"), ["10.0.0.50"]);
        server.stop(Signal::KILL);
        let has_failed = |log: &String| log.contains("RPC failed to server");
        eventually("the client notices", || client.log(), has_failed);
        let data = dirs[0].path().join("data");
        let old = dirs[0].path().join("old");
        std::fs::rename(&data, &old).unwrap();
        std::fs::create_dir(&data).unwrap();
        std::fs::copy(old.join("node-id"), data.join("node-id")).unwrap();
        server.restart();
        run(&server, &format!("join {}", client.address));
        run(&server, &format!("snapshot restore {}", backup.display()));
        let lower: u64 = waiting.join().unwrap().header("x-consul-index").unwrap().parse().unwrap();
        assert!(lower < index, "{lower} after {index}");
    });
    for mode in ["", "cached", "stale&near=_agent", "consistent"] {
        let late = client.get(&format!("{WEB}?index={index}&{mode}"));
        assert!(crate::streaming::index(&late) < index, "a query that arrives after the loss, {mode}: {late:?}");
    }
    eventually("the old address", || cached().body, |body| body.contains("\"10.0.0.1\""));
    eventually("the same in DNS", || dig(&client, "ext.node.consul A"), |found| *found == ["10.0.0.1"]);
    eventually("another root", root, |root| *root != old_root);
}

#[test]
fn the_cache_outlasts_a_remote_datacenter_within_the_down_policy() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch()];
    let mut primary = server_with_acls(dirs[0].path());
    register(&primary, "10.0.0.1");
    let join = format!("-retry-join-wan={}", primary.address);
    let secondary = |number: usize, down_policy: &str| {
        let config = format!(
            r#"-hcl=datacenter = "{down_policy}" primary_datacenter = "dc1"
            acl {{ down_policy = "{down_policy}" tokens {{ replication = "root" }} }}"#
        );
        server(dirs[number].path(), &[ACL, SHORT_HOLD, &join, &config])
    };
    let extending = secondary(1, "extend-cache");
    let denying = secondary(2, "deny");
    let cached = |agent: &Agent| agent.get(&format!("{WEB}?cached&dc=dc1&{ROOT}"));
    for agent in [&extending, &denying] {
        eventually("an entry", || cached(agent), |answer| answer.header("x-cache") == Some("HIT"));
    }
    primary.stop(Signal::KILL);
    let old = eventually("an age", || cached(&extending), |answer| answer.header("age").is_some_and(|age| age > "1"));
    assert!(old.body.contains("10.0.0.1"), "{}", old.body);
    eventually("the refusal", || cached(&denying).status, |status| *status != 200);
}

#[test]
fn dual_stack_nodes_and_services_have_records_of_both_families() {
    simulate!();
    let dir = scratch();
    let services = r#"-hcl=services = [
        { name = "plain" },
        { name = "four" address = "10.0.0.4" },
        { name = "both" address = "10.0.0.5" tagged_addresses { lan_ipv6 { address = "fd00::5" port = 80 } } },
    ]"#;
    let agent = server(dir.path(), &[r#"-hcl=advertise_addr_ipv6 = "fd00::1""#, services]);
    let cases = [
        ("one.node.consul AAAA", "fd00::1"),
        ("one.node.consul A", &agent.address),
        ("plain.service.consul AAAA", "fd00::1"),
        ("both.service.consul AAAA", "fd00::5"),
        ("both.service.consul A", "10.0.0.5"),
        ("four.service.consul A", "10.0.0.4"),
        ("four.service.consul AAAA", ""),
    ];
    for (question, expected) in cases {
        eventually(question, || dig(&agent, question).concat(), |found| found == expected);
    }
}

#[test]
fn checks_show_the_certificate_of_the_agent_if_that_is_enabled() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let address = own_address();
    let url = format!("http = \"https://{address}:8501/v1/status/leader\" interval = \"1s\"");
    let checks = format!(
        r#"-hcl=checks = [
            {{ name = "verified" {url} tls_server_name = "localhost" }},
            {{ name = "unverified" {url} tls_skip_verify = true }},
            {{ name = "misnamed" {url} tls_server_name = "other" }},
        ]"#
    );
    let tls = format!("-hcl={}", settings(dir.path(), "server", STRICT));
    for (is_enabled, expected) in [(false, ["critical"; 3]), (true, ["passing", "passing", "critical"])] {
        let key = format!("-hcl=enable_agent_tls_for_checks = {is_enabled}");
        let agent =
            Agent::launch_at(address.clone(), None, dir.path(), &["-dev", "-https-port=8501", &tls, &checks, &key]);
        agent.wait_for_http();
        for (name, status) in ["verified", "unverified", "misnamed"].into_iter().zip(expected) {
            let check = || agent.get("/v1/agent/checks").json()[name].clone();
            eventually(name, check, |check| check["Output"] != "" && check["Status"] == status);
        }
    }
}

#[test]
fn a_client_answers_from_its_cache_while_the_token_exists_and_without_servers() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let mut server = server_with_acls(dir.path());
    let client = client(other.path(), &server, &[ACL, r#"-hcl=performance { rpc_hold_timeout = "100ms" }"#]);
    run(&server, &format!("acl token create -accessor={ACCESSOR} -secret={SECRET} -service-identity=web"));
    let token = format!("token={SECRET}");
    let cached = |token: &str| client.get(&format!("/v1/health/service/web?cached&{token}"));
    let sources = [&token, &token, ROOT].map(|token| cached(token).header("x-cache").map(str::to_owned));
    assert_eq!(sources.map(Option::unwrap_or_default), ["MISS", "HIT", "MISS"]);
    run(&server, "services register -name=web");
    let current = eventually("the instance", || cached(&token), |answer| answer.body.contains("\"web\""));
    assert_eq!((current.header("x-cache"), current.header("age")), (Some("HIT"), Some("0")));
    assert_eq!(cached("").body.trim(), "[]");
    run(&server, &format!("acl token delete -accessor-id={ACCESSOR}"));
    eventually("the refusal", || cached(&token).status, |status| *status == 403);
    server.stop(Signal::KILL);
    let old = eventually("an age", || cached(ROOT), |answer| answer.header("age").is_some_and(|age| age != "0"));
    assert!(old.body.contains("\"web\""), "{}", old.body);
}

#[test]
#[ignore = "slow"]
fn answers_beyond_the_subscriptions_are_revalidated_and_outlast_the_servers() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let mut server = server(dirs[0].path(), &[]);
    let client = client(dirs[1].path(), &server, &[]);
    let cached = |path: &str| {
        let answer = client.get(&format!("{path}?cached"));
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        (answer.header("x-cache").unwrap().to_owned(), answer.body)
    };
    // Each spelling of a name is a query of its own. Those of absent services would have only a small share.
    let name = "abcdefghijklmnopqrst";
    let body = json!({"Node": "other", "Address": "10.0.0.9", "Service": {"Service": name}});
    assert_eq!(server.put("/v1/catalog/register", &body.to_string()).status, 200);
    for number in 0..agent_runtime::limits::SUBSCRIPTIONS.max() {
        let spell =
            |(at, letter): (usize, char)| if (number >> at) & 1 == 1 { letter.to_ascii_uppercase() } else { letter };
        cached(&format!("/v1/health/service/{}", name.char_indices().map(spell).collect::<String>()));
    }
    let rare = "/v1/catalog/service/web";
    for address in ["10.0.0.1", "10.0.0.2"] {
        register(&server, address);
        let (cache, body) = cached(rare);
        assert!(cache == "MISS" && body.contains(address), "{cache}: {body}");
    }
    within(Duration::from_secs(180), "the slot of an unread query", || cached(WEB).0, |cache| cache == "HIT");
    server.stop(Signal::KILL);
    for path in [WEB, rare] {
        let (cache, body) = cached(path);
        assert!(cache == "HIT" && body.contains("10.0.0.2"), "{path}: {cache}: {body}");
    }
}

#[test]
fn the_budget_of_the_cache_evicts_plain_reads_first_and_reports_other_evictions() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let file = dirs[1].path().join("cache.hcl");
    std::fs::write(&file, "cache { max_bytes = 1 }").unwrap();
    let mut server = server(dirs[0].path(), &[]);
    let client = client(dirs[1].path(), &server, &[USE_CACHE, SHORT_HOLD, "-config-file", &file.to_string_lossy()]);
    register(&server, "10.0.0.1");
    let answers = || (client.get(&format!("{WEB}?cached")).status, dig(&client, "web.service.consul A"));
    let expected = (200, vec!["10.0.0.1".to_owned()]);
    assert_eq!(answers(), expected);
    eventually("the condition", || client.get("/v1/operator/conditions").body, |body| body.contains("cache.max_bytes"));
    std::fs::write(&file, "cache { max_bytes = 300000 }").unwrap();
    assert_eq!(client.put("/v1/agent/reload", "").status, 200);
    assert_eq!(answers(), expected);
    for number in 0..20 {
        let service = json!({"Service": format!("large-{number}"), "Tags": ["x".repeat(50_000)]});
        let body = json!({"Node": "other", "Address": "10.0.0.9", "Service": service});
        assert_eq!(server.put("/v1/catalog/register", &body.to_string()).status, 200);
        assert!(client.get(&format!("/v1/health/service/large-{number}")).body.len() > 50_000);
    }
    assert!((100_000.0..=300_000.0).contains(&gauge(&client, "cache.bytes")));
    server.stop(Signal::KILL);
    assert_eq!(answers(), expected);
}
