//! The console's messages under ACLs: a token that the agent does not know, and rows that a token may not read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use agent_simulator::simulate;
use console_platform::executor::Executor;
use console_ui::messages::connection::{ConnectionError, ConnectionState, Listing};
use console_ui::messages::polled::Polled;
use serde_json::json;

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::{FakeAgent, Reply, Request, TestClient, hashicorp, status};
use crate::pseudo_terminal::console;
use crate::pty::run_without_terminal;
use crate::tables::cluster;

/// The texts for an unknown token: that of Consul 1.8 and Quorate, and that of current Consul.
const UNKNOWN_TOKEN: [&str; 2] = ["ACL not found", "token does not exist: ACL not found"];

/// An agent that does not know the token. Only a Quorate agent has an event stream to refuse.
fn rejecting(request: &Request, text: &str, has_stream: bool) -> Reply {
    match request.path() {
        "/v1/status/leader" | "/v1/status/peers" => hashicorp(request),
        "/v1/agent/events" if !has_stream => status(404, ""),
        _ => status(403, text),
    }
}

#[test]
fn scripts_get_the_words_of_the_agent_for_an_unknown_token() {
    simulate!();
    for (text, has_stream) in [(UNKNOWN_TOKEN[0], true), (UNKNOWN_TOKEN[0], false), (UNKNOWN_TOKEN[1], false)] {
        let fake = FakeAgent::new(move |request| rejecting(request, text, has_stream));
        for verb in ["members", "raft", "services", "elections", "events", "status", "discover", "impact srv-1"] {
            let arguments: Vec<&str> = verb.split(' ').chain(["--addr", &fake.address, "--token", "x"]).collect();
            let (code, output) = run_without_terminal(&[], &arguments);
            assert!(code == Some(1) && output.contains(text) && !output.contains("permission"), "{verb}: {output}");
        }
    }
}

#[test]
fn token_that_is_deleted_meanwhile_ends_the_connection() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let is_deleted = Arc::new(AtomicBool::new(false));
        let flag = is_deleted.clone();
        let fake = FakeAgent::new(move |request| {
            if flag.load(Ordering::Relaxed) { rejecting(request, UNKNOWN_TOKEN[1], false) } else { hashicorp(request) }
        });
        let mut client = TestClient::new(&[&fake.address]);
        client.wait_for_link("a connection", |state| matches!(state, ConnectionState::Live { .. })).await;
        is_deleted.store(true, Ordering::Relaxed);
        assert_eq!(client.wait_for_lost().await.1, ConnectionError::UnknownToken(UNKNOWN_TOKEN[1].into()));
    });
}

/// Adds Consul's header for hidden rows to the responses of one path.
fn filtering(request: &Request, path: &str) -> Reply {
    match cluster(request) {
        Reply::Full(200, _, body) if request.path() == path => {
            Reply::Full(200, "x-consul-index: 5\r\nX-Consul-Results-Filtered-By-ACLs: true\r\n", body)
        }
        reply => reply,
    }
}

#[test]
fn scripts_are_told_of_hidden_rows() {
    simulate!();
    for (verb, path, is_told) in [
        ("members", "/v1/agent/members", true),
        ("members", "/v1/catalog/services", false),
        ("services", "/v1/catalog/services", true),
        ("services", "/v1/internal/ui/nodes", true),
        ("instances", "/v1/internal/ui/nodes", true),
        ("services", "/v1/agent/members", false),
    ] {
        let fake = FakeAgent::new(move |request| filtering(request, path));
        let (_, output) = run_without_terminal(&[], &[verb, "--addr", &fake.address]);
        assert_eq!(output.contains("console: the list is incomplete: ACLs hide rows"), is_told, "{path}: {output}");
    }
}

#[test]
fn hidden_rows_are_reported_until_the_header_is_gone() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let path = Arc::new(std::sync::Mutex::new("/v1/agent/members"));
        let filtered = path.clone();
        let fake = FakeAgent::new(move |request| filtering(request, &filtered.lock().expect("no thread panicked")));
        let mut client = TestClient::new(&[&fake.address]);
        for is_filtered in [true, false] {
            let expected = Polled::FilteredByAcls { list: Listing::Members, is_filtered };
            client.wait_for_polled("the header's change", |polled| (*polled == expected).then_some(())).await;
            *path.lock().expect("no thread panicked") = "";
        }
    });
}

#[test]
fn a_list_needs_no_permission_for_the_other_lists_of_its_screen() {
    simulate!();
    let agent = DevAgent::start("");
    let rules = ["agent", "node", "session"].map(|resource| format!(r#"{resource}_prefix "" {{ policy = "read" }}"#));
    agent.put("acl/policy", &json!({"Name": "sessions", "Rules": rules.join("\n")}).to_string());
    let token = agent.put("acl/token", r#"{"Policies": [{"Name": "sessions"}]}"#);
    agent.put("session/create", r#"{"Name": "worker"}"#);

    let environment = [("CONSUL_HTTP_TOKEN", token["SecretID"].as_str().expect("a secret"))];
    let (code, output) = run_without_terminal(&environment, &["get", "sessions", "--addr", &agent.address]);
    assert!(code == Some(0) && output.contains("worker") && !output.contains("needs"), "{code:?}: {output}");
}

#[test]
fn roles_are_listed_on_screen_and_for_scripts() {
    let agent = DevAgent::start("");
    agent.put("acl/policy", r#"{"Name": "app"}"#);
    let body = r#"{"Name": "deployer", "Policies": [{"Name": "app"}], "ServiceIdentities": [{"ServiceName": "web"}]}"#;
    let id = &agent.put("acl/role", body)["ID"];

    let (code, output) = agent.run(&["roles", "--json"]);
    let expected = json!([{"name": "deployer", "grants": "app service:web", "description": null, "id": id}]);
    assert_eq!((code, serde_json::from_str(&output).ok()), (Some(0), Some(expected)), "{output}");

    let console = agent.console();
    console.press("0\t\t\t\t");
    console.wait_for_text("deployer");
    console.press("\r");
    console.wait_for_text("grants        service:web");
}

#[test]
fn events_have_the_earlier_errors_of_programs_but_not_those_of_the_consoles_start() {
    let agent = DevAgent::start("");
    let console = console(&["--addr", &agent.address]);
    console.wait_for_text("Token (not shown");
    assert_eq!(agent.request("session/create", Some("{")), None);
    console.press(&format!("{TOKEN}\r"));
    console.wait_for_text("QUORUM OK");
    console.press("5/Request error\r");
    console.wait_for_text("/ Request error");
    console.wait_for_text("url=/v1/session/create");
    assert!(!console.contents().contains("url=/v1/agent/"), "{}", console.contents());
}
