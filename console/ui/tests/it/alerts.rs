//! The terminal is told once of each change for the worse, on whatever screen.

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, crowded_checks, member};
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use console_ui::model::alert_settings::Channel;
use console_ui::update::alerts::Alerts;
use shared_events::{Body, MemberEvent, MemberStatus};

struct Watched {
    scenario: Scenario,
    alerts: Alerts,
    ms: i64,
}

impl Watched {
    fn new(mut scenario: Scenario, channels: &[Channel]) -> Self {
        scenario.model.setup.preferences.alerts.by = channels.to_vec();
        scenario.press("9");
        let mut watched = Self { scenario, alerts: Alerts::default(), ms: 100_000 };
        watched.check(5, &[]);
        watched
    }

    /// Lets time pass, and compares the alerts of that time.
    #[track_caller]
    fn check(&mut self, seconds: usize, expected: &[&str]) {
        let mut texts = Vec::new();
        for _ in 0..seconds {
            self.ms += 1_000;
            self.scenario.tick(self.ms);
            texts.extend(self.alerts.due(&mut self.scenario.model));
        }
        assert_eq!(texts, expected);
    }
}

#[test]
fn a_service_alerts_each_time_that_it_stays_down() {
    let mut watched = Watched::new(fixture::crowded(), &[Channel::Bell]);
    let both: &[&str] = &["payments-api-1", "payments-api-2"];
    let one = &both[..1];
    let alert: &[&str] = &["dc1: no healthy instance of payments-api"];
    for (failing, seconds, expected) in
        [(both, 9, alert), (one, 5, &[]), (both, 2, &[]), (one, 5, &[]), (both, 5, alert)]
    {
        crowded_checks(&mut watched.scenario, watched.ms, failing);
        watched.check(seconds, expected);
    }
}

#[test]
fn the_quorum_alerts_at_each_step_down() {
    let mut watched = Watched::new(fixture::healthy(), &[Channel::Osc9]);
    let failed = MemberEvent::Failed(member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Failed).into());
    watched.scenario.event(watched.ms, "srv-1", Body::Member(failed));
    watched.check(3, &[]);
    watched.scenario.lost(watched.ms, ConnectionError::Refused, 1, watched.ms);
    // Only the first of the two changes has lasted long enough for an alert.
    watched.check(1, &["dc1: the quorum is at risk: no further server may fail"]);
    watched.check(9, &["dc1: no agent answers"]);
}

#[test]
fn a_service_alerts_when_its_last_instance_vanishes() {
    let mut watched = Watched::new(fixture::crowded(), &[Channel::Bell]);
    let others = watched.scenario.model.cluster.services.names().filter(|name| *name != "payments-api");
    let others = others.map(|name| (name.to_owned(), Vec::new())).collect();
    watched.scenario.polled(watched.ms, Polled::Services(others));
    watched.check(9, &["dc1: no healthy instance of payments-api"]);
}

#[test]
fn nothing_alerts_by_default() {
    let mut watched = Watched::new(fixture::healthy(), &[]);
    watched.scenario.lost(watched.ms, ConnectionError::Refused, 1, watched.ms);
    watched.check(9, &[]);
}
