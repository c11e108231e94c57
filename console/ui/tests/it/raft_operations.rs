//! Operations on Raft: leadership transfer, removal of a peer and recovery; and leaders without a quorum.

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, assert_hides, assert_shows, member, peers, progress, raft_state, t};
use console_ui::keymap::{self, Group, TABLE};
use console_ui::messages::change_request::Response;
use console_ui::messages::connection::{AgentId, Destination};
use console_ui::messages::{Action, DialogKey, Effect, Msg};
use console_ui::model::actions::Confirmation;
use console_ui::update::update;
use crossterm::event::KeyEvent;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::timeline::Phase;
use shared_events::*;

fn send_response(scenario: &mut Scenario, ms: i64, id: u64, status: u16, text: &str) {
    let response = Response::Answered { status, text: text.into(), warning: None };
    scenario.send(Msg::Answered { id, at: t(ms), took_us: 41_000, response });
}

fn request_effect(request: ChangeRequest) -> Vec<Effect> {
    vec![Effect::Send { id: 0, to: Destination { agent: AGENT, address: None }, node: None, request }]
}

/// [`fixture::three`] with all servers up.
fn healthy() -> Scenario {
    let mut scenario = fixture::three();
    let back = member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Alive);
    scenario.event(60_010, "srv-1", Body::Member(MemberEvent::Joined(back.into())));
    scenario.tick(60_020);
    scenario
}

/// Server `at` becomes the leader.
fn send_leader(scenario: &mut Scenario, ms: i64, term: u64, at: usize) {
    let leader_id = IDS[at].to_owned();
    let leader = format!("srv-{}", at + 1);
    let record = fixture::won(term, ms, &leader, &["srv-2", "srv-3"], 12);
    scenario.event(ms, &leader, Body::Election(ElectionEvent::FirstCommit(record)));
    scenario.event(ms, "srv-1", Body::Raft(RaftEvent::LeaderElected { term, leader_id, leader, leaderless_ms: 12 }));
    let role = if at == 0 { Role::Leader } else { Role::Follower };
    scenario.event(ms + 1, "srv-1", Body::Raft(RaftEvent::State(raft_state(3, role, term, Some(at), Some(ms)))));
}

#[test]
fn transfer_ends_when_the_chosen_server_leads() {
    let mut scenario = healthy();
    scenario.press("3 j T");
    assert_shows(
        &mut scenario,
        &[
            "Transfer leadership   from srv-1, which leads term 41",
            "( ) newest log   (•) srv-2   ( ) srv-3",
            "srv-2 lacks 1 log entry, last contact 9ms ago",
            "command  agent operator raft transfer-leader -http-addr=172.20.20.10:8500",
            "[ Transfer  y ]",
        ],
    );
    assert_eq!(scenario.press("enter"), request_effect(ChangeRequest::Transfer { to: Some(IDS[1].into()) }));
    send_response(&mut scenario, 60_100, 0, 200, "");
    assert_shows(&mut scenario, &["sent to 172.20.20.10:8500", "waiting for the result"]);
    assert_shows(&mut scenario, &["Transfer leadership   from srv-1 ═"]);
    assert_hides(&mut scenario, &["srv-2 leads"]);
    send_leader(&mut scenario, 60_200, 42, 1);
    assert_shows(&mut scenario, &["● leadership transfer: srv-2 leads term 42 now, after 181ms, no writes for 12ms"]);
}

#[test]
fn the_loss_of_a_leader_is_a_row_unless_it_handed_over() {
    for (cause, is_listed) in [("srv-1 handed its leadership over", false), ("heartbeat timeout", true)] {
        let mut scenario = healthy();
        let down = ElectionEvent::SteppedDown { term: 41, leader: "srv-1".into(), cause: "term 42 began".into() };
        scenario.event(60_100, "srv-1", Body::Election(down));
        let record = ElectionRecord { cause: cause.into(), ..fixture::won(42, 60_090, "srv-2", &["srv-2"], 12) };
        scenario.event(60_110, "srv-2", Body::Election(ElectionEvent::Ended(record)));
        scenario.press("5");
        assert_eq!(scenario.screen(120, 36).contains("srv-1 stepped down"), is_listed, "{cause}");
    }
}

#[test]
fn transfer_is_not_confirmed_right_after_a_new_leader_was_elected() {
    let mut scenario = healthy();
    scenario.press("3 T");
    send_leader(&mut scenario, 60_200, 42, 1);
    let press = Msg::Action(Action::Dialog(DialogKey::Confirm));
    assert_eq!(update(&mut scenario.model, press.clone()), []);
    assert_shows(
        &mut scenario,
        &["Transfer leadership   from srv-2, which leads term 42", "the dialog has just changed"],
    );
    scenario.tick(60_600);
    assert_eq!(update(&mut scenario.model, press), request_effect(ChangeRequest::Transfer { to: None }));
}

#[test]
fn transfer_reports_when_another_server_leads() {
    let mut scenario = healthy();
    scenario.press("3 j T enter");
    send_leader(&mut scenario, 60_200, 42, 2);
    assert_shows(&mut scenario, &["▲ srv-3 leads term 42 now, not srv-2"]);
}

#[test]
fn transfer_target_can_be_chosen_or_left_to_the_leader() {
    let mut scenario = healthy();
    scenario.press("3 T");
    assert_shows(
        &mut scenario,
        &["(•) newest log   ( ) srv-2", "the leader chooses a reachable voter with the newest log"],
    );
    for chosen in ["(•) srv-2", "(•) srv-3", "(•) newest log"] {
        scenario.press(if chosen == "(•) srv-2" { "tab space" } else { "space" });
        assert_shows(&mut scenario, &[chosen]);
    }
    assert_eq!(scenario.press("tab enter"), [], "the focus is on Cancel");
    assert!(scenario.model.activity.dialog.is_none());
}

#[test]
fn transfer_to_a_failed_server_is_locked() {
    let mut scenario = fixture::three();
    // The selected server has failed, so the dialog offers another choice.
    scenario.press("3 G T");
    assert_shows(&mut scenario, &["(•) newest log"]);
    scenario.press("tab space space");
    assert_shows(&mut scenario, &["(•) srv-3", "srv-3 is failed: it cannot lead", "Transfer (locked)"]);
    assert_eq!(scenario.press("tab tab enter"), []);
    // A change of the choice locks and unlocks the dialog while it is open.
    scenario.press("tab space space");
    assert_shows(&mut scenario, &["(•) srv-2", "[ Transfer  y ]"]);
    let gone = member("srv-2", "172.20.20.11", IDS[1], MemberStatus::Failed);
    scenario.event(60_100, "srv-1", Body::Member(MemberEvent::Failed(gone.into())));
    assert_shows(&mut scenario, &["srv-2 is failed: it cannot lead", "Transfer (locked)"]);
}

#[test]
fn unsupported_transfer_is_reported_as_such() {
    let mut scenario = healthy();
    scenario.press("3 T enter");
    send_response(&mut scenario, 60_100, 0, 404, "");
    assert_shows(&mut scenario, &["not supported by this agent: status 404"]);
    scenario.press("esc 5");
    assert_shows(&mut scenario, &["leadership transfer: not supported by this agent: status 404"]);
    let mut scenario = fixture::hashicorp();
    assert_eq!(scenario.press("3 T"), []);
    assert_shows(&mut scenario, &["there is no other voter to transfer to"]);
}

#[test]
fn transfer_without_effect_is_reported() {
    let mut scenario = healthy();
    scenario.press("3 T enter");
    send_response(&mut scenario, 60_100, 0, 200, "");
    scenario.tick(80_000);
    assert_shows(&mut scenario, &["the request succeeded, but srv-1 still leads"]);
}

#[test]
fn removal_of_a_failed_peer_requires_its_name() {
    let mut scenario = fixture::three();
    scenario.press("3 G R");
    assert_shows(
        &mut scenario,
        &[
            "Remove from Raft   srv-3: failed 51s ago",
            "voters        3  ● ● ✖            2  ● ●",
            "command  agent operator raft remove-peer -http-addr=172.20.20.10:8500",
            "type  srv-3  to confirm",
            "Remove (locked)",
        ],
    );
    scenario.type_text("srv-3");
    assert_eq!(scenario.press("enter"), request_effect(ChangeRequest::RemovePeer { id: IDS[2].into() }));
    send_response(&mut scenario, 60_100, 0, 200, "");
    assert_shows(&mut scenario, &["sent to 172.20.20.10:8500", "waiting for the result"]);
    scenario.event(60_300, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers: peers(2) }));
    assert_shows(&mut scenario, &["srv-3 was removed from Raft after 300ms: 2 voters, 2 needed, 2 up"]);
}

#[test]
fn removal_that_endangers_the_quorum_requires_typing_lose_quorum() {
    let mut scenario = fixture::three();
    scenario.press("3 j R");
    assert_shows(
        &mut scenario,
        &["dc1 WOULD LOSE ITS QUORUM", "type  lose quorum", "srv-2 is running, so the leader may add it again"],
    );
    let mut scenario = fixture::no_leader();
    scenario.press("3 R");
    assert_shows(&mut scenario, &["There is no leader: the change cannot be committed", "type  lose quorum"]);
    // The required confirmation changes while the dialog is open.
    let mut scenario = healthy();
    scenario.press("3 j R");
    scenario.type_text("srv-2");
    assert_shows(&mut scenario, &["[ Remove  enter ]"]);
    let state = RaftState { confirmed: false, ..raft_state(3, Role::Leader, 41, Some(0), Some(-1_000)) };
    scenario.event(60_100, "srv-1", Body::Raft(RaftEvent::State(state)));
    assert_shows(&mut scenario, &["The impact got worse while this dialog was open", "Remove (locked)"]);
    let confirmation = scenario.model.form().map(|dialog| dialog.confirmation.clone());
    assert_eq!(confirmation, Some(Confirmation::Words("lose quorum".into())));
}

#[test]
fn removal_of_a_running_peer_is_watched_for_its_return() {
    let removed = || {
        let mut scenario = healthy();
        scenario.press("3 G R");
        scenario.type_text("srv-3");
        scenario.press("enter");
        send_response(&mut scenario, 60_100, 0, 200, "");
        scenario.event(60_300, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers: peers(2) }));
        assert_shows(&mut scenario, &["its agent is running, so the leader may", "waiting for the result"]);
        scenario
    };
    let mut scenario = removed();
    scenario.event(90_000, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers: peers(3) }));
    assert_shows(&mut scenario, &["the leader added srv-3 again"]);
    let mut scenario = removed();
    scenario.tick(140_000);
    assert_shows(&mut scenario, &["srv-3 was removed from Raft and not added again: 2 voters"]);
}

/// The keys of all actions that change a cluster.
fn change_keys() -> impl Iterator<Item = KeyEvent> {
    let change_keys = TABLE.iter().filter(|binding| matches!(binding.group, Group::Change | Group::Demo));
    change_keys.flat_map(|binding| binding.presses).map(|(code, with, _)| KeyEvent::new(*code, *with))
}

#[test]
fn read_only_mode_and_history_disable_keys_that_change_the_cluster() {
    assert!(change_keys().count() >= 10, "the key table contains them");
    for screen in ["1", "2", "3", "5"] {
        let mut read_only = fixture::three().read_only();
        read_only.press(screen);
        let mut past = fixture::three();
        past.model.setup.demo = true;
        past.press(screen);
        past.press("[");
        assert!(past.model.shown().playhead.is_some(), "the past is on {screen}");
        for scenario in [&mut read_only, &mut past] {
            for key in change_keys() {
                let action = keymap::action(&scenario.model, key);
                let is_change = matches!(action, Some(Action::OpenDialog(_) | Action::Demo(_)));
                assert!(!is_change, "{key:?} on {screen}: {action:?}");
            }
            scenario.press("?");
            assert_hides(scenario, &["CHANGE", "DEMO"]);
        }
    }
}

#[test]
fn recovery_shows_the_survivors_and_saves_peers_json() {
    let mut scenario = fixture::no_quorum();
    scenario.press("3 o");
    assert_shows(
        &mut scenario,
        &[
            "Recovery   1 of 3 voters up, 2 needed",
            "5f0c11a2-0000-4000-8000-000000000001 172.20.20.10:8300",
            "newest log of the remaining servers: srv-1, index 18,204",
            "▲ srv-2, which is down, had index 18,239",
            "raft/peers.json",
            "1  Make sure that these servers stay down for good: srv-2, srv-3.",
            "w saves the file",
        ],
    );
    let effects = scenario.press("w");
    let [Effect::Save { name, text, is_public: true }] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!(name, "peers.json");
    let rows: serde_json::Value = serde_json::from_str(text).expect("JSON");
    let expected = serde_json::json!([{"id": IDS[0], "address": "172.20.20.10:8300", "non_voter": false}]);
    assert_eq!(rows, expected);
    scenario.send(Msg::Saved { at: t(71_000), result: Ok("/here/peers.json".into()) });
    assert_shows(&mut scenario, &["● saved as /here/peers.json"]);
    scenario.send(Msg::Saved { at: t(72_000), result: Err("/here/peers.json: permission denied".into()) });
    assert_shows(&mut scenario, &["✖ not saved: /here/peers.json: permission denied"]);
}

#[test]
fn recovery_is_offered_only_when_needed() {
    let key = KeyEvent::from(crossterm::event::KeyCode::Char('o'));
    let mut scenario = fixture::three();
    scenario.press("3");
    assert_eq!(keymap::action(&scenario.model, key), None);
    let mut scenario = fixture::disconnected();
    scenario.press("3 o");
    assert_shows(&mut scenario, &["Recovery   2 of 3 voters up"]);
}

#[test]
fn leader_without_a_quorum_is_shown_as_doubtful() {
    let mut scenario = healthy();
    let state = RaftState { confirmed: false, ..raft_state(3, Role::Leader, 41, Some(0), Some(-1_000)) };
    scenario.event(61_000, "srv-1", Body::Raft(RaftEvent::State(state)));
    scenario.press("3");
    assert_shows(&mut scenario, &["as srv-1 sees it: no quorum answers", "no quorum "]);
    scenario.stopped(61_000, &[1]);
    assert_shows(&mut scenario, &["LEADER ?  srv-1 leads term 41 without a quorum", "no quorum "]);
    assert_hides(&mut scenario, &["QUORUM OK"]);
    scenario.tick(62_000);
    assert_eq!(scenario.model.cluster.raft.timeline.at("srv-1", t(62_000)), Some(Phase::NoLeader));
    scenario.press("T");
    assert_shows(&mut scenario, &["the leader has no quorum: it cannot transfer the leadership", "Transfer (locked)"]);
}

#[test]
fn older_replication_progress_does_not_replace_newer_data() {
    let mut scenario = fixture::three();
    let Body::Replication(ReplicationEvent::Progress(sent)) = progress(2, 1, 0, 900) else { unreachable!() };
    let silent = Progress { term: 42, last_log: 18_300, commit: 0, applied: 0, ..sent };
    scenario.event(61_000, "srv-1", Body::Replication(ReplicationEvent::Progress(silent)));
    let known = &scenario.model.cluster.raft.progress[IDS[2]];
    assert_eq!((known.last_log, known.commit, known.term), (Some(18_201), Some(18_201), Some(41)));
    // Progress of an older term is ignored.
    scenario.event(62_000, "srv-1", progress(1, 0, 18_250, 5));
    let Body::Replication(ReplicationEvent::Progress(sent)) = progress(1, 0, 18_001, 5) else { unreachable!() };
    let stale = Body::Replication(ReplicationEvent::Progress(Progress { term: 40, ..sent }));
    scenario.event(63_000, "srv-1", stale);
    assert_eq!(scenario.model.cluster.raft.progress[IDS[1]].matched, Some(18_250));
    // An older state reported by the server itself is ignored too.
    let state = raft_state(3, Role::Follower, 41, Some(0), Some(-1_000));
    let origin = Origin { node: "srv-2".into(), boot: "cdef".into(), seq: 5 };
    let id = EventId { boot: "cdef".into(), seq: 5 };
    let body = Body::Raft(RaftEvent::State(RaftState { last_log: 18_001, ..state }));
    let event = Event { id, origin, time: t(30_000), node: "srv-2".into(), body };
    scenario.send(Msg::Event { agent: AgentId(1), at: t(64_000), event: Box::new(event) });
    let known = &scenario.model.cluster.raft.progress[IDS[1]];
    assert_eq!((known.reported_leader.is_some(), known.last_log), (true, Some(18_250)));
}

#[test]
fn timeline_zooms_in_and_out() {
    let mut scenario = fixture::three();
    scenario.press("3");
    assert_shows(&mut scenario, &["Leadership  last 4h36m"]);
    scenario.press("+");
    assert_shows(&mut scenario, &["Leadership  last 60m"]);
    scenario.press("tab j j +");
    assert_shows(&mut scenario, &["20m around election 39"]);
    scenario.press("+ + + +");
    assert_shows(&mut scenario, &["1s around election 39"]);
    scenario.press("- - - - - -");
    assert_shows(&mut scenario, &["Leadership  last 4h36m"]);
}

#[test]
fn transfer_warns_only_of_versions_without_the_endpoint() {
    for (version, is_warned) in
        [("1.8.7", true), ("1.14.11", true), ("1.15.0", false), ("1.22.7+ent", false), ("2.1.0", false)]
    {
        let mut scenario = fixture::hashicorp_three();
        let identity = scenario.model.cluster.identity().expect("it is known").clone();
        scenario.polled(
            60_000,
            console_ui::messages::polled::Polled::Identity(console_ui::messages::connection::Identity {
                version: version.into(),
                ..identity
            }),
        );
        scenario.press("3 T");
        let screen = scenario.screen(120, 36);
        assert!(screen.contains("Transfer leadership"), "{screen}");
        assert_eq!(screen.contains(&format!("Consul {version} cannot transfer")), is_warned, "{screen}");
    }
}
