//! The Overview: causes first, conditions, the focus, true ages, and one mark for a service.

use std::collections::BTreeMap;

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, assert_hides, assert_shows, check, member, t};
use console_ui::messages::polled::{CheckAge, CheckAges, Polled};
use console_ui::messages::{Msg, PollError, Source};
use console_ui::subjects::overview::kind::ATTENTION;
use console_ui::subjects::raft::kind::SERVERS;
use shared_api::conditions::{Condition, Conditions, Kind};
use shared_events::{Body, MemberEvent, MemberStatus};

const REFUSED: &str = r#"Get "http://172.20.20.31/up": dial tcp 172.20.20.31:80: connect: connection refused"#;

/// Thirty services fail on db-1. Of cart, one instance of two fails; postgres only warns.
fn unhealthy() -> Scenario {
    let mut scenario = fixture::healthy();
    let mut checks: Vec<_> =
        (10..40).map(|at| check("db-1", &format!("c{at}"), &format!("job{at}"), "critical", REFUSED)).collect();
    checks.extend([
        check("srv-1", "cart", "cart", "critical", "HTTP GET http://10.0.0.1/up: 503 Service Unavailable Output: busy"),
        check("srv-2", "cart", "cart", "passing", ""),
        check("srv-3", "lag", "postgres", "warning", "replica lags by 40s"),
    ]);
    let services: BTreeMap<_, _> = checks.iter().map(|check| (check.service_name.clone(), Vec::new())).collect();
    scenario.polled(60_100, Polled::Services(services));
    scenario.polled(60_100, Polled::Checks(checks));
    scenario.tick(61_000);
    scenario
}

fn reports(conditions: Vec<Condition>) -> Polled {
    Polled::Conditions(Conditions { collector: "srv-1".into(), reporting: 5, conditions, ..Conditions::default() })
}

#[test]
fn the_failures_of_one_node_are_one_row_that_opens_to_its_parts() {
    let mut scenario = unhealthy();
    let screen = scenario.screen(80, 24);
    let lines: Vec<&str> = screen.lines().collect();
    assert!(lines[3].contains("Needs attention") && lines[4].contains("db-1"), "{screen}");
    assert!(lines[21].contains("Servers  ★ srv-1 leader  ● srv-2 follower"), "{screen}");
    assert!(screen.contains("503 Service Unavailable") && !screen.contains("job11  "), "{screen}");
    scenario.press("enter");
    assert_shows(&mut scenario, &["fix ", "job11  connection refused"]);
}

#[test]
fn a_service_has_one_mark_and_warnings_are_not_counted_as_failures() {
    let mut scenario = unhealthy();
    let screen = scenario.screen(200, 50);
    for text in ["▲ cart 1/2 up", "▲ postgres 1/1 up, 1 warning", "✖ job10 0/1 up", "✖ 31 checks  ▲ 1 check"]
    {
        assert!(screen.contains(text), "{text:?} is not on:\n{screen}");
    }
    scenario.press("4");
    let screen = scenario.screen(200, 70);
    assert!(screen.contains("▲ cart") && screen.contains("✖ job10"), "{screen}");
}

#[test]
fn calm_servers_open_with_the_focus_and_take_their_keys() {
    let mut scenario = unhealthy();
    assert_eq!(scenario.model.focused(), &ATTENTION);
    assert_hides(&mut scenario, &["ADDRESS"]);
    scenario.press("backtab j");
    assert_shows(&mut scenario, &["ADDRESS", "▸● srv-2"]);
    scenario.press("L");
    assert_shows(&mut scenario, &["Leave", "srv-2"]);
    scenario.press("esc 1");
    assert_hides(&mut scenario, &["ADDRESS"]);
}

#[test]
fn a_lost_server_takes_the_focus_only_before_the_first_key() {
    for (key, focused) in [("1", &SERVERS), ("j", &ATTENTION)] {
        let mut scenario = unhealthy();
        scenario.press(key);
        let failed = member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Failed);
        scenario.event(62_000, "srv-1", Body::Member(MemberEvent::Failed(failed.into())));
        scenario.stopped(62_000, &[2]);
        scenario.tick(70_000);
        let screen = scenario.screen(80, 24);
        assert!(screen.lines().nth(3).is_some_and(|line| line.contains("Servers")), "{screen}");
        assert_eq!(scenario.model.focused(), focused);
    }
}

#[test]
fn a_condition_is_a_row_for_as_long_as_it_is_known() {
    let mut scenario = fixture::healthy();
    assert_shows(&mut scenario, &["the agents' own reports are unavailable"]);
    let kind = Kind::DiskFull;
    let full = Condition { node: "srv-2".into(), kind, severity: kind.severity(), since: t(0), ..Condition::default() };
    scenario.polled(61_000, reports(vec![full]));
    assert_shows(&mut scenario, &["✖ 1 agent"]);
    assert_hides(&mut scenario, &["reports are unavailable"]);
    let row = &scenario.model.cluster.attention.rows[0];
    assert_eq!((row.member.as_deref(), row.since), (Some("srv-2"), Some(t(0))));
    scenario.send(Msg::PollFailed {
        agent: AGENT,
        at: t(62_000),
        source: Source::Conditions,
        error: PollError::Failed,
    });
    assert_shows(&mut scenario, &["the agents' own reports are unavailable"]);
    assert_hides(&mut scenario, &["✖ 1 agent"]);
}

#[test]
fn a_status_from_before_the_console_has_the_age_that_the_server_saw_or_a_bound() {
    let mut scenario = fixture::single();
    scenario.model.cluster.checks.clear();
    let checks = ["seen", "old", "changed"].map(|id| check("srv-1", id, id, "critical", "TTL expired"));
    scenario.polled(60_000, Polled::Checks(checks.to_vec()));
    let age = |id: &str, status: &str| CheckAge {
        node: "srv-1".into(),
        check_id: id.into(),
        status: status.into(),
        time: t(-240_000),
    };
    let checks = vec![age("seen", "critical"), age("changed", "passing")];
    scenario.polled(60_000, Polled::CheckAges(CheckAges { since: t(-540_000), checks }));
    scenario.tick(60_000);
    scenario.press("4 tab tab z");
    let screen = scenario.screen(120, 36);
    let last_word = |id: &str| {
        let row = screen.lines().find(|line| line.contains(&format!("✖ {id} ")))?;
        row.trim_end_matches([' ', '│']).rsplit(' ').next()
    };
    assert_eq!(["seen", "old", "changed"].map(last_word), [Some("5m"), Some(">10m"), Some("expired")], "{screen}");
}
