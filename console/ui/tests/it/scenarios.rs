//! Sends messages to the model and checks the screen and the effects.

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, assert_hides, assert_shows, member, progress, raft_state, t, won};
use console_ui::messages::connection::{AgentId, AgentKind, ConnectionError, ConnectionState};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Action, Effect, Msg, PollError, Screen, Source, StreamFrame};
use console_ui::model::place::Overlay;
use console_ui::subjects::instances::kind::INSTANCES;
use console_ui::subjects::members::kind::MEMBERS;
use console_ui::subjects::services::kind::SERVICES;
use shared_events::*;

#[test]
fn leader_failure_and_election_are_shown() {
    let mut scenario = fixture::no_leader();
    assert_shows(&mut scenario, &["NO LEADER 6.1s", "term 42"]);
    let candidate = "srv-3".to_owned();
    let voter = "srv-2".to_owned();
    scenario.event(
        36_400,
        "srv-3",
        Body::Election(ElectionEvent::Started {
            term: 43,
            candidate: candidate.clone(),
            cause: "election timeout".into(),
            need: 2,
            voters: 3,
            pre_vote: false,
        }),
    );
    scenario.event(
        36_410,
        "srv-3",
        Body::Election(ElectionEvent::VoteGranted {
            term: 43,
            candidate: candidate.clone(),
            voter,
            tally: 2,
            need: 2,
            pre_vote: false,
        }),
    );
    scenario.event(
        36_411,
        "srv-3",
        Body::Election(ElectionEvent::Ended(won(43, 36_400, "srv-3", &["srv-2", "srv-3"], 6_310))),
    );
    scenario.event(
        36_420,
        "srv-2",
        Body::Raft(RaftEvent::LeaderElected {
            term: 43,
            leader_id: IDS[2].into(),
            leader: candidate,
            leaderless_ms: 6_319,
        }),
    );
    scenario.event(
        36_421,
        "srv-2",
        Body::Raft(RaftEvent::State(raft_state(3, Role::Follower, 43, Some(2), Some(36_420)))),
    );
    let record = won(43, 36_400, "srv-3", &["srv-2", "srv-3"], 6_410);
    scenario.event(36_430, "srv-3", Body::Election(ElectionEvent::FirstCommit(record)));
    scenario.tick(38_000);
    assert_shows(&mut scenario, &["QUORUM OK", "election: srv-3 leads term 43, no writes for 6.4s"]);
    scenario.press("5");
    assert_hides(&mut scenario, &["granted", "first commit", "election won"]);
    scenario.press("enter");
    assert_shows(&mut scenario, &["granted", "first commit in term 43: no writes for 6.4s"]);
    scenario.press("esc");
    scenario.press("3");
    assert_shows(
        &mut scenario,
        &["Elections 2", "43  10:00:36.400  srv-3", "election won: term 43, 2 votes, 2 needed"],
    );
}

#[test]
fn event_reported_by_two_agents_is_shown_once() {
    let mut scenario = fixture::three();
    let failed = Body::Member(MemberEvent::Failed(member("db-1", "172.20.20.31", "", MemberStatus::Failed).into()));
    let id = EventId { boot: "ffff".into(), seq: 9 };
    let origin = Origin { node: "srv-2".into(), boot: "cdef".into(), seq: 77 };
    let event = Event { id, origin, time: t(61_000), node: "srv-2".into(), body: failed };
    for _ in 0..2 {
        scenario.send(Msg::Event { agent: AGENT, at: t(61_000), event: Box::new(event.clone()) });
    }
    let told = scenario.model.cluster.event_log.newest().filter(|entry| entry.text.contains("failed: db-1"));
    assert_eq!(told.map(|entry| entry.times).collect::<Vec<_>>(), [1]);
}

#[test]
fn members_missing_in_a_new_snapshot_are_removed() {
    let mut scenario = fixture::three();
    scenario.press("2");
    assert_shows(&mut scenario, &["db-1", "5 of 5"]);
    scenario.frame(62_000, StreamFrame::Reset { reason: "too far behind".into() });
    assert_shows(&mut scenario, &["db-1"]);
    let me = member("srv-1", "172.20.20.10", IDS[0], MemberStatus::Alive);
    scenario.event(62_001, "srv-1", Body::Member(MemberEvent::Present(me.into())));
    scenario.frame(62_002, StreamFrame::SnapshotEnd);
    assert_hides(&mut scenario, &["db-1"]);
    assert_shows(&mut scenario, &["1 of 1"]);
    scenario.press("5");
    assert_shows(&mut scenario, &["the agent sends a new snapshot: too far behind"]);
}

#[test]
fn dropped_events_are_reported() {
    let mut scenario = fixture::three();
    scenario.frame(61_000, StreamFrame::Lagged { missed: 40 });
    assert_shows(&mut scenario, &["dropped 40 events because this console read too slowly"]);
}

#[test]
fn last_data_stay_visible_until_the_agent_returns() {
    let mut scenario = fixture::disconnected();
    assert_shows(
        &mut scenario,
        &["DISCONNECTED 12s", "refused the connection", "retry 4 in 3s", "data from 10:00:59", "srv-2"],
    );
    scenario.link(75_000, ConnectionState::Connecting { attempt: 4, after: Some(ConnectionError::TimedOut) });
    assert_shows(&mut scenario, &["DISCONNECTED", "did not answer in time", "trying now, attempt 4"]);
    scenario.link(75_100, ConnectionState::Live { kind: AgentKind::Quorate });
    assert_hides(&mut scenario, &["DISCONNECTED"]);
    // By now the resumed stream has had time to deliver any change.
    scenario.tick(77_000);
    assert_shows(&mut scenario, &["QUORUM OK", "connected again to 172.20.20.10:8500"]);
}

#[test]
fn each_connection_error_has_its_own_text() {
    for (error, expected) in [
        (ConnectionError::Refused, "NOT CONNECTED"),
        (ConnectionError::NotAnAgent("404 nginx".into()), "NOT AN AGENT"),
        (ConnectionError::TlsExpected, "expects TLS"),
        (ConnectionError::Forbidden, "NO ACCESS"),
        (ConnectionError::Unresolved, "the name does not resolve"),
    ] {
        let mut scenario = fixture::connecting();
        scenario.lost(500, error, 1, 1_000);
        assert_shows(&mut scenario, &[expected]);
        assert_hides(&mut scenario, &["data from"]);
    }
}

#[test]
fn start_without_an_agent_names_the_ways_on() {
    let mut scenario = fixture::connecting();
    assert_hides(&mut scenario, &["console demo"]);
    scenario.lost(500, ConnectionError::Refused, 1, 1_000);
    assert_shows(&mut scenario, &["No agent at 127.0.0.1:8500", "console --addr HOST:8500", "console demo"]);
    // An agent that answers 403 is there, so the screen does not suggest another one.
    scenario.lost(500, ConnectionError::Forbidden, 1, 1_000);
    assert_hides(&mut scenario, &["console demo"]);
    assert_hides(&mut fixture::disconnected(), &["console demo"]);
}

#[test]
fn another_agent_replaces_a_lost_one() {
    let mut scenario = fixture::no_leader();
    scenario.lost(40_000, ConnectionError::Refused, 1, 41_000);
    assert_shows(&mut scenario, &["DISCONNECTED", "other agent"]);
    scenario.send(Msg::Connection {
        agent: AgentId(1),
        at: t(40_200),
        state: ConnectionState::Live { kind: AgentKind::Quorate },
    });
    assert_shows(&mut scenario, &["172.20.20.12:8500  agent 2 of 2", "now connected to 172.20.20.12:8500"]);
    assert_hides(&mut scenario, &["DISCONNECTED"]);
    // Messages still in flight from the lost agent are ignored.
    let ghost = member("ghost", "10.0.0.9", "", MemberStatus::Alive);
    scenario.event(40_300, "srv-2", Body::Member(MemberEvent::Joined(ghost.into())));
    assert_hides(&mut scenario, &["ghost"]);
}

#[test]
fn keys_switch_the_agent_and_refresh() {
    let mut scenario = fixture::no_leader();
    assert_eq!(scenario.press("a"), [Effect::Attach(AgentId(1))]);
    assert_eq!(scenario.press("a"), [Effect::Attach(AgentId(0))]);
    assert_eq!(scenario.press("r"), [Effect::PollNow(AgentId(0))]);
}

#[test]
fn quit_key_goes_back_before_it_closes() {
    let mut scenario = fixture::three();
    assert_eq!(scenario.press("? q"), []);
    assert_eq!(scenario.press("q"), [Effect::Quit]);
    assert_eq!(scenario.press("2 / s r v enter q"), []);
    assert_shows(&mut scenario, &["5 of 5"]);
    assert_eq!(scenario.press("2 / q C-c"), [Effect::Quit]);
    // `q` does not quit from a zoomed pane, from the instances of a service, or from the history.
    for keys in ["1 z", "4 enter", "1 ["] {
        let mut scenario = fixture::catalog();
        scenario.press(keys);
        assert_eq!(scenario.press("q"), [], "{keys}");
        assert_eq!(scenario.model.past, None, "{keys}");
        assert_eq!(scenario.press("q"), [Effect::Quit], "{keys}");
    }
}

/// `esc` and `q` do the same, except at the top level, where `q` quits.
#[test]
fn escape_and_quit_undo_one_level_each() {
    for key in ["esc", "q"] {
        let mut scenario = fixture::three();
        scenario.press("3 [ z ?");
        assert_eq!(scenario.press(key), []);
        assert_eq!(scenario.model.shown().place.overlay, Overlay::None);
        assert_eq!(scenario.press(key), []);
        assert!(!scenario.model.shown().place.zoomed && scenario.model.past.is_some());
        assert_eq!(scenario.press(key), []);
        assert_eq!(scenario.model.past, None);
        // A screen that was opened from a row of the Overview returns there.
        scenario.press("1 tab tab enter");
        assert_eq!(scenario.model.place.screen, Screen::Events);
        assert_eq!(scenario.press(key), []);
        assert_eq!(scenario.model.place.screen, Screen::Overview);
    }
    let mut scenario = fixture::three();
    assert_eq!(scenario.press("esc"), []);
    assert_shows(&mut scenario, &["this is the top level: q closes the console"]);
    assert_eq!(scenario.press("q"), [Effect::Quit]);
}

#[test]
fn left_and_right_move_between_panes_or_say_why_not() {
    for (left, right) in [("h", "l"), ("left", "right")] {
        let mut scenario = fixture::catalog();
        scenario.press(&format!("4 {right}"));
        assert_eq!(scenario.model.focused(), &INSTANCES);
        scenario.press(&format!("{right} {right}"));
        assert_shows(&mut scenario, &["this is the last pane: h goes to the one before"]);
        scenario.press(&format!("{left} {left}"));
        assert_eq!(scenario.model.focused(), &SERVICES);
        scenario.press(&format!("enter {left}"));
        assert_eq!(scenario.model.focused(), &SERVICES);
        scenario.press(&format!("2 {left}"));
        assert_shows(&mut scenario, &["this screen has one pane: numbers open the other screens"]);
        scenario.press(&format!("enter {left}"));
        assert_eq!(scenario.model.place.overlay, Overlay::None);
    }
}

#[test]
fn escape_closes_one_layer_at_a_time() {
    let mut scenario = fixture::three();
    scenario.press("2 / s r v enter");
    assert_shows(&mut scenario, &["/ srv", "3 of 5"]);
    scenario.press("enter");
    assert_shows(&mut scenario, &["Member srv-3"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["3 of 5"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["5 of 5"]);
}

#[test]
fn selection_follows_its_member() {
    let mut scenario = fixture::three();
    scenario.press("2 j j");
    scenario.screen(120, 36);
    assert_eq!(scenario.model.cluster.members.selected().map(|m| m.state.name.as_str()), Some("srv-2"));
    scenario.event(
        61_000,
        "srv-1",
        Body::Member(MemberEvent::Failed(member("srv-2", "172.20.20.11", IDS[1], MemberStatus::Failed).into())),
    );
    scenario.screen(80, 24);
    assert_eq!(scenario.model.cluster.members.selected().map(|m| m.state.name.as_str()), Some("srv-2"));
    scenario.press("s");
    scenario.screen(120, 36);
    assert_eq!(scenario.model.cluster.members.selected().map(|m| m.state.name.as_str()), Some("srv-2"));
}

#[test]
fn frozen_event_log_counts_newer_events() {
    let mut scenario = fixture::three();
    scenario.press("5 space");
    scenario.event(
        61_000,
        "srv-1",
        Body::Member(MemberEvent::Joined(member("web-1", "172.20.20.41", "", MemberStatus::Alive).into())),
    );
    assert_shows(&mut scenario, &["frozen, 1 newer"]);
    scenario.press("f");
    assert_shows(&mut scenario, &["following", "client joined: web-1"]);
}

#[test]
fn level_key_requests_more_log_lines() {
    let mut scenario = fixture::three();
    assert_eq!(scenario.press("5 l"), [Effect::LogLevel(Level::Debug)]);
    assert_shows(&mut scenario, &["level debug+"]);
}

#[test]
fn refused_request_affects_its_pane_only() {
    let mut scenario = fixture::hashicorp();
    scenario.send(Msg::PollFailed {
        agent: AGENT,
        at: t(10_000),
        source: Source::RaftConfiguration,
        error: PollError::Forbidden,
    });
    assert_shows(
        &mut scenario,
        &["QUORUM ?", "the token has no permission to read the voters", "vm leads", "403: votes are unknown"],
    );
    scenario.press("2");
    assert_shows(&mut scenario, &["alive"]);
}

#[test]
fn election_is_read_from_a_hashicorp_log() {
    let mut scenario = fixture::hashicorp();
    scenario.log_line(
        20_000,
        "[WARN]  agent.server.raft: heartbeat timeout reached, starting election: last-leader=127.0.0.1:8300",
    );
    assert_shows(&mut scenario, &["NO LEADER"]);
    scenario.log_line(
        20_010,
        r#"[INFO]  agent.server.raft: entering candidate state: node="Node at 127.0.0.1:8300 [Candidate]" term=3"#,
    );
    scenario.log_line(20_020, "[DEBUG] agent.server.raft: votes: needed=1");
    scenario.log_line(
        20_030,
        "[DEBUG] agent.server.raft: vote granted: from=1a217743-4c23-16a7-393a-b0d83e38e6df term=3 tally=1",
    );
    scenario.log_line(20_040, "[INFO]  agent.server.raft: election won: tally=1");
    scenario.log_line(20_050, "[INFO]  agent.server: New leader elected: payload=vm");
    scenario.tick(25_000);
    scenario.press("3");
    assert_shows(
        &mut scenario,
        &["QUORUM OK", "vm leads term 3 for 4s", "Elections 1", "heartbeat timeout", "won", "40ms", "1 vote, 1 needed"],
    );
}

#[test]
fn polled_leader_is_shown_with_the_time_since_its_return() {
    let mut scenario = fixture::hashicorp();
    scenario.polled(11_000, Polled::Leader(None));
    assert_shows(&mut scenario, &["NO LEADER"]);
    scenario.polled(14_000, Polled::Leader(Some("127.0.0.1:8300".into())));
    scenario.tick(16_000);
    assert_shows(&mut scenario, &["QUORUM OK", "vm leads", "for 2s"]);
}

#[test]
fn agent_of_another_datacenter_clears_the_data() {
    let mut scenario = fixture::hashicorp();
    let identity = console_ui::messages::connection::Identity {
        node: "far".into(),
        datacenter: "dc2".into(),
        server: true,
        ..Default::default()
    };
    scenario.model.cluster.private.keys.undo = Some(std::sync::Arc::default());
    scenario.polled(12_000, Polled::Identity(identity));
    assert_eq!(scenario.model.cluster.private.keys.undo, None);
    scenario.press("2");
    assert_hides(&mut scenario, &["vm"]);
    assert_shows(&mut scenario, &["dc2", "no data from"]);
}

#[test]
fn control_characters_in_log_lines_are_escaped() {
    let mut scenario = fixture::hashicorp();
    scenario.press("5");
    assert_shows(&mut scenario, &["service:x\\u{1b}[2J"]);
}

#[test]
fn unchanged_screen_is_not_redrawn() {
    let mut scenario = fixture::three();
    scenario.model.dirty = false;
    scenario.contact(60_100, 800);
    scenario.send(Msg::Tick { now: t(60_200) });
    assert!(!scenario.model.dirty);
    scenario.send(Msg::Tick { now: t(61_000) });
    assert!(scenario.model.dirty);
}

#[test]
fn leader_without_a_quorum_is_marked_unconfirmed() {
    let mut scenario = fixture::three();
    let state = RaftState { confirmed: false, ..raft_state(3, Role::Leader, 41, Some(0), Some(0)) };
    scenario.event(61_000, "srv-1", Body::Raft(RaftEvent::State(state)));
    scenario.stopped(61_000, &[2]);
    assert_shows(&mut scenario, &["not confirmed by a quorum"]);
    scenario.follow(61_500, "srv-1", 41, 0);
    assert_hides(&mut scenario, &["not confirmed by a quorum"]);
}

#[test]
fn leader_is_not_changed_by_events_of_other_servers() {
    let mut scenario = fixture::three();
    scenario.event(61_000, "srv-3", Body::Raft(RaftEvent::State(raft_state(3, Role::Candidate, 44, None, None))));
    scenario.event(
        61_001,
        "srv-3",
        Body::Raft(RaftEvent::LeaderLost { term: 41, leader_id: IDS[0].into(), cause: "cut off".into() }),
    );
    assert_shows(&mut scenario, &["QUORUM OK", "srv-1 leads term 41"]);
}

#[test]
fn lag_is_relative_to_the_leader() {
    let mut scenario = fixture::three();
    scenario.event(61_000, "srv-1", progress(0, 0, 19_424, 0));
    scenario.event(61_000, "srv-1", progress(1, 0, 18_240, 18));
    scenario.press("3");
    assert_shows(&mut scenario, &["19,424", "1,184", "18ms"]);
    assert_eq!(scenario.model.place.screen, Screen::Raft);
}

/// This test checks only the results. `benches/frame.rs` measures the speed.
#[test]
fn ten_thousand_members_are_filtered_and_scrolled() {
    let mut scenario = Scenario::new(&["127.0.0.1:8500"]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::Quorate });
    scenario.frame(0, StreamFrame::SnapshotBegin);
    for at in 0..10_000 {
        let address = format!("10.0.{}.{}", at / 250, at % 250);
        let state = member(&format!("node-{at}"), &address, "", MemberStatus::Alive);
        scenario.event(1, "node-0", Body::Member(MemberEvent::Present(state.into())));
    }
    scenario.frame(2, StreamFrame::SnapshotEnd);
    scenario.press("2 G");
    assert_shows(&mut scenario, &["10000 of 10000", "▸● node-9999"]);
    scenario.type_text("/node-999");
    assert_shows(&mut scenario, &["11 of 10000", "node-9990", "▸● node-9999"]);
    scenario.press("esc g s s");
    // Addresses are sorted numerically: 10.0.0.10 comes before 10.0.0.100.
    let screen = scenario.screen(120, 36);
    let place = |host: &str| screen.find(host).unwrap_or_else(|| panic!("{host} is not on:\n{screen}"));
    assert!(place("10.0.0.10:") < place("10.0.0.11:") && !screen.contains("10.0.0.100:"), "{screen}");
}

#[test]
fn leader_known_by_address_gets_its_name_from_gossip() {
    let mut scenario = Scenario::new(&["127.0.0.1:8500"]);
    scenario.link(0, ConnectionState::Live { kind: AgentKind::HashiCorp });
    let mut named = fixture::hashicorp().model.cluster.members;
    let vm = named.lan().next().expect("a member").state.clone();
    named.clear();
    scenario.polled(5, Polled::Identity(fixture::hashicorp().model.cluster.identity().expect("an identity").clone()));
    scenario.polled(10, Polled::Leader(None));
    scenario.event(11, "vm", Body::Member(MemberEvent::Present(vm.into())));
    let id = "1a217743-4c23-16a7-393a-b0d83e38e6df";
    scenario.log_line(
        900,
        r#"[INFO]  agent.server.raft: entering candidate state: node="Node at 127.0.0.1:8300 [Candidate]" term=2"#,
    );
    scenario.log_line(950, &format!("[DEBUG] agent.server.raft: vote granted: from={id} term=2 tally=1"));
    scenario.log_line(1_000, "[INFO]  agent.server: New leader elected: payload=vm");
    scenario.polled(1_500, Polled::Leader(Some("127.0.0.1:8300".into())));
    scenario.tick(3_000);
    assert_shows(&mut scenario, &["vm leads", "for 2s"]);
    assert_hides(&mut scenario, &["127.0.0.1:8300 leads"]);
    scenario.press("3");
    assert_hides(&mut scenario, &["1a217743…"]);
}

#[test]
fn click_selects_a_row_and_opens_a_tab() {
    let mut scenario = fixture::three();
    let click = |scenario: &mut Scenario, text: &str| {
        let screen = scenario.screen(120, 36);
        let (row, line) = screen.lines().enumerate().find(|(_, line)| line.contains(text)).expect("it is on screen");
        let column = line.chars().count() - line[line.find(text).expect("it is there")..].chars().count();
        let position = (u16::try_from(column).expect("a column"), u16::try_from(row).expect("a row"));
        console_ui::view::click::action(&scenario.model, position)
    };
    let open = click(&mut scenario, "2 Members").expect("a tab");
    assert_eq!(open, Action::Show(Screen::Members));
    scenario.send(Msg::Action(open));
    let select = click(&mut scenario, "srv-2 ").expect("a row");
    scenario.send(Msg::Action(select));
    scenario.screen(120, 36);
    assert_eq!(scenario.model.cluster.members.selected().map(|member| member.state.name.as_str()), Some("srv-2"));
    scenario.press("?");
    assert_eq!(click(&mut scenario, "GENERAL"), None, "the help covers the rows");
}

#[test]
fn configured_columns_replace_those_of_a_list() {
    let mut scenario = fixture::three();
    let names = ["node", "id"].map(str::to_owned);
    console_ui::model::kind::lists::choose_columns(&mut scenario.model, &MEMBERS, &names).expect("known columns");
    scenario.press("2");
    assert_shows(&mut scenario, &["NODE", "ID"]);
    assert_hides(&mut scenario, &["ADDRESS", "STATUS"]);
}
