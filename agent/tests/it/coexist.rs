//! Agents of HashiCorp beside ours: servers of both programs refuse to share a datacenter, and the data directory of
//! a HashiCorp client is taken over. Needs `QUORATE_REAL_CONSUL`.

use serde_json::{Value, json};

use crate::support::pool::{SOON, seen_by};
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, Stream, eventually, scratch, within};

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

/// Removes the output of the HTTP check, which may have run on one side only, and the fields of later releases.
fn without_outputs(mut all: Value) -> Value {
    for one in all.as_object_mut().into_iter().flat_map(|all| all.values_mut()) {
        one.as_object_mut()
            .expect("an object")
            .retain(|name, _| !["Output", "Datacenter", "Interval", "Timeout", "ExposedPort"].contains(&&**name));
    }
    all
}
