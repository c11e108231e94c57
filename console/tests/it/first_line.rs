//! The verdict of `status`, which must agree with the first line of the screen.

use agent_simulator::simulate;
use console_client::session::headless::Target;
use console_fixture::IDS;
use console_ui::messages::effect::Discover;
use serde_json::json;
use shared_client::Settings;

use crate::fake_agent::{FakeAgent, Reply, Request, hashicorp, json as reply};

/// The leader srv-1 and srv-2, both up.
fn two_servers(request: &Request) -> Reply {
    let member = |at: usize| {
        let tags = json!({"dc": "dc1", "id": IDS[at], "port": "8300", "role": "consul"});
        json!({"Name": format!("srv-{}", at + 1), "Addr": format!("127.0.9.{}", at + 1), "Port": 8301, "Tags": tags,
            "Status": 1, "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5,
            "DelegateCur": 4})
    };
    let server = |at: usize| {
        json!({"ID": IDS[at], "Node": format!("srv-{}", at + 1), "Address": format!("127.0.9.{}:8300", at + 1),
            "Leader": at == 0, "ProtocolVersion": "3", "Voter": true})
    };
    match request.path() {
        "/v1/agent/members" => reply(&json!([member(0), member(1)]).to_string()),
        "/v1/operator/raft/configuration" => reply(&json!({"Servers": [server(0), server(1)], "Index": 0}).to_string()),
        _ => hashicorp(request),
    }
}

#[test]
fn status_of_two_servers_that_may_lose_none_is_degraded() {
    simulate!();
    let fake = FakeAgent::new(two_servers);
    let agent = Settings { address: fake.address.clone(), ..Settings::default() };
    let report = console_verbs::status::report(&Target::new(vec![agent], Discover::Off), false).expect("an answer");
    assert_eq!(report.code, 2, "{}", report.text);
    assert!(report.text.starts_with("quorum  degraded: 2 of 2 voters up, needs 2, can lose 0"), "{}", report.text);
}
