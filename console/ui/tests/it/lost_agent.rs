//! With ACLs and one address, the verdict outlives the agent in use.

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, assert_hides, assert_shows, member, t};
use console_ui::messages::connection::{AgentId, AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::effect::Discover;
use console_ui::messages::{DiscoveredServer, Effect, Msg, ServerStatus};
use console_ui::update::refresh_derived;
use shared_events::{Body, MemberEvent, MemberStatus};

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

#[test]
fn the_loss_of_a_relay_is_not_blamed_on_the_server_behind_it() {
    for (error, expected) in [
        (ConnectionError::Ended, "172.20.20.10:8500 no longer relays the elections of srv-2"),
        (ConnectionError::Refused, "cannot read the elections of srv-2: it refused the connection"),
    ] {
        let mut scenario = Scenario::new(&["172.20.20.10:8500", "172.20.20.10:8500#srv-2"]);
        scenario.send(Msg::Connection { agent: AgentId(1), at: t(1), state: ConnectionState::Unobserved { error } });
        assert_shows(&mut scenario, &[expected]);
    }
}
