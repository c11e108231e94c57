//! The screens say what matters without the manual: failing services, whole names, one star for each election.

use std::collections::HashSet;

use console_fixture as fixture;
use console_fixture::{IDS, Scenario, assert_hides, assert_shows, member};
use console_ui::messages::connection::{AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::polled::{EntryNode, Polled, Sample};
use console_ui::messages::{Msg, PollError, Source};
use console_ui::widget::capabilities::Colors;
use ratatui::style::Modifier;
use shared_events::*;

#[test]
fn overview_names_failing_services_and_requests_instances_only_then() {
    let mut scenario = fixture::crowded();
    assert_shows(&mut scenario, &["none is down or degraded"]);
    assert_eq!(scenario.model.cluster.catalog_watch.all_instances, None);
    fixture::crowded_checks(
        &mut scenario,
        81_000,
        &["payments-api-1", "payments-api-2", "checkout-postgres-replica-007-1"],
    );
    assert_shows(&mut scenario, &["1 down  1 degraded", "│ ✖ payments-api 0/2", "▲ checkout-postgres-replica-007 1/2"]);
    assert!(scenario.model.cluster.catalog_watch.all_instances.is_some());
}

#[test]
fn overview_omits_log_lines_and_doubles_from_the_wan_pool() {
    let mut scenario = fixture::three();
    for datacenter in ["dc1", "dc2"] {
        let mut state = member(&format!("srv-3.{datacenter}"), "172.20.20.12", IDS[2], MemberStatus::Failed);
        state.pool = Pool::Wan;
        state.tags.insert("dc".into(), datacenter.into());
        scenario.event(61_000, "srv-1", Body::Member(MemberEvent::Failed(state.into())));
    }
    scenario.log_line(62_000, "[ERROR] agent: Coordinate update error: error=EOF");
    assert_shows(&mut scenario, &["srv-3.dc2"]);
    assert_hides(&mut scenario, &["srv-3.dc1", "error=EOF"]);
    scenario.press("5");
    assert_shows(&mut scenario, &["error=EOF"]);
    assert_hides(&mut scenario, &["srv-3.dc1"]);
    scenario.press("l");
    assert_shows(&mut scenario, &["srv-3.dc1"]);
}

#[test]
fn a_change_of_gossip_tags_is_no_news() {
    let mut scenario = fixture::three();
    let mut report = MemberReport::from(member("db-1", "172.20.20.31", "", MemberStatus::Alive));
    report.provenance.tags_changed = vec!["joins".into()];
    scenario.event(61_000, "srv-1", Body::Member(MemberEvent::Updated(report)));
    for screen in ["1", "2", "5"] {
        scenario.press(screen);
        assert_hides(&mut scenario, &["updated"]);
    }
}

#[test]
fn names_of_services_are_whole() {
    let mut scenario = fixture::crowded();
    scenario.press("4");
    for width in [80, 120, 160] {
        let screen = scenario.screen(width, 35);
        assert!(screen.contains("checkout-postgres-replica-003"), "{screen}");
    }
}

#[test]
fn the_selected_row_has_one_background() {
    for colors in [Colors::Indexed, Colors::Sixteen, Colors::None] {
        let mut scenario = fixture::healthy();
        scenario.model.setup.capabilities.colors = colors;
        let buffer = scenario.buffer(120, 36);
        let backgrounds = |y: u16| -> HashSet<_> {
            let cells = (1..119).map(|x| &buffer[(x, y)]);
            cells.map(|cell| (cell.bg, cell.modifier.contains(Modifier::REVERSED).then_some(cell.fg))).collect()
        };
        assert_eq!(backgrounds(4).len(), 1, "{colors:?}");
        assert_ne!(backgrounds(4), backgrounds(5), "{colors:?}");
    }
}

#[test]
fn the_won_election_is_selected_rather_than_a_later_pre_vote() {
    let mut scenario = fixture::three();
    let started = ElectionEvent::Started {
        term: 41,
        candidate: "srv-2".into(),
        cause: String::new(),
        need: 2,
        voters: 3,
        pre_vote: true,
    };
    scenario.event(61_000, "srv-2", Body::Election(started));
    scenario.press("3");
    assert_shows(&mut scenario, &["election won: term 41"]);
    scenario.press("tab k");
    assert_shows(&mut scenario, &["srv-2 requests pre-votes"]);
}

fn stars(scenario: &mut Scenario) -> usize {
    let screen = scenario.screen(120, 36);
    screen.lines().filter(|line| line.starts_with("│ srv-")).map(|line| line.matches('★').count()).sum()
}

#[test]
fn a_leader_that_was_out_of_sight_gets_no_second_star() {
    let mut scenario = fixture::three();
    scenario.press("3");
    assert_eq!(stars(&mut scenario), 2);
    scenario.lost(61_000, ConnectionError::Refused, 1, 62_000);
    scenario.link(900_000, ConnectionState::Live { kind: AgentKind::Quorate });
    let state = fixture::raft_state(3, Role::Leader, 41, Some(0), None);
    scenario.event(900_000, "srv-1", Body::Raft(RaftEvent::State(state)));
    scenario.tick(900_100);
    assert_shows(&mut scenario, &["?═"]);
    assert_eq!(stars(&mut scenario), 2);
}

#[test]
fn a_change_of_leader_without_votes_is_listed() {
    let mut scenario = fixture::hashicorp_three();
    scenario.press("3");
    assert_shows(&mut scenario, &["none observed"]);
    assert_eq!(stars(&mut scenario), 0);
    scenario.polled(11_000, Polled::Leader(None));
    scenario.polled(14_000, Polled::Leader(Some("172.20.20.11:8300".into())));
    assert_shows(&mut scenario, &["Elections 1", "10:00:14.000  srv-2 became leader"]);
    assert_eq!(stars(&mut scenario), 1);
}

#[test]
fn a_list_of_unregistered_clients_expires_while_it_is_not_watched() {
    let mut scenario = fixture::three();
    scenario.polled(61_000, Polled::Unregistered(vec![EntryNode { node: "db-1".into(), ..EntryNode::default() }]));
    assert_shows(&mut scenario, &["not registered yet: db-1"]);
    scenario.press("3 1");
    assert_hides(&mut scenario, &["not registered yet"]);
}

#[test]
fn a_client_that_joined_just_before_the_console_connected_has_time_to_register() {
    use shared_events::{Body, Event, EventId, MemberEvent, MemberStatus, Origin};

    let mut scenario = fixture::three();
    let joined = Event {
        id: EventId { boot: "ab12".into(), seq: 1 },
        origin: Origin { node: "srv-1".into(), boot: "ab12".into(), seq: 1 },
        time: scenario.model.cluster.now,
        node: "srv-1".into(),
        body: Body::Member(MemberEvent::Joined(fixture::member("db-1", "", "", MemberStatus::Alive).into())),
    };
    scenario.polled(61_000, Polled::PastEvents(Some(vec![joined])));
    scenario.polled(61_000, Polled::Unregistered(vec![EntryNode { node: "db-1".into(), ..EntryNode::default() }]));
    assert_hides(&mut scenario, &["not registered yet"]);
    scenario.tick(120_000);
    assert_shows(&mut scenario, &["not registered yet: db-1"]);
}

#[test]
fn a_failed_request_announces_no_leader_and_a_debug_line_is_no_step() {
    let mut scenario = fixture::hashicorp_three();
    scenario.send(Msg::PollFailed {
        agent: fixture::AGENT,
        at: fixture::t(11_000),
        source: Source::Leader,
        error: PollError::Failed,
    });
    scenario.polled(12_000, Polled::Leader(Some("172.20.20.12:8300".into())));
    assert_hides(&mut scenario, &["leads now"]);
    let steps = scenario.model.history.steps.len();
    scenario.log_line(12_100, "[DEBUG] agent: Service in sync: service=web");
    assert_eq!(scenario.model.history.steps.len(), steps);
}

#[test]
fn an_election_leaves_the_time_of_a_chart_readable() {
    let mut scenario = fixture::three();
    for (term, ms) in [(42, -52_000), (43, 0)] {
        scenario.event(60_000, "srv-1", Body::Election(ElectionEvent::Past(fixture::won(term, ms, "srv-1", &[], 1))));
    }
    scenario.polled(60_000, Polled::Metrics(Sample::default()));
    scenario.press("9");
    assert_shows(&mut scenario, &["─ 09:59:00 ─", "◆ term 43"]);
}
