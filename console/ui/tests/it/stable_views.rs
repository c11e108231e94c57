//! The view stays stable: selections follow their rows, details never switch to another row, and outdated data are
//! marked.

use std::collections::BTreeMap;

use console_fixture as fixture;
use console_fixture::{AGENT, Scenario, assert_hides, assert_shows, checks, entry, instances, serf, t, web};
use console_ui::messages::connection::RetryJoin;
use console_ui::messages::polled::Polled;
use console_ui::messages::{DemoAction, Effect, Msg, PollError, Source, StreamFrame};
use console_ui::subjects::raft::recovery;
use shared_cluster::timeline::Phase;
use shared_events::*;

fn service_names(names: &[&str]) -> Polled {
    Polled::Services(names.iter().map(|name| ((*name).to_owned(), vec![])).collect::<BTreeMap<_, _>>())
}

/// redis is the first row, as the only service that fails.
fn redis_selected() -> Scenario {
    let mut scenario = fixture::catalog();
    scenario.press("4 enter");
    assert_shows(&mut scenario, &["▸✖ redis", "Instances of redis"]);
    scenario
}

#[test]
fn selected_service_stays_selected_when_rows_move() {
    let mut scenario = redis_selected();
    scenario.polled(590_100, Polled::Checks(checks("critical", "down")));
    let mut well = checks("critical", "down");
    well.last_mut().expect("the check of redis").status = "passing".into();
    scenario.polled(590_200, Polled::Checks(well));
    // web is now the first row, but the selection stays on redis.
    assert_shows(&mut scenario, &["▸● redis", "Instances of redis"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["▸● redis", "Instances of redis"]);
}

#[test]
fn selected_service_stays_selected_when_it_leaves_the_filter() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    scenario.type_text("/status=critical");
    scenario.press("enter enter");
    assert_shows(&mut scenario, &["Services 1 of 5", "Instances of redis"]);
    scenario.polled(590_100, Polled::Checks(vec![]));
    assert_shows(&mut scenario, &["Services 0 of 5", "Instances of redis"]);
}

#[test]
fn removed_service_stays_selected_until_escape() {
    let mut scenario = redis_selected();
    scenario.polled(590_100, service_names(&["api", "consul", "queue", "web"]));
    scenario.polled(590_100, instances("redis", vec![]));
    assert_shows(&mut scenario, &["Instances of redis", "the service was removed from the catalog"]);
    assert_hides(&mut scenario, &["▸▲ web"]);
    scenario.press("M");
    assert_shows(&mut scenario, &["no node or service instance is selected"]);
    assert_hides(&mut scenario, &["tab goes to the instances"]);
    // redis returns to the catalog, like a service that is registered at each start.
    scenario.polled(590_200, service_names(&["api", "consul", "queue", "redis", "web"]));
    let entry_again = entry("db-1", "172.20.20.31", "redis", 6379, &[], &[serf("db-1")]);
    scenario.polled(590_200, instances("redis", vec![entry_again]));
    assert_shows(&mut scenario, &["▸✖ redis", "172.20.20.31:6379"]);
    // redis vanishes and returns again, this time with its instances arriving before its name.
    scenario.polled(590_250, service_names(&["api", "consul", "queue", "web"]));
    let entry_again = entry("db-1", "172.20.20.31", "redis", 6379, &[], &[serf("db-1")]);
    scenario.polled(590_260, instances("redis", vec![entry_again]));
    scenario.polled(590_270, service_names(&["api", "consul", "queue", "redis", "web"]));
    assert_shows(&mut scenario, &["▸✖ redis                1   0   0   1"]);
    scenario.polled(590_300, service_names(&["api", "consul", "queue", "web"]));
    scenario.press("esc");
    assert_hides(&mut scenario, &["Instances of redis"]);
    assert_shows(&mut scenario, &["▸"]);
}

#[test]
fn details_never_switch_to_another_instance() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("warning", "503", &[]));
    scenario.press("tab enter");
    assert_shows(&mut scenario, &["Instance web-2 on db-1"]);
    let all = checks("passing", "");
    let rest = entry("node2_201", "172.20.20.22", "web-1", 80, &["v1"], &[all[3].clone(), all[4].clone()]);
    scenario.polled(590_100, instances("web", vec![rest]));
    assert_shows(&mut scenario, &["this row no longer exists"]);
    assert_hides(&mut scenario, &["Instance web-1 on node2_201"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["▸● node2_201"]);
}

#[test]
fn first_instance_stays_selected_when_another_one_fails() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("passing", "", &[]));
    scenario.press("tab");
    assert_shows(&mut scenario, &["▸● db-1"]);
    scenario.polled(590_100, web("passing", "", &[]));
    let all = checks("passing", "");
    let bad = shared_api::health::HealthCheck { status: "critical".into(), ..all[4].clone() };
    let rows = vec![
        entry("node2_201", "172.20.20.22", "web-1", 80, &["v1"], &[all[3].clone(), bad]),
        entry("db-1", "172.20.20.31", "web-2", 8080, &["v1"], &[all[2].clone(), all[5].clone()]),
    ];
    scenario.polled(590_200, instances("web", rows));
    assert_shows(&mut scenario, &["▸● db-1", "✖ node2_201"]);
}

#[test]
fn popup_does_not_scroll_past_its_last_line() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    let long = (0..100).map(|n| format!("line {n}\n")).collect::<String>();
    scenario.polled(590_050, web("warning", &long, &[]));
    scenario.polled(590_050, console_ui::messages::polled::Polled::Checks(fixture::checks("warning", &long)));
    scenario.press("tab enter enter");
    scenario.screen(80, 24);
    scenario.press("G j");
    let end = scenario.screen(80, 24);
    assert!(end.contains("line 99"), "{end}");
    for _ in 0..5 {
        scenario.press("j");
        assert_eq!(scenario.screen(80, 24), end, "the last line is visible");
    }
    scenario.press("k");
    let top = scenario.model.place.overlay_top;
    scenario.press("k");
    scenario.screen(80, 24);
    assert_eq!(scenario.model.place.overlay_top, top - 1, "above the first link, one key scrolls back");
}

#[test]
fn outdated_data_are_marked() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    assert_hides(&mut scenario, &["outdated"]);
    for source in [Source::Services, Source::Checks] {
        scenario.send(Msg::PollFailed { agent: AGENT, at: t(590_100), source, error: PollError::Failed });
    }
    assert_shows(&mut scenario, &["▲ services, checks outdated: no answer", "checks  5 passing"]);
    let narrow = scenario.screen(80, 24);
    assert!(narrow.contains("▲ services, checks outdated: no answer"), "{narrow}");
    scenario.polled(590_200, Polled::Checks(checks("passing", "")));
    assert_shows(&mut scenario, &["▲ services outdated: no answer"]);
}

#[test]
fn empty_filter_lists_its_fields() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    assert_shows(&mut scenario, &["enter instances"]);
    scenario.press("/");
    assert_shows(&mut scenario, &["text, !text, field=value, field~regex, or; fields: service"]);
    scenario.type_text("web");
    assert_hides(&mut scenario, &["field=value"]);
    scenario.press("enter tab");
    assert_shows(&mut scenario, &["enter detail  M maintenance"]);
    let mut scenario = fixture::catalog().read_only();
    scenario.press("4 tab");
    assert_hides(&mut scenario, &["M maintenance"]);
}

#[test]
fn details_of_the_agent_in_use_say_where_it_looks_for_its_pools() {
    let mut scenario = fixture::three();
    let entries = RetryJoin { lan: vec!["provider=aws tag_key=a tag_value=b".into()], wan: vec!["10.9.0.1".into()] };
    scenario.polled(590_100, Polled::RetryJoin(entries));
    scenario.press("enter");
    assert_shows(&mut scenario, &["Server srv-1", "provider=aws tag_key=a tag_value=b", "10.9.0.1 (WAN)"]);
    scenario.press("esc j enter");
    assert_shows(&mut scenario, &["Server srv-2"]);
    assert_hides(&mut scenario, &["retry_join"]);
}

#[test]
fn tags_are_sorted() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    for tags in [["v2", "blue"], ["blue", "v2"]] {
        let tags: Vec<String> = tags.iter().map(|tag| (*tag).to_owned()).collect();
        scenario.polled(590_100, Polled::Services(BTreeMap::from([("web".to_owned(), tags)])));
        assert_shows(&mut scenario, &["blue v2"]);
    }
}

#[test]
fn number_of_the_agent_in_use_is_never_cut() {
    let mut scenario = fixture::no_leader();
    for width in 60..140 {
        let screen = scenario.screen(width, 24);
        let head = screen.lines().next().unwrap_or_default().to_owned();
        assert!(head.contains("agent 1 of 2") || head.contains(" 1/2"), "{width}: {head}");
    }
}

#[test]
fn removed_server_is_shown_as_not_in_raft() {
    let mut scenario = fixture::no_leader();
    assert_shows(&mut scenario, &["NO LEADER"]);
    assert!(recovery::state::is_due(&scenario.model));
    let state = RaftState { is_excluded: true, ..fixture::raft_state(3, Role::Follower, 42, None, None) };
    scenario.event(36_400, "srv-2", Body::Raft(RaftEvent::State(state)));
    let words = "NOT IN RAFT  srv-2 (in use) was removed from Raft, or not added yet · a: other agent";
    assert_shows(&mut scenario, &[words, "L (leave) removes it for good"]);
    // No recovery is suggested, because recovery on this server would create a second cluster.
    assert_hides(&mut scenario, &["NO LEADER"]);
    assert!(!recovery::state::is_due(&scenario.model));
    let narrow = scenario.screen(80, 24);
    assert!(narrow.contains("NOT IN RAFT  srv-2 was removed from Raft, or not added yet"), "{narrow}");
    scenario.stopped(36_500, &[]);
    scenario.tick(37_000);
    assert_eq!(scenario.model.cluster.raft.timeline.at("srv-3", t(37_000)), Some(Phase::Unknown));
    // The server is added again, and a leader contacts it.
    scenario.follow(37_000, "srv-2", 43, 0);
    assert_hides(&mut scenario, &["NOT IN RAFT"]);
    assert_eq!(scenario.model.cluster.raft.last_outage, None, "the others had a leader");
}

#[test]
fn server_missing_in_its_own_configuration_is_shown_as_not_in_raft() {
    let mut scenario = fixture::no_leader();
    let state = fixture::raft_state(3, Role::Follower, 42, None, None);
    let peers = state.peers.iter().filter(|peer| peer.node != "srv-2").cloned().collect();
    scenario.event(36_400, "srv-2", Body::Raft(RaftEvent::State(RaftState { peers, ..state })));
    assert_shows(&mut scenario, &["NOT IN RAFT  srv-2"]);
}

#[test]
fn maintenance_shows_its_reason_instead_of_an_output() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    let id = "_service_maintenance:web-2";
    let told = fixture::service_check("db-1", id, "web-2", "Service Maintenance Mode", "critical", "");
    let maintenance_check = shared_api::health::HealthCheck { notes: "new disk".into(), ..told };
    scenario.polled(590_050, web("passing", "", &[maintenance_check]));
    assert_shows(&mut scenario, &["maint", "reason  new disk"]);
    assert_hides(&mut scenario, &["none in the catalog"]);
    scenario.press("tab enter");
    assert_shows(&mut scenario, &["reason        new disk"]);
}

#[test]
fn repeated_demo_key_acts_on_the_same_node() {
    let mut scenario = fixture::three();
    scenario.model.setup.demo = true;
    let isolate = [Effect::Demo { node: "srv-1".into(), action: DemoAction::Isolate }];
    assert_eq!(scenario.press("3 C"), isolate);
    scenario.follow(61_000, "srv-1", 42, 1);
    // Another server is now the first row.
    assert_shows(&mut scenario, &[" ★ srv-2", "▸"]);
    assert_eq!(scenario.press("C"), isolate);
}

/// Autopilot removes a dead server after half a minute. Its row then disappears, and the key `B` must still start it.
#[test]
fn demo_key_acts_on_the_killed_node_until_the_selection_moves() {
    let demo = |node: &str, action| [Effect::Demo { node: node.into(), action }];
    let mut scenario = fixture::three();
    scenario.model.setup.demo = true;
    assert_eq!(scenario.press("3 K"), demo("srv-1", DemoAction::Kill));
    assert_eq!(scenario.press("2 B"), demo("srv-1", DemoAction::Start), "on another screen");
    scenario.model.cluster.members.remove(Pool::Lan, "srv-1");
    scenario.model.cluster.raft.peers.retain(|peer| peer.node != "srv-1");
    scenario.screen(120, 36);
    for screen in ["2", "3", "1"] {
        assert_eq!(scenario.press(&format!("{screen} B")), demo("srv-1", DemoAction::Start), "on {screen}");
    }
    scenario.press("2 j");
    assert_ne!(scenario.press("B"), demo("srv-1", DemoAction::Start));
    scenario.press("K /");
    scenario.type_text("srv-3");
    assert_eq!(scenario.press("enter K"), demo("srv-3", DemoAction::Kill), "after a filter");
}

#[test]
fn a_move_after_its_tick_gathers_no_problems_until_the_next_second() {
    let mut scenario = fixture::three();
    scenario.frame(61_000, StreamFrame::Lagged { missed: 1 });
    scenario.tick(61_000);
    let problems = std::mem::take(&mut scenario.model.cluster.attention.rows);
    assert!(!problems.is_empty());
    scenario.tick(61_100);
    scenario.press("j");
    assert_eq!(scenario.model.cluster.attention.rows, []);
    scenario.tick(62_000);
    assert_eq!(scenario.model.cluster.attention.rows.len(), problems.len());
}
