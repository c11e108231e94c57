//! The figures, keys and columns that a pane shows, and those that it leaves out.

use console_fixture as fixture;
use console_fixture::{assert_hides, assert_shows, t};
use console_ui::messages::polled::{Polled, Sample};
use console_ui::messages::{Diagnosis, KindId, Msg};
use console_ui::subjects::access::locks::LOCKS;
use console_ui::subjects::access::sessions::SESSIONS;
use console_ui::subjects::catalog::intentions::INTENTIONS;
use console_ui::update::update;
use serde_json::json;
use shared_cluster::election::OutageDuration;
use shared_cluster::wording::member_text;
use shared_events::{Body, MemberEvent, MemberStatus};

use crate::screens::working_day;

#[test]
fn the_last_election_has_the_outage_of_its_row() {
    let mut scenario = fixture::three();
    scenario.model.cluster.raft.record_outage(t(60_000), Some(OutageDuration::Millis(0)));
    scenario.press("3");
    assert_shows(&mut scenario, &["last election no writes for 7.3s"]);
}

#[test]
fn a_follower_shows_the_writes_that_it_commits() {
    let mut scenario = fixture::healthy();
    scenario.follow(61_000, "srv-1", 42, 1);
    scenario.press("9");
    for second in 0..=12_u8 {
        let ms = 62_000 + i64::from(second) * 1_000;
        scenario.model.cluster.raft.local.commit = Some(1_000_000 + u64::from(second) * 25);
        scenario.contact(ms, 900);
        scenario.tick(ms);
    }
    scenario.polled(74_000, Polled::Metrics(Sample::default()));
    assert_shows(&mut scenario, &["Writes  25", "Commit time: measured only by the leader"]);
}

#[test]
fn sessions_have_a_column_of_locks_once_they_hold_keys() {
    let mut scenario = working_day();
    scenario.press("0");
    assert_hides(&mut scenario, &["LOCKS"]);
    assert!(scenario.model.cluster.catalog_watch.lists.contains(&KindId::Locks));
    let held = |key| json!({"Key": key, "Session": fixture::IDS[0], "Value": "c2VjcmV0"});
    let locks = fixture::listed(&LOCKS, &json!([held("jobs/a"), {"Key": "free"}, held("jobs/b")]));
    assert!(locks.is_confidential());
    scenario.polled(181_000, locks);
    scenario.press("/");
    scenario.type_text("lock=jobs/b");
    scenario.press("enter");
    assert_shows(&mut scenario, &["LOCKS", "jobs/a jobs/b"]);
    scenario.polled(182_000, fixture::listed(&SESSIONS, &json!([])));
    assert_hides(&mut scenario, &["jobs/a"]);
    assert!(
        !scenario.model.cluster.catalog_watch.lists.contains(&KindId::Locks),
        "all keys are read without a session"
    );
}

#[test]
fn help_and_footer_begin_with_the_actions_of_the_pane_in_focus() {
    for (keys, footer, help) in
        [("0", "enter detail  X end session", "end the session"), ("0 tab", "enter detail  W why", "new token")]
    {
        let mut scenario = working_day();
        scenario.press(keys);
        assert_shows(&mut scenario, &[footer]);
        scenario.press("?");
        let screen = scenario.screen(80, 24);
        let first = screen.lines().skip_while(|line| !line.contains("CHANGE (asks first)")).nth(1);
        assert!(first.is_some_and(|line| line.contains(help)), "{screen}");
        assert_hides(&mut scenario, &["delete the object"]);
    }
}

#[test]
fn events_and_details_have_brackets_around_an_ipv6_address() {
    let mut state = fixture::member("srv-9", "fd00:5::1", "id-9", MemberStatus::Alive);
    state.tags.insert("wan_join_port".to_owned(), "8302".to_owned());
    let joined = MemberEvent::Joined(state.into());
    let change = member_text::change(&joined).expect("a change");
    assert_eq!(member_text::line(&joined, &change), "server joined: srv-9 [fd00:5::1]:8301");

    let mut scenario = fixture::healthy();
    scenario.event(61_000, "srv-1", Body::Member(joined));
    scenario.press("2 /");
    scenario.type_text("srv-9");
    scenario.press("enter enter");
    let screen = scenario.screen(120, 36);
    for address in ["[fd00:5::1]:8300", "[fd00:5::1]:8302"] {
        assert!(screen.contains(address), "{screen}");
    }
}

#[test]
fn a_quorate_agent_has_no_intentions() {
    let mut scenario = working_day();
    scenario.press(":");
    scenario.type_text("intentions");
    scenario.press("enter");
    scenario.polled(181_000, fixture::listed(&INTENTIONS, &json!([])));
    assert_shows(&mut scenario, &["none: Quorate has no service mesh"]);
}

#[test]
fn passed_checks_last_until_the_next_examination_or_a_change_of_the_cluster() {
    let examined = || {
        let diagnosis = Diagnosis::Made { findings: Vec::new(), well: vec!["all members are alive".to_owned()] };
        Msg::Examined { at: t(60_000), diagnosis }
    };
    let mut scenario = fixture::healthy();
    scenario.press("7");
    scenario.screen(120, 36);
    update(&mut scenario.model, examined());
    assert_shows(&mut scenario, &["all members are alive"]);
    scenario.press("r");
    assert_hides(&mut scenario, &["all members are alive"]);
    update(&mut scenario.model, examined());
    assert_shows(&mut scenario, &["all members are alive"]);
    let failed = fixture::member("web-9", "172.20.20.39", "", MemberStatus::Failed);
    scenario.event(61_000, "srv-1", Body::Member(MemberEvent::Present(failed.into())));
    assert_shows(&mut scenario, &["outdated: the cluster has changed"]);
    assert_hides(&mut scenario, &["all members are alive"]);
    scenario.press("1 7");
    assert_shows(&mut scenario, &["examining ..."]);
}
