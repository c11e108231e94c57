//! Agents of HashiCorp beside ours: servers of both programs refuse to share a datacenter, and the data directory of
//! a HashiCorp client is taken over and handed back. Needs `QUORATE_REAL_CONSUL`.

use std::time::Duration;

use serde_json::{Value, json};

use crate::strangers::wait_for_id;
use crate::support::pool::{SOON, seen_by};
use crate::support::real_consul::{RealConsul, program};
use crate::support::single_server::{ACL, ROOT, server_with_acls};
use crate::support::{Agent, Stream, eventually, http_request_with, own_address, scratch, within};

const FOREIGN: &str = "is a HashiCorp Consul server of datacenter 'dc1'";

#[test]
#[ignore = "needs a real Consul"]
fn a_newcomer_stops_before_it_names_itself() {
    let consul = program();
    let real = RealConsul::start(&consul);
    for flag in ["-join", "-retry-join"] {
        let dir = scratch();
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let mut newcomer =
            Agent::launch(dir.path(), &["-server", "-node=newcomer", &data, &format!("{flag}={}", real.ip)]);
        let ended = newcomer.ended();
        assert_eq!(ended.code, Some(1), "{}", ended.output);
        assert!(ended.output.contains(FOREIGN), "{}", ended.output);
    }
    assert!(!real.http("/v1/agent/members").contains("newcomer"), "it was never heard of");
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let client = Agent::start(dir.path(), &["-node=ours", &data, &format!("-retry-join={}", real.ip)]);
    let both = || seen_by(&client).into_keys().collect::<Vec<_>>();
    within(SOON, "a client lives with either kind", both, |names| *names == ["one", "ours"]);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_newcomer_joins_the_clients_of_a_dead_server() {
    let consul = program();
    let mut real = RealConsul::start(&consul);
    let dir = scratch();
    let client = RealConsul::client(&consul, &dir.path().join("client"), &["-node=c1", &format!("-join={}", real.ip)]);
    eventually("the server", || client.http("/v1/agent/members"), |members| members.contains("\"one\""));
    real.kill();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", client.ip);
    let newcomer = Agent::start(dir.path(), &["-server", "-node=newcomer", &data, &join, "-retry-interval=1s"]);
    eventually("the pool", || seen_by(&newcomer), |members| members.contains_key("c1"));
}

#[test]
#[ignore = "needs a real Consul"]
fn a_pool_of_ours_keeps_a_hashicorp_server_out_and_goes_on() {
    let consul = program();
    let dir = scratch();
    let real = RealConsul::start(&consul);
    let ours = Agent::server(dir.path());
    // Both servers have one name. Until ours knows its cluster, it takes the join for a conflict of names.
    wait_for_id(&ours);
    let (_, mut stream) = Stream::open(&ours.http(), "/v1/agent/events?kind=member", None).expect("a stream");
    stream.until(|event, _| event == "snapshot-end");
    let answer = real.order(&format!("/v1/agent/join/{}", ours.address), "");
    let (_, _, event) = stream.until(|_, data| data["Type"] == "rejected").pop().expect("an event");
    assert!(event["Reason"].as_str().is_some_and(|reason| reason.contains(FOREIGN)), "{event}");
    assert!(!real.http("/v1/agent/members").contains(&ours.address), "{answer}");
    let answer = ours.put(&format!("/v1/agent/join/{}", real.ip), "");
    assert!(answer.status == 500 && answer.body.contains(FOREIGN), "{answer:?}");
    assert_eq!(seen_by(&ours).len(), 1);
    assert_eq!(ours.put("/v1/kv/a", "1").status, 200);
}

#[test]
#[ignore = "needs a real Consul"]
fn the_data_directory_of_a_hashicorp_client_is_taken_over() {
    let consul = program();
    let servers = scratch();
    let dir = scratch();
    let server = Agent::server(servers.path());
    let data = dir.path().join("data");
    let join = format!("-retry-join={}", server.address);
    let mut real = RealConsul::client(&consul, &data, &["-node=c1", &join]);

    let http = json!({"HTTP": "http://127.0.0.1:1/", "Interval": "1h", "Header": {"X": ["1"]}});
    let web = json!({
        "ID": "web 1", "Name": "web", "Tags": ["a"], "Port": 80, "Address": "10.0.0.5", "Meta": {"k": "v"},
        "Weights": {"Passing": 5, "Warning": 2}, "Checks": [http, {"TTL": "1h", "Notes": "n"}],
    });
    assert_eq!(real.order("/v1/agent/service/register", &web.to_string()), "");
    assert_eq!(real.order("/v1/agent/check/register", &json!({"Name": "of the node", "TTL": "1h"}).to_string()), "");
    let report = json!({"Status": "passing", "Output": "fine"}).to_string();
    assert_eq!(real.order("/v1/agent/check/update/service:web 1:2", &report), "");
    let before = ["services", "checks"].map(|what| real.http(&format!("/v1/agent/{what}")));
    real.kill();

    let agent = Agent::start(dir.path(), &["-node=c1", &format!("-data-dir={}", data.display())]);
    for (what, before) in ["services", "checks"].iter().zip(before) {
        let before: Value = serde_json::from_str(&before).expect("JSON");
        let same = |now: &Value| without_outputs(now.clone()) == without_outputs(before.clone());
        eventually(what, || agent.get(&format!("/v1/agent/{what}")).json(), same);
    }
    assert_eq!(agent.get("/v1/agent/checks").json()["service:web 1:2"]["Output"], "fine");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_client_moves_there_and_back_with_its_registrations() {
    let servers = scratch();
    let dir = scratch();
    let server = server_with_acls(servers.path());
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", server.address);
    let flags = ["-node=c1", &data, &join, ACL, "-hcl=acl { enable_token_persistence = true }"];
    let address = own_address();
    let ask = |line: &str, body: &str| {
        let http = format!("{address}:8500");
        let ask = || http_request_with(&http, line, "X-Consul-Token: root\r\n", body, Duration::from_secs(20));
        eventually(line, ask, |answer| answer.as_ref().is_ok_and(|answer| answer.status == 200)).expect("an answer")
    };
    let state = || {
        let checks = ask("GET /v1/agent/checks", "").json();
        let checks = checks.as_object().into_iter().flat_map(|checks| checks.values());
        let fields = ["Node", "CheckID", "ServiceID", "Status", "Notes", "Output", "Type"];
        let services = ask("GET /v1/agent/services", "").json();
        let services = services.as_object().into_iter().flat_map(|services| services.values());
        let services = services.map(|service| json!([service["ID"], service["Port"], service["Tags"]]));
        Vec::from_iter(services.chain(checks.map(|check| json!(fields.map(|name| &check[name])))))
    };
    let mut before = Vec::new();
    let mut take_turn = |turn: u16| {
        // Consul: until a client knows a server, it filters all rows from its own lists.
        ask("GET /v1/acl/token/self", "");
        assert_eq!(state(), before, "turn {turn}");
        if turn == 0 {
            ask("PUT /v1/agent/token/agent", r#"{"Token": "root"}"#);
        } else {
            // The node was removed from the catalog, so only the stored tokens can have written the service again.
            let in_catalog = || server.get(&format!("/v1/health/service/s{}?{ROOT}", turn - 1)).body;
            eventually("the service in the catalog", in_catalog, |body| body.contains("_service_maintenance"));
        }
        let service = json!({"Name": format!("s{turn}"), "Port": 80 + turn, "Tags": ["a"], "Check": {"TTL": "1h"}});
        ask("PUT /v1/agent/service/register", &service.to_string());
        ask(&format!("PUT /v1/agent/check/pass/service:s{turn}?note=turn{turn}"), "");
        ask(&format!("PUT /v1/agent/service/maintenance/s{turn}?enable=true&reason=why"), "");
        ask(&format!("PUT /v1/agent/maintenance?enable={}", turn % 4 < 2), "");
        if turn >= 2 {
            ask(&format!("PUT /v1/agent/service/deregister/s{}", turn - 2), "");
            ask(&format!("PUT /v1/agent/service/maintenance/s{}?enable=false", turn - 1), "");
        }
        before = state();
    };
    for turn in 0..6 {
        if turn % 2 == 0 {
            let _theirs = RealConsul::launch_at(address.clone(), &program(), &flags);
            take_turn(turn);
        } else {
            let mut ours = Agent::launch_at(address.clone(), None, dir.path(), &flags);
            take_turn(turn);
            ours.stop(rustix::process::Signal::TERM);
        }
        assert_eq!(server.put(&format!("/v1/catalog/deregister?{ROOT}"), r#"{"Node": "c1"}"#).status, 200);
    }
}

/// Removes the output of the HTTP check, which may have run on one side only, and the fields of later releases.
fn without_outputs(mut all: Value) -> Value {
    for one in all.as_object_mut().into_iter().flat_map(|all| all.values_mut()) {
        one.as_object_mut()
            .expect("an object")
            .retain(|name, _| !["Output", "Datacenter", "Interval", "Timeout", "ExposedPort"].contains(&&**name));
    }
    all
}
