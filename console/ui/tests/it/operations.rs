//! Operations on members: the confirmation dialog, the request, and how its result is followed.

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, assert_hides, assert_shows, member, peers, t};
use console_ui::messages::change_request::{OpenPort, Response};
use console_ui::messages::connection::{AgentId, ConnectionError, ConnectionState, Destination, Identity};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Effect, Msg};
use console_ui::model::actions::Confirmation;
use serde_json::json;
use shared_cluster::change_request::ChangeRequest;
use shared_events::*;

pub(crate) fn success() -> Response {
    Response::Answered { status: 200, text: String::new(), warning: None }
}

pub(crate) fn send_response(scenario: &mut Scenario, ms: i64, id: u64, response: Response) {
    scenario.send(Msg::Answered { id, at: t(ms), took_us: 41_000, response });
}

pub(crate) fn send_member(scenario: &mut Scenario, ms: i64, state: MemberState) {
    let news = MemberReport::from(state);
    let event = match news.state.status {
        MemberStatus::Leaving => MemberEvent::Leaving(news),
        MemberStatus::Left => MemberEvent::Left(news),
        MemberStatus::Failed => MemberEvent::Failed(news),
        MemberStatus::Alive | MemberStatus::Suspect => MemberEvent::Joined(news),
    };
    scenario.event(ms, "srv-1", Body::Member(event));
}

/// Removes a server from the Raft configuration.
pub(crate) fn remove_from_raft(scenario: &mut Scenario, ms: i64, at: usize) {
    let mut peers = peers(3);
    peers.remove(at);
    scenario.event(ms, "srv-1", Body::Raft(RaftEvent::MembershipChanged { peers }));
}

fn confirmation(scenario: &Scenario) -> Option<&Confirmation> {
    scenario.model.form().map(|dialog| &dialog.confirmation)
}

#[test]
fn client_leaves_after_confirmation_by_one_key() {
    let mut scenario = fixture::three();
    // db-1 is the fourth row, because the worst status comes first.
    let effects = scenario.press("2 j j j L");
    assert!(matches!(&effects[..], [Effect::Reach(agents)] if agents[0].node == "db-1"), "{effects:?}");
    assert_shows(&mut scenario, &["dc1 ▸ Leave   db-1: it leaves", "looking for its own agent", "Leave (locked)"]);
    assert_eq!(scenario.press("y"), [], "the agent is not confirmed yet");
    scenario.reach_directly(60_100);
    assert_eq!(scenario.press("enter"), [], "enter presses the focused button");
    assert_eq!(confirmation(&scenario), None, "which is Cancel");
    scenario.press("L");
    scenario.reach_directly(60_200);
    let to = Destination { agent: AGENT, address: Some("172.20.20.31:8500".into()) };
    assert_eq!(
        scenario.press("y"),
        [Effect::Send { id: 0, to, node: Some("db-1".into()), request: ChangeRequest::Leave { lose_quorum: false } }]
    );
    send_member(&mut scenario, 60_300, member("db-1", "172.20.20.31", "", MemberStatus::Leaving));
    assert_shows(&mut scenario, &["sent to 172.20.20.31:8500", "status leaving"]);
    send_member(&mut scenario, 60_900, member("db-1", "172.20.20.31", "", MemberStatus::Left));
    assert_shows(&mut scenario, &["db-1 has left, after 700ms"]);
    send_response(&mut scenario, 61_000, 0, success());
    scenario.press("esc 5");
    assert_shows(&mut scenario, &["leave of db-1: db-1 has left"]);
    assert!(!scenario.screen(120, 36).contains("PUT /v1"));
    scenario.press("l");
    assert_shows(&mut scenario, &["PUT /v1/agent/leave → 200"]);
}

#[test]
fn leave_that_loses_the_quorum_requires_typing_lose_quorum() {
    let mut scenario = fixture::three();
    scenario.press("2 j j L");
    scenario.reach_directly(60_100);
    assert_shows(
        &mut scenario,
        &[
            "dc1 WOULD LOSE ITS QUORUM",
            "voters        3  ● ● ✖            2  ● ✖              2  ● ●",
            "needed / up   2 / 2               2 / 1               2 / 2",
            "with srv-3 back",
            "type  lose quorum  to confirm",
        ],
    );
    assert_eq!(scenario.type_text("srv-2"), []);
    assert_eq!(scenario.press("enter"), []);
    scenario.press("C-u");
    scenario.type_text("lose quorum");
    let effects = scenario.press("enter");
    let request = ChangeRequest::Leave { lose_quorum: true };
    assert!(matches!(&effects[..], [Effect::Send { request: it, .. }] if *it == request), "{effects:?}");
    let text = "leave refused: 2 voters would remain, 1 of them up, 2 needed: no quorum; ?lose-quorum=yes insists";
    send_response(&mut scenario, 60_400, 0, Response::Answered { status: 500, text: text.into(), warning: None });
    assert_shows(&mut scenario, &["refused: 500 leave refused: 2 voters would remain, 1 of them up, 2 needed"]);
}

#[test]
fn confirmation_is_required_again_when_the_impact_gets_worse() {
    let mut scenario = fixture::three();
    send_member(&mut scenario, 60_100, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Alive));
    scenario.press("2");
    scenario.type_text("/srv-2");
    scenario.press("enter L");
    scenario.reach_directly(60_200);
    scenario.type_text("srv-2");
    assert_shows(&mut scenario, &["type  srv-2  to confirm:  srv-2", "[ Leave  enter ]"]);
    send_member(&mut scenario, 60_300, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Failed));
    assert_shows(&mut scenario, &["The impact got worse while this dialog was open", "lose quorum", "Leave (locked)"]);
    assert_eq!(scenario.press("enter"), []);
}

#[test]
fn force_leave_of_a_server_requires_its_name_and_ends_when_raft_removed_it() {
    let mut scenario = fixture::three();
    scenario.press("2 X");
    assert_shows(
        &mut scenario,
        &["Force-leave   srv-3: failed 51s ago", "if it returns", "[ ] also prune", "type  srv-3  to confirm"],
    );
    scenario.type_text("srv-3");
    let request = ChangeRequest::ForceLeave { node: "srv-3".into(), prune: false };
    let to = Destination { agent: AGENT, address: None };
    assert_eq!(scenario.press("enter"), [Effect::Send { id: 0, to, node: None, request }]);
    send_response(&mut scenario, 60_100, 0, success());
    send_member(&mut scenario, 60_200, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Left));
    assert_shows(&mut scenario, &["status left", "waiting for the result"]);
    assert_hides(&mut scenario, &["srv-3 has left"]);
    remove_from_raft(&mut scenario, 61_000, 2);
    assert_shows(&mut scenario, &["removed from Raft", "srv-3 has left and was removed from Raft"]);
}

#[test]
fn warning_in_the_response_ends_the_operation() {
    let mut scenario = fixture::three();
    scenario.press("2 X");
    scenario.type_text("srv-3");
    scenario.press("enter");
    let warning = Some("srv-3 is alive: nothing was changed, stop it or let it leave".to_owned());
    send_response(&mut scenario, 60_100, 0, Response::Answered { status: 200, text: String::new(), warning });
    assert_shows(&mut scenario, &["srv-3 is alive: nothing was changed"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["force-leave srv-3: srv-3 is alive: nothing was changed"]);
}

#[test]
fn operation_without_effect_is_reported_after_a_minute() {
    let mut scenario = fixture::three();
    scenario.press("2 X");
    scenario.type_text("srv-3");
    scenario.press("enter");
    send_response(&mut scenario, 60_100, 0, success());
    scenario.tick(119_000);
    assert_shows(&mut scenario, &["waiting for the result"]);
    scenario.tick(121_000);
    assert_shows(&mut scenario, &["no effect within a minute: the request succeeded, but srv-3 is failed"]);
}

#[test]
fn request_without_a_response_may_still_take_effect() {
    let mut scenario = fixture::three();
    scenario.press("2 X");
    scenario.type_text("srv-3");
    scenario.press("enter");
    scenario.press("esc");
    assert_shows(&mut scenario, &["stopped waiting, the change may still happen"]);
    send_response(&mut scenario, 90_000, 0, Response::NoAnswer(ConnectionError::TimedOut));
    scenario.press("5");
    let screen = scenario.screen(160, 36);
    assert!(screen.contains("no response: 172.20.20.10:8500 did not answer in time"), "{screen}");
    send_member(&mut scenario, 91_000, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Left));
    remove_from_raft(&mut scenario, 91_500, 2);
    assert_shows(&mut scenario, &["force-leave srv-3: srv-3 has left and was removed from Raft"]);
}

#[test]
fn join_probes_the_address_and_ends_with_a_new_member() {
    let mut scenario = fixture::three();
    assert_eq!(scenario.press("2 J"), []);
    assert_shows(&mut scenario, &["Join   through srv-1, 172.20.20.10:8500", "Join (locked)"]);
    let effects = scenario.type_text("10.0.0.9");
    let addresses = vec!["10.0.0.9:8301".into()];
    assert_eq!(effects.last(), Some(&Effect::Probe(addresses.clone())));
    let ports = vec![Ok(OpenPort { address: "10.0.0.9:8301".into(), took_us: 700 })];
    scenario.send(Msg::Probed { at: t(60_100), addresses, ports });
    assert_shows(
        &mut scenario,
        &[
            "10.0.0.9:8301 accepts connections, in 0.7ms (port 8301 is the default",
            "no member has the address 10.0.0.9",
        ],
    );
    let effects = scenario.press("enter");
    let request = ChangeRequest::Join { address: "10.0.0.9".into(), wan: false };
    assert!(matches!(&effects[..], [Effect::Send { request: it, .. }] if *it == request), "{effects:?}");
    send_response(&mut scenario, 60_200, 0, success());
    send_member(&mut scenario, 60_300, member("web-9", "10.0.0.9", "", MemberStatus::Alive));
    assert_shows(&mut scenario, &["web-9 is alive: 6 members, 1 of them new"]);
}

#[test]
fn join_takes_several_addresses_and_reports_each() {
    let mut scenario = fixture::three();
    scenario.type_text(":join 10.0.0.8 10.0.0.9:9301");
    let effects = scenario.press("enter");
    let addresses = vec!["10.0.0.8:8301".into(), "10.0.0.9:9301".into()];
    assert_eq!(effects.last(), Some(&Effect::Probe(addresses.clone())));
    let open = OpenPort { address: "10.0.0.9:9301".into(), took_us: 700 };
    let ports = vec![Err(ConnectionError::Refused), Ok(open)];
    scenario.send(Msg::Probed { at: t(60_100), addresses, ports });
    let command = "agent join -http-addr=172.20.20.10:8500 10.0.0.8 10.0.0.9:9301";
    assert_shows(&mut scenario, &["10.0.0.8:8301 refused the connection", "10.0.0.9:9301 accepts", command]);
    let send = |id, address: &str| Effect::Send {
        id,
        to: Destination { agent: AGENT, address: None },
        node: Some("srv-1".into()),
        request: ChangeRequest::Join { address: address.into(), wan: false },
    };
    assert_eq!(scenario.press("enter"), [send(0, "10.0.0.8"), send(1, "10.0.0.9:9301")]);
    send_response(&mut scenario, 60_200, 0, Response::Answered { status: 500, text: "no route".into(), warning: None });
    send_response(&mut scenario, 60_200, 1, success());
    send_member(&mut scenario, 60_300, member("web-9", "10.0.0.9", "", MemberStatus::Alive));
    assert_shows(&mut scenario, &["✖ 10.0.0.8: refused: 500 no route", "● 10.0.0.9:9301: web-9 is alive"]);
}

#[test]
fn one_invalid_address_locks_the_join() {
    let mut scenario = fixture::three();
    scenario.press("2 J");
    scenario.type_text("10.0.0.8 http://b");
    assert_shows(&mut scenario, &["http://b is not a host or host:port", "Join (locked)"]);
    assert_eq!(scenario.press("enter"), []);
}

#[test]
fn refused_join_shows_the_error_of_the_agent() {
    let mut scenario = fixture::three();
    scenario.press("2 J");
    scenario.type_text("10.0.0.9");
    scenario.press("enter");
    let text = "1 error occurred:\n\t* Failed to join 10.0.0.9: dial tcp 10.0.0.9:8301: connect: connection refused";
    send_response(&mut scenario, 60_200, 0, Response::Answered { status: 500, text: text.into(), warning: None });
    assert_shows(&mut scenario, &["refused: 500 1 error occurred", "connection refused"]);
}

#[test]
fn operation_is_followed_on_a_polled_agent() {
    let mut scenario = fixture::hashicorp();
    let members = |status: u8| {
        let tags = json!({"build": "1.8.7:", "dc": "dc1", "role": "node", "vsn": "2"});
        let vm = vm_member();
        Polled::Members(fixture::answer(json!([vm, {
            "Name": "web-1", "Addr": "127.0.0.2", "Port": 8301, "Tags": tags, "Status": status, "ProtocolMin": 1,
            "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
        }])))
    };
    scenario.polled(11_000, members(1));
    scenario.polled(12_000, members(4));
    scenario.press("2 X");
    assert_shows(&mut scenario, &["command  consul force-leave -http-addr=127.0.0.1:8500 web-1"]);
    let effects = scenario.press("y");
    assert!(matches!(&effects[..], [Effect::Send { .. }]), "{effects:?}");
    send_response(&mut scenario, 12_100, 0, success());
    scenario.polled(13_000, members(3));
    assert_shows(&mut scenario, &["status left", "web-1 has left"]);
    scenario.press("esc j enter");
    assert_shows(&mut scenario, &["history", "joined", "failed     was alive", "left       was failed"]);
}

fn vm_member() -> serde_json::Value {
    json!({
        "Name": "vm", "Addr": "127.0.0.1", "Port": 8301, "Status": 1,
        "Tags": {"build": "1.8.7:", "dc": "dc1", "id": "1a217743-4c23-16a7-393a-b0d83e38e6df", "port": "8300",
            "role": "consul", "vsn": "2"},
        "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
    })
}

#[test]
fn operation_that_does_not_apply_to_a_member_shows_the_reason() {
    let mut scenario = fixture::three();
    for (keys, reason) in [
        ("2 j X", "srv-1 is alive: force-leave is for failed members, use L"),
        ("P", "srv-1 is alive: only failed or left members can be pruned"),
        ("k L", "srv-3 is failed: only a running agent can leave"),
    ] {
        assert_eq!(scenario.press(keys), []);
        assert_eq!(scenario.model.activity.dialog, None);
        assert_shows(&mut scenario, &[reason]);
    }
}

#[test]
fn read_only_mode_disables_keys_that_change_members() {
    for screen in ["1", "2", "3", "5"] {
        let mut scenario = fixture::three().read_only();
        scenario.press(screen);
        for key in ["J", "L", "X", "P"] {
            let key = crossterm::event::KeyEvent::from(crossterm::event::KeyCode::Char(
                key.chars().next().expect("a letter"),
            ));
            assert_eq!(console_ui::keymap::action(&scenario.model, key), None, "{key:?} on {screen}");
        }
        assert_hides(&mut scenario, &["J join", "X force-leave", "rw  "]);
        scenario.press("?");
        assert_hides(&mut scenario, &["CHANGE"]);
        assert_shows(&mut scenario, &["No key on this screen changes the cluster"]);
    }
}

#[test]
fn leave_of_the_agent_in_use_ends_when_it_stops() {
    let mut scenario = fixture::single();
    scenario.press("2 L");
    assert_shows(&mut scenario, &["it is the only voter", "its own agent answers"]);
    scenario.type_text("lose quorum");
    scenario.press("enter");
    send_response(&mut scenario, 20_500, 0, success());
    scenario.lost(20_600, ConnectionError::Ended, 1, 21_600);
    scenario.tick(21_000);
    assert_shows(&mut scenario, &["srv-1 left and its agent stopped"]);
}

#[test]
fn leave_is_sent_to_the_configured_address_of_the_member() {
    let mut scenario = fixture::no_leader();
    scenario.send(Msg::Connection { agent: AgentId(1), at: t(36_400), state: ConnectionState::Idle });
    if let Some(agent) = scenario.model.cluster.agent_mut(AgentId(1)) {
        agent.identity = Some(Identity { node: "srv-3".into(), datacenter: "dc1".into(), ..Identity::default() });
    }
    scenario.press("2");
    scenario.type_text("/srv-3");
    assert_eq!(scenario.press("enter L"), [], "the agent is already known");
    assert_shows(&mut scenario, &["its own agent answers at 172.20.20.12:8500", "lose quorum"]);
}

#[test]
fn long_name_is_cut_before_the_description_of_the_change() {
    let mut scenario = fixture::three();
    let name = "database-".repeat(12);
    send_member(&mut scenario, 60_010, member(&name, "172.20.20.40", "", MemberStatus::Alive));
    scenario.press("2 / e - d enter L");
    assert_shows(&mut scenario, &["Leave   database-", "…: it leaves and its agent STOPS ═"]);
    scenario.press("esc M");
    assert_shows(&mut scenario, &["Maintenance   database-", "…: into maintenance ═"]);
}

#[test]
fn error_of_several_lines_is_shown_in_one() {
    let mut scenario = fixture::three();
    scenario.press("2 J x enter");
    let text = "1 error occurred:\n\t* Failed to resolve x: no such host\n\n".to_owned();
    send_response(&mut scenario, 60_100, 0, Response::Answered { status: 500, text, warning: None });
    assert_shows(&mut scenario, &["refused: 500 1 error occurred: * Failed to resolve x: no such host"]);
}

#[test]
fn operation_is_refused_after_a_switch_to_another_datacenter() {
    let mut scenario = fixture::three();
    send_member(&mut scenario, 60_010, member("db-1", "172.20.20.31", "", MemberStatus::Failed));
    scenario.press("2 / d b - 1 enter X");
    // The agent in use was lost, and one of another datacenter replaced it.
    scenario.model.cluster.datacenter = Some("dc2".into());
    assert_eq!(scenario.press("y"), []);
    assert_shows(&mut scenario, &["this dialog was opened in dc1"]);
    scenario.model.cluster.datacenter = Some("dc1".into());
    assert_eq!(scenario.press("y").len(), 1);
}

#[test]
fn dialog_is_locked_when_the_member_returns() {
    for (act, reason) in [("X", "srv-3 is alive: force-leave is for failed members"), ("P", "srv-3 is alive: only")] {
        let mut scenario = fixture::three();
        scenario.press(&format!("2 {act}"));
        scenario.type_text("srv-3");
        send_member(&mut scenario, 60_010, member("srv-3", "172.20.20.12", IDS[2], MemberStatus::Alive));
        assert_shows(&mut scenario, &[reason, "(locked)"]);
        assert_eq!(scenario.press("tab enter"), []);
    }
}

#[test]
fn changes_of_agents_are_refused_through_another_datacenter() {
    for key in ["L", "M", "J"] {
        let mut scenario = fixture::three();
        scenario.model.cluster.agents[0].address.push_str("?dc=dc1");
        assert_eq!(scenario.press(&format!("2 j j j {key}")), []);
        assert_shows(&mut scenario, &["this needs an agent of that datacenter"]);
    }
}

#[test]
fn cancel_can_be_chosen_after_the_words_are_typed() {
    let mut scenario = fixture::single();
    scenario.press("2 L");
    scenario.type_text("lose quorum");
    assert_eq!(scenario.press("backtab enter"), []);
    assert!(scenario.model.activity.dialog.is_none());
}
