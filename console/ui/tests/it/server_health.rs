//! Server health and contact times on the Raft screen, from autopilot and from the leader's events.

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, answer, assert_hides, assert_shows, progress, t};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, PollError, Source};
use serde_json::json;
use shared_api::operator::AutopilotConfiguration;

/// Autopilot's health of three servers, of which the third is down.
fn health(is_healthy: bool) -> Polled {
    let server = |at: usize, healthy: bool| {
        let since = if at == 2 { "0001-01-01T00:00:00Z".to_owned() } else { t(-60_000).to_string() };
        json!({"ID": IDS[at], "Name": format!("srv-{}", at + 1), "SerfStatus": "alive", "Leader": at == 0,
            "LastContact": "1h0m0s", "LastTerm": 3, "LastIndex": 5, "Healthy": healthy, "Voter": true,
            "StableSince": since})
    };
    let servers = [server(0, true), server(1, is_healthy), server(2, false)];
    Polled::Autopilot(answer(json!({"Healthy": is_healthy, "Servers": servers})))
}

fn raft_screen() -> Scenario {
    let mut scenario = fixture::three();
    let rules =
        AutopilotConfiguration { last_contact_threshold: "200ms".into(), max_trailing_logs: 250, ..Default::default() };
    scenario.polled(60_000, health(true));
    scenario.polled(60_000, Polled::AutopilotConfiguration(rules));
    scenario.polled(60_000, Polled::LogSyncTimes { mean_ms: 0.44, max_ms: 4.06 });
    scenario.press("3");
    scenario
}

#[test]
fn raft_screen_shows_the_health_of_each_server() {
    let mut scenario = raft_screen();
    scenario.contact(60_000, 900);
    scenario.tick(60_000);
    assert_shows(&mut scenario, &["CONTACT  STABLE  HEALTHY", "2m  yes", "?  NO, down"]);
    // The leader's events are newer than autopilot's data, so their index is shown.
    assert_shows(&mut scenario, &["18,2"]);
    assert_hides(&mut scenario, &["1h"]);
    scenario.event(61_000, "srv-1", progress(1, 0, 17_000, 31));
    scenario.polled(61_000, health(false));
    assert_shows(&mut scenario, &["lag > 250"]);
    scenario.event(62_000, "srv-1", progress(1, 0, 18_240, 931));
    assert_shows(&mut scenario, &["NO, silent"]);
    // Without a leader autopilot has no data, which is no problem of its own.
    scenario.send(Msg::PollFailed { agent: AGENT, at: t(63_000), source: Source::Autopilot, error: PollError::Failed });
    assert_hides(&mut scenario, &["HEALTHY", "NO, silent"]);
    scenario.press("1");
    assert_hides(&mut scenario, &["autopilot"]);
}

#[test]
fn raft_screen_shows_contact_and_sync_times() {
    let mut scenario = raft_screen();
    for (second, ms) in [(61, 11), (62, 41), (63, 12)] {
        scenario.event(second * 1_000, "srv-1", progress(1, 0, 18_204, ms));
        scenario.event(second * 1_000, "srv-1", progress(2, 0, 18_204, 9));
        scenario.contact(second * 1_000, 900);
        // Draw a frame, because that updates the rows.
        scenario.screen(120, 36);
        scenario.tick(second * 1_000);
    }
    assert_shows(&mut scenario, &["worst 41ms (unhealthy above 200ms)", "fsync here 0.4ms, max 4.0ms"]);
    assert_hides(&mut scenario, &[" ago"]);
    scenario.polled(63_000, Polled::ElectionTimeout(300));
    assert_shows(&mut scenario, &["worst 41ms (unhealthy above 300ms)"]);
    scenario.tick(123_000);
    assert_shows(&mut scenario, &["fsync here 0.4ms, max 4.0ms, 63s ago"]);
}
