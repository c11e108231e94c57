//! What the console says under ACLs: a token that the agent does not know, and rows that a token may not read.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use console::connection::{ConnectionError, ConnectionState};

use crate::fake_agent::{FakeAgent, Reply, Request, TestClient, hashicorp, status};
use crate::fixture;
use crate::pty::run_without_terminal;
use crate::scenarios::assert_hides;

/// The responses of Consul 1.8 and Quorate, and of today's Consul.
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
fn screen_shows_an_unknown_token_and_the_key_for_another_one() {
    for text in UNKNOWN_TOKEN {
        let mut scenario = fixture::connecting();
        scenario.lost(500, ConnectionError::UnknownToken(text.into()), 1, 1_000);
        for width in [80, 120] {
            let screen = scenario.screen(width, 24);
            assert!(["NO ACCESS", text, "p token"].iter().all(|part| screen.contains(part)), "{screen}");
        }
        assert_hides(&mut scenario, &["permission"]);
        assert!(scenario.model.was_token_asked);
    }
}

#[tokio::test]
async fn token_that_is_deleted_meanwhile_ends_the_connection() {
    let is_deleted = Arc::new(AtomicBool::new(false));
    let flag = is_deleted.clone();
    let fake = FakeAgent::new(move |request| match flag.load(Ordering::Relaxed) {
        true => rejecting(request, UNKNOWN_TOKEN[1], false),
        false => hashicorp(request),
    });
    let mut client = TestClient::new(&[&fake.address]);
    client.wait_for_link("a connection", |state| matches!(state, ConnectionState::Live { .. })).await;
    is_deleted.store(true, Ordering::Relaxed);
    assert_eq!(client.wait_for_lost().await.1, ConnectionError::UnknownToken(UNKNOWN_TOKEN[1].into()));
}
