//! `/v1/operator/top` and its gauges, under ACLs.

use rustix::process::Signal;
use serde_json::json;
use shared_api::top::{PATH, Top};

use crate::discovery::dig;
use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured, command};
use crate::support::{Agent, eventually, scratch, simulate};

const OPERATOR: &str = "5f0c11a2-0000-0000-0000-000000000003";
/// The start of all secrets.
const SECRET: &str = "5f0c11a2";

fn top(agent: &Agent, token: &str) -> Top {
    let answer = agent.get(&format!("{PATH}?token={token}"));
    assert!(answer.status == 200 && !answer.body.contains(SECRET), "{answer:?}");
    serde_json::from_str(&answer.body).expect("a list")
}

/// Repeats `work`, since rows expire, until each expected text begins a row. Returns all rows.
#[track_caller]
fn check_rows(agent: &Agent, token: &str, work: &dyn Fn(), expected: &[&str]) -> String {
    let rows = || {
        work();
        let rows = top(agent, token).rows.into_iter();
        rows.map(|it| format!("{}|{}|{}|{}|{}\n", it.agent, it.operation, it.subject, it.token_description, it.address))
            .collect::<String>()
    };
    eventually("the rows", rows, |rows| expected.iter().all(|it| rows.lines().any(|row| row.starts_with(it))))
}

#[test]
fn callers_are_listed_once_and_as_far_as_the_token_may_see_them() {
    simulate!();
    let dir = scratch();
    let Secured { server, client } = Secured::start(dir.path(), |_| String::new());
    let rules = r#"operator = "read" agent_prefix "" { policy = "read" } key_prefix "app/jobs/" { policy = "read" }"#;
    client.put(&format!("/v1/acl/policy?token={ROOT}"), &json!({ "Name": "op", "Rules": rules }).to_string());
    let token = json!({ "SecretID": OPERATOR, "Policies": [{ "Name": "op" }] });
    client.put(&format!("/v1/acl/token?token={ROOT}"), &token.to_string());
    let work = || {
        for number in 0..6 {
            client.put(&format!("/v1/kv/app/jobs/{number}?token={DEPLOYER}"), "v");
        }
        client.get(&format!("/v1/kv/app/lock/{ROOT}?token={DEPLOYER}"));
        client.put(&format!("/v1/agent/service/register?token={ROOT}"), r#"{ "Name": "web" }"#);
        client.put(&format!("/v1/agent/service/deregister/web?token={ROOT}"), "");
        client.get("/v1/health/node/client");
        dig(&client, "db.service.consul A");
        server.put(&format!("/v1/txn?token={DEPLOYER}"), r#"[{ "KV": { "Verb": "set", "Key": "app/txn" } }]"#);
        assert_eq!(server.put(&format!("/v1/kv/app/private/%22?token={DEPLOYER}"), &"v".repeat(50_000)).status, 403);
        server.get(&format!("/v1/acl/info/{ROOT}"));
        server.get(&format!("/v1/unknown/{ROOT}"));
    };

    let at_server = [
        &format!("server|KVS.Apply|app/jobs/*|deploy job|{}", client.address),
        "server|KVS.Get|app/lock/*|deploy job|",
        "server|Catalog.Register|web|",
        "server|Health.ServiceNodes|db|",
        "server|Health.NodeChecks|client|",
        "server|PUT /v1/txn|app/txn|deploy job|",
        "server|GET /v1/acl/info||",
        "server|invalid HTTP|||",
    ];
    check_rows(&server, ROOT, &work, &at_server);
    let at_client = [
        "client|PUT /v1/kv|app/jobs/*|deploy job|",
        "client|Catalog.Register|web|",
        "client|DNS|db|",
        "server|PUT /v1/kv|app/private/\"|deploy job|",
    ];
    let rows = check_rows(&client, ROOT, &work, &at_client);
    assert!(!rows.contains("KVS.") && !rows.contains("server|Catalog.Register|web"), "{rows}");
    let filtered = ["client|PUT /v1/kv|app/jobs/*||", "client|DNS|||", "server|PUT /v1/kv|||"];
    let rows = check_rows(&client, OPERATOR, &work, &filtered);
    assert!(!rows.contains("private") && !rows.contains("deploy job"), "{rows}");
    assert_eq!(client.get(&format!("{PATH}?token={DEPLOYER}")).status, 403);

    let scrape = |token| {
        work();
        server.get(&format!("/v1/agent/metrics?format=prometheus&token={token}")).body
    };
    eventually(
        "a gauge",
        || scrape(ROOT),
        |it| it.contains(r#"subject="app/private/\"""#) && it.contains(DEPLOYER_ACCESSOR),
    );
    let gauges = eventually("a gauge", || scrape(OPERATOR), |it| it.contains(r#"subject="app/jobs/*""#));
    assert!(!gauges.contains("app/private") && !gauges.contains(DEPLOYER_ACCESSOR), "{gauges}");

    server.signal(Signal::STOP);
    let Top { agents, missing, .. } = eventually("a silent server", || top(&client, ROOT), |it| !it.missing.is_empty());
    assert_eq!([agents, missing], [["client"], ["server"]]);
}

#[test]
#[ignore = "needs a real Consul"]
fn the_requests_of_hashicorps_client_are_listed() {
    let dir = scratch();
    let cluster = Secured::start(dir.path(), |_| String::new());
    let consul = cluster.write_through_consul(dir.path());
    let work = || {
        for line in ["kv put app/theirs hush", "kv get app/theirs"] {
            command(&consul.address(), DEPLOYER, line).expect("a permitted command");
        }
    };
    let expected = ["server|KVS.Apply|app/theirs|deploy job|", "server|KVS.Get|app/theirs|deploy job|"];
    check_rows(&cluster.client, ROOT, &work, &expected);
}
