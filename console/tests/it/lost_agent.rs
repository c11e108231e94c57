//! With ACLs and one address: the verdict outlives the agent in use, and the token goes only to proven servers.

use std::process::Command;

use console_client::discovery;
use console_fixture::{self as fixture, AGENT, IDS, Scenario, assert_hides, assert_shows, member, t};
use console_platform::executor::Executor;
use console_ui::connection::{AgentKind, ConnectionError, ConnectionState};
use console_ui::model::discovery::Discover;
use console_ui::msg::{DiscoveredServer, Effect, ListedServer, Msg};
use console_ui::subjects::raft::public_status::ServerStatus;
use console_ui::update::refresh_derived;
use shared_client::Settings;
use shared_events::{Body, MemberEvent, MemberStatus};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::{FakeAgent, TestClient, hashicorp, status};
use crate::pseudo_terminal::PROGRAM;

fn raft_address(server: usize) -> String {
    format!("172.20.20.1{server}:8300")
}

/// srv-1 leads and is in use. The others are read through it.
fn secured() -> Scenario {
    let mut scenario = fixture::healthy();
    let mut own = member("srv-1", "172.20.20.10", IDS[0], MemberStatus::Alive);
    own.tags.insert("acls".into(), "1".into());
    scenario.event(100_000, "srv-1", Body::Member(MemberEvent::Updated(own.into())));
    scenario.model.setup.discover = Discover::WithoutToken;
    let relayed = |node: &str| {
        let address = shared_api::address::with_node("172.20.20.10:8500", node);
        DiscoveredServer { node: node.into(), address, error: None, proven_name: None }
    };
    scenario.send(Msg::Discovered {
        at: t(100_000),
        with_token: false,
        servers: ["srv-2", "srv-3"].map(relayed).into(),
    });
    scenario
}

/// Answers the round of requests for the servers' public status, which must be due at this time.
#[track_caller]
fn round(scenario: &mut Scenario, ms: i64, answering: &[usize], leader: Option<usize>, peers: &[usize]) {
    scenario.send(Msg::Tick { now: t(ms) });
    let asking = Effect::AskPublicStatus { like: AGENT, servers: [1, 2].map(raft_address).into() };
    assert!(refresh_derived(&mut scenario.model).contains(&asking));
    let status = |server: &usize| ServerStatus {
        server: raft_address(*server),
        leader: leader.map(raft_address).unwrap_or_default(),
        peers: peers.iter().copied().map(raft_address).collect(),
    };
    scenario.send(Msg::PublicStatus { at: t(ms), statuses: answering.iter().map(status).collect() });
}

const ALL: &[usize] = &[0, 1, 2];
const OTHERS: &[usize] = &[1, 2];

#[test]
fn the_overview_says_early_what_a_failure_would_hide() {
    let mut scenario = secured();
    round(&mut scenario, 101_000, OTHERS, Some(0), ALL);
    assert!(scenario.screen(80, 24).contains("only the quorum stays live: D sends the others the token."));
    round(&mut scenario, 161_000, &[], None, ALL);
    assert_shows(&mut scenario, &["no other server is reachable"]);
}

#[test]
fn the_election_after_the_death_of_the_agent_in_use_is_seen() {
    let mut scenario = secured();
    scenario.lost(101_000, ConnectionError::Refused, 1, 102_000);
    round(&mut scenario, 101_100, OTHERS, Some(0), ALL);
    scenario.stopped(101_110, &[0]);
    assert_shows(&mut scenario, &["NO LEADER", "2 of 3 voters up"]);
    round(&mut scenario, 103_000, OTHERS, Some(2), ALL);
    assert_shows(&mut scenario, &["2 of 3 voters up", "★ srv-3 leads for", "srv-3 leads now", "other data from"]);
    assert_hides(&mut scenario, &["DISCONNECTED", "o recovery"]);
    round(&mut scenario, 104_000, OTHERS, Some(2), OTHERS);
    assert_shows(&mut scenario, &["2/2 up", "was 3 servers, is 2"]);
    scenario.press("3");
    let narrow = scenario.screen(80, 24);
    assert!(narrow.contains("can lose 0 ★ srv-3") && narrow.contains("srv-3 became leader"), "{narrow}");
    round(&mut scenario, 105_000, &[], None, ALL);
    assert_shows(&mut scenario, &["DISCONNECTED"]);
}

#[test]
fn a_silent_server_is_not_counted_by_old_data_until_it_returns() {
    let mut scenario = secured();
    scenario.lost(101_000, ConnectionError::TimedOut, 1, 102_000);
    round(&mut scenario, 101_100, OTHERS, Some(1), ALL);
    assert_shows(&mut scenario, &["(1 not seen)", "can lose 0"]);
    scenario.link(110_000, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.follow(110_010, "srv-1", 42, 1);
    assert_shows(&mut scenario, &["srv-2 leads term 42"]);
    assert_eq!(scenario.model.cluster.raft.reports.len(), 1);
}

#[test]
fn agents_of_another_cluster_give_no_verdict() {
    let mut scenario = secured();
    scenario.lost(101_000, ConnectionError::Refused, 1, 102_000);
    round(&mut scenario, 101_100, OTHERS, Some(7), &[7]);
    assert_shows(&mut scenario, &["DISCONNECTED"]);
}

#[tokio::test]
async fn the_status_is_asked_without_the_token() {
    let fake = FakeAgent::new(|request| if request.token.is_some() { status(500, "") } else { hashicorp(request) });
    let mut client = TestClient::new(&[&fake.address]);
    client.client.authenticate(&console_client::secret::Secret::new(TOKEN), AGENT).expect("a valid token");
    client.client.perform(Effect::AskPublicStatus { like: AGENT, servers: vec!["127.0.0.1:8300".into()] });
    let leader = client.wait_for("the round", |msg| match msg {
        Msg::PublicStatus { statuses, .. } => Some(statuses.first().map(|status| status.leader.clone())),
        _ => None,
    });
    assert_eq!(leader.await.as_deref(), Some("127.0.9.1:8300"));
}

#[test]
fn the_certificate_of_a_server_gets_the_token_and_that_of_a_client_does_not() {
    let directory = tempfile::tempdir().expect("a directory");
    for line in ["agent tls ca create", "agent tls cert create -server", "agent tls cert create -client"] {
        let output = Command::new(PROGRAM).args(line.split(' ')).current_dir(&directory).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
    }
    let [given, server, client] = ["server", "server", "client"].map(|role| {
        let stem = format!("{}/dc1-{role}-consul-0", directory.path().display());
        DevAgent::start(&format!(r#"ports {{ https = 8501 }} cert_file = "{stem}.pem" key_file = "{stem}-key.pem""#))
    });
    let host = |agent: &DevAgent| shared_api::address::host(&agent.address).to_owned();
    let settings = Settings {
        address: format!("https://{}:8501", host(&given)),
        token: Some(TOKEN.into()),
        ca_file: Some(directory.path().join("consul-agent-ca.pem")),
        // The certificates of both the server and the client have the name `localhost`.
        tls_server_name: Some("localhost".into()),
        ..Settings::default()
    };
    // The servers are listed under a wrong name, so no relay leads to them. An agent reveals its real name only to a
    // request with the token, so the errors show which agent got the token.
    let listed = [&server, &client].map(|agent| ListedServer { node: "two".into(), host: host(agent) });
    let found = Executor::new().expect("a runtime").block_on(discovery::find(&settings, listed.into(), false));
    let errors: Vec<_> = found.into_iter().filter_map(|server| server.error).collect();
    assert_eq!(errors, [ConnectionError::Other("is the agent of one".into()), ConnectionError::Withheld]);
}
