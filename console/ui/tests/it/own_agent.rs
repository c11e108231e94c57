//! The ways to a node's own agent, the consent that opens them, and the address field that appears when none works.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows, t};
use console_ui::cluster::agent::Agent;
use console_ui::messages::connection::{ConnectionError, Identity, Route};
use console_ui::messages::consent::{Answer, Store};
use console_ui::messages::effect::Discover;
use console_ui::messages::node_agent::{NodeAgent, WayError};
use console_ui::messages::node_log::{Link, LogReport};
use console_ui::messages::{Action, DialogKey, Effect, Msg};
use console_ui::model::actions::Confirmation;
use console_ui::subjects::catalog::nodes::CATALOG_NODES;
use console_ui::update::{refresh_derived, update};
use serde_json::json;
use shared_events::MemberStatus;

const CLIENT: &str = "2 j j j";
const DIRECT: &str = "172.20.20.31:8500";
const SSH: &str = "ssh://172.20.20.31";
const QUESTION: &str = "May the console send your token to members of dc1";
const FIELD: &str = "HTTP address of its agent";
const REFUSED: WayError = WayError::Unreachable(ConnectionError::Refused);

fn sought(effects: &[Effect]) -> &NodeAgent {
    let found = effects.iter().rev().find_map(|it| if let Effect::Reach(agents) = it { agents.first() } else { None });
    found.unwrap_or_else(|| panic!("no search in {effects:?}"))
}

fn ways(target: &NodeAgent) -> Vec<(&str, bool)> {
    target.ways.iter().map(|way| (way.address.as_str(), way.is_accepted)).collect()
}

fn fail(scenario: &mut Scenario, error: &WayError) {
    scenario.reach(60_100, |target| fixture::unreached(target, error));
}

fn remembering() -> Scenario {
    let mut scenario = fixture::three();
    scenario.model.consents.store = Some(Store { file: "file".into(), context: None, addresses: Vec::new() });
    scenario
}

/// Gives the consent in the dialog of the client, and closes that.
fn consent(scenario: &mut Scenario) {
    scenario.press(&format!("{CLIENT} L"));
    fail(scenario, &WayError::Withheld);
    scenario.press("C-t esc");
}

fn saved(scenario: &mut Scenario) -> Option<Answer> {
    let mut effects = std::mem::take(&mut scenario.due).into_iter().chain(refresh_derived(&mut scenario.model));
    effects.find_map(|it| if let Effect::SaveConsent { answer, .. } = it { Some(answer) } else { None })
}

#[test]
fn the_ways_follow_the_address_of_the_agent_in_use() {
    for (address, route, expected) in [
        ("127.0.0.1:8500", Route::Direct, &[DIRECT, SSH][..]),
        ("unix:///run/consul.sock", Route::Direct, &[DIRECT, SSH]),
        ("127.0.0.1:9500", Route::Direct, &["172.20.20.31:9500", "ssh://172.20.20.31/9500"]),
        ("127.0.0.1:18500", Route::Proxy, &["172.20.20.31:18500", SSH]),
        ("https://a:8501", Route::Direct, &["https://172.20.20.31:8501", "ssh://172.20.20.31/https/8501", SSH]),
        ("ssh://me@a:2222", Route::Direct, &["ssh://me@172.20.20.31:2222"]),
    ] {
        for (key, consent) in [("L", None), ("M", Some(false)), ("v", Some(true))] {
            let mut scenario = fixture::three();
            scenario.model.consents.configured = consent;
            scenario.model.setup.discover = Discover::WithToken;
            scenario.model.cluster.agents[0].address = address.into();
            scenario.model.cluster.agents[0].route = route.clone();
            let expected: Vec<_> = expected.iter().map(|way| (*way, false)).collect();
            let effects = scenario.press(&format!("{CLIENT} {key}"));
            assert_eq!(ways(sought(&effects)), expected, "{address} {key}");
            assert_eq!(sought(&effects).accepts_proof, consent == Some(true));
        }
    }
}

#[test]
fn a_connected_agent_of_another_datacenter_is_not_the_nodes_own() {
    for (datacenter, first_way, is_sent) in [("dc1", "given:8500", true), ("dc2", DIRECT, false)] {
        let mut scenario = fixture::three();
        let identity = Identity { node: "db-1".into(), datacenter: datacenter.into(), ..Identity::default() };
        let given = Agent { address: "given:8500".into(), identity: Some(identity), ..Agent::default() };
        scenario.model.cluster.agents.push(given);
        scenario.press(&format!("{CLIENT} L"));
        assert_eq!(scenario.model.form().expect("a dialog").node_agents()[0].ways[0].address, first_way);
        assert_eq!(matches!(&scenario.press("y")[..], [Effect::Send { .. }]), is_sent, "{datacenter}");
    }
}

#[test]
fn consent_is_asked_once_for_each_datacenter() {
    let mut scenario = remembering();
    scenario.press(&format!("{CLIENT} L"));
    fail(&mut scenario, &WayError::Withheld);
    assert_shows(&mut scenario, &[QUESTION, "Leave (locked)"]);
    assert_hides(&mut scenario, &[FIELD]);
    let accept = Action::Dialog(DialogKey::Accept);
    assert_eq!(update(&mut scenario.model, Msg::Action(accept)), [], "the question cannot have been read");
    scenario.send(Msg::Tick { now: t(61_000) });
    assert_eq!(update(&mut scenario.model, Msg::Burst(accept)), []);

    assert_eq!(ways(sought(&scenario.press("C-t"))), [(DIRECT, true), (SSH, true)]);
    assert_eq!(saved(&mut scenario).map(|answer| (answer.trust_members, answer.ssh)), Some((Some(true), None)));
    scenario.reach(61_100, |_| Ok(SSH.into()));
    assert_shows(&mut scenario, &["answers at ssh://172.20.20.31", "agent leave -http-addr=ssh://172.20.20.31"]);
    assert_hides(&mut scenario, &[FIELD, QUESTION]);
    assert!(matches!(&scenario.press("y")[..], [Effect::Send { to, .. }] if to.address.as_deref() == Some(SSH)));

    assert_eq!(ways(sought(&scenario.press("esc M"))), [(DIRECT, true), (SSH, true)]);
    scenario.model.cluster.datacenter = Some("dc2".into());
    assert_eq!(scenario.model.consent(), None);
}

#[test]
fn a_member_that_has_joined_or_moved_since_the_consent_needs_a_proof_or_a_key() {
    let no_key = WayError::Unreachable(ConnectionError::Unreachable("ssh: Host key verification failed.".into()));
    for (node, host) in [("db-0", "172.20.20.99"), ("db-1", "172.20.20.99"), ("db-0", "172.20.20.31")] {
        for error in [&WayError::Withheld, &no_key] {
            let mut scenario = remembering();
            consent(&mut scenario);
            saved(&mut scenario).expect("an answer");
            let members = &mut scenario.model.cluster.members;
            members.remove(shared_events::Pool::Lan, "db-1");
            members.put(fixture::member(node, host, "", MemberStatus::Alive), None);
            scenario.type_text(&format!(":goto {node}"));
            let target = sought(&scenario.press("enter L")).clone();
            assert!(target.accepts_proof && target.ways.iter().all(|way| !way.is_accepted), "{target:?}");
            fail(&mut scenario, error);
            assert_shows(&mut scenario, &[&format!("{node} at {host} is new since your consent")]);

            scenario.model.cluster.members.put(fixture::member("other", "172.20.20.98", "", MemberStatus::Alive), None);
            assert!(sought(&scenario.press("C-t")).ways.iter().all(|way| way.is_accepted));
            let covered = saved(&mut scenario).and_then(|answer| answer.members).expect("members");
            assert!(covered[node] == host && covered.contains_key("srv-1") && !covered.contains_key("other"));
        }
    }
}

#[test]
fn an_agent_that_claims_the_name_of_a_member_is_not_covered() {
    let mut scenario = remembering();
    consent(&mut scenario);
    let identity = Identity { node: "db-1".into(), datacenter: "dc1".into(), ..Identity::default() };
    let other = Agent { address: "172.20.20.99:8500".into(), identity: Some(identity), ..Agent::default() };
    scenario.model.cluster.agents.push(other);
    scenario.press("L");
    let target = scenario.model.form().expect("a dialog").node_agents()[0].clone();
    assert_eq!(ways(&target), [("172.20.20.99:8500", false), (DIRECT, true), (SSH, true)]);
}

#[test]
fn a_consent_that_names_no_members_covers_only_those_with_a_proof() {
    let mut first = remembering();
    consent(&mut first);
    let servers = saved(&mut first).expect("an answer").servers;
    let of_0_7_0 = serde_json::from_value(json!({"trust_members": true, "ssh": null, "servers": servers}));
    for (configured, answer) in [(Some(true), Answer::default()), (None, of_0_7_0.expect("an answer"))] {
        let mut scenario = remembering();
        scenario.model.consents.configured = configured;
        scenario.model.consents.answers.insert("dc1".to_owned(), answer);
        let target = sought(&scenario.press(&format!("{CLIENT} L"))).clone();
        assert_eq!((ways(&target), target.accepts_proof), (vec![(DIRECT, false), (SSH, false)], true));
        fail(&mut scenario, &WayError::Withheld);
        assert_shows(&mut scenario, &[QUESTION]);
        assert_eq!(ways(sought(&scenario.press("C-t"))), [(DIRECT, true), (SSH, true)]);
    }
}

#[test]
fn the_question_fits_the_smallest_terminal() {
    let mut scenario = fixture::three();
    scenario.press(&format!("{CLIENT} L"));
    fail(&mut scenario, &WayError::Withheld);
    let screen = scenario.screen(60, 15);
    assert!(screen.contains("May the console") && screen.contains("remembered for this cluster"), "{screen}");
}

#[test]
fn after_a_refusal_one_address_can_be_accepted() {
    let mut scenario = remembering();
    scenario.press(&format!("{CLIENT} L"));
    fail(&mut scenario, &WayError::Withheld);
    assert_eq!(ways(sought(&scenario.press("C-x"))), [(DIRECT, false), (SSH, false)]);
    assert_eq!(saved(&mut scenario).and_then(|answer| answer.trust_members), Some(false));
    fail(&mut scenario, &WayError::Withheld);
    assert_shows(&mut scenario, &[FIELD, "ctrl-t sends it to 172.20.20.31:8500"]);
    assert_eq!(ways(sought(&scenario.press("C-t"))), [(DIRECT, true)]);
    assert_eq!(scenario.model.consent(), Some(false));
}

#[test]
fn a_remembered_answer_counts_only_while_one_of_its_servers_is_a_member() {
    let mut scenario = remembering();
    scenario.press(&format!("{CLIENT} L"));
    fail(&mut scenario, &WayError::Withheld);
    scenario.press("C-t");
    let answer = saved(&mut scenario).expect("an answer");
    assert_eq!(answer.servers.len(), 3);
    let known = answer.servers.first().expect("a server").as_str();
    for (servers, expected) in [(&[known, "gone"][..], Some(true)), (&["other"], None), (&[], None)] {
        let mut later = remembering();
        let servers = servers.iter().map(|id| (*id).to_owned()).collect();
        later.model.consents.answers.insert("dc1".to_owned(), Answer { servers, ..answer.clone() });
        assert_eq!(later.model.consent(), expected);
    }
}

#[test]
fn a_typed_address_needs_its_own_acceptance_and_its_login_is_remembered() {
    let mut scenario = remembering();
    consent(&mut scenario);
    saved(&mut scenario).expect("an answer");
    let effects = scenario.press("L");
    fail(&mut scenario, &WayError::OtherAgent("web-9".into()));
    assert_shows(&mut scenario, &[FIELD, "is not the agent of db-1: web-9 answers", "ssh 172.20.20.31 'agent leave"]);
    assert_eq!(scenario.press("y"), []);

    scenario.press("backtab C-u");
    let typed = sought(&scenario.type_text("ssh://me@db")).clone();
    assert_eq!((ways(&typed), typed.accepts_proof), (vec![("ssh://me@db", false)], false));
    scenario.send(Msg::Reached { at: t(60_200), target: sought(&effects).clone(), result: Ok(SSH.into()) });
    assert_shows(&mut scenario, &["looking for its own agent", "Leave (locked)"]);
    fail(&mut scenario, &WayError::Withheld);
    assert_eq!(ways(sought(&scenario.press("C-t"))), [("ssh://me@db", true)]);
    scenario.reach_directly(60_300);
    assert_eq!(saved(&mut scenario).and_then(|answer| answer.ssh).as_deref(), Some("ssh://me@db"));
    assert_eq!(ways(sought(&scenario.press("esc L"))), [(DIRECT, true), ("ssh://me@172.20.20.31", true)]);
}

#[test]
fn enter_confirms_the_typed_words_after_a_visit_to_a_field() {
    for leave_field in ["enter", "tab"] {
        let mut scenario = fixture::three();
        scenario.press("2 j j L");
        fail(&mut scenario, &REFUSED);
        scenario.type_text("lose quorum");
        scenario.press("backtab bs");
        scenario.reach_directly(60_200);
        assert!(matches!(&scenario.press(&format!("{leave_field} enter"))[..], [Effect::Send { .. }]), "{leave_field}");
    }
}

#[test]
fn a_failed_login_can_be_repeated_at_the_terminal() {
    let mut scenario = fixture::three();
    consent(&mut scenario);
    scenario.press("L");
    fail(&mut scenario, &WayError::Unreachable(ConnectionError::Unreachable("ssh: no key".into())));
    assert_shows(&mut scenario, &["ctrl-t lets ssh ask for the host key or password of 172.20.20.31"]);
    assert!(matches!(&scenario.press("C-t")[..], [Effect::LogIn { address, .. }, Effect::Reach(_)] if address == SSH));
    scenario.reach(60_200, |_| Ok(SSH.into()));
    assert_hides(&mut scenario, &[FIELD, "ctrl-t"]);
}

#[test]
fn a_log_asks_the_same_question() {
    let watched = |scenario: &mut Scenario| {
        scenario.screen(80, 24);
        scenario.model.cluster.catalog_watch.log.as_ref().expect("a watch").agent.clone()
    };
    for (keys, is_given) in [(&["C-t"][..], true), (&["D"], true), (&["C-x"], false), (&["C-x", "D D"], true)] {
        let mut scenario = fixture::three();
        scenario.press(&format!("{CLIENT} f"));
        for keys in keys {
            let attempts = fixture::unreached(&watched(&mut scenario), &WayError::Withheld).expect_err("attempts");
            let report = LogReport::Link(Link::Failed(attempts));
            update(&mut scenario.model, Msg::NodeLog { at: t(61_000), node: "db-1".into(), report });
            assert_shows(&mut scenario, &[if *keys == "D D" { "D asks again" } else { QUESTION }]);
            scenario.press(keys);
        }
        assert_eq!(ways(&watched(&mut scenario)), [(DIRECT, is_given), (SSH, is_given)], "{keys:?}");
    }
}

#[test]
fn a_comparison_asks_the_same_question() {
    let mut scenario = fixture::three();
    let ask = |scenario: &mut Scenario, keys: &str| {
        let target = sought(&scenario.press(keys)).clone();
        scenario.send(Msg::Reached { at: t(60_100), result: fixture::unreached(&target, &WayError::Withheld), target });
        assert_shows(scenario, &[QUESTION]);
    };
    ask(&mut scenario, &format!("{CLIENT} v"));
    scenario.press("esc");
    assert_hides(&mut scenario, &[QUESTION]);
    ask(&mut scenario, "2 v");
    let target = sought(&scenario.press("C-t")).clone();
    scenario.send(Msg::Reached { at: t(60_200), target, result: Ok(SSH.into()) });
    let agent = scenario.model.cluster.agents.last().expect("an agent");
    assert!(agent.address == SSH && agent.gets_token(), "{agent:?}");
}

#[test]
fn a_client_behind_a_balancer_is_compared_at_an_address_of_its_own() {
    let mut scenario = fixture::three();
    scenario.model.cluster.agents[0].route = Route::Balancer(["srv-1".into(), "db-1".into()].into());
    let target = sought(&scenario.press(&format!("{CLIENT} v"))).clone();
    scenario.send(Msg::Reached { at: t(60_200), result: Ok(target.ways[0].address.clone()), target });
    assert_eq!(scenario.model.cluster.agents.last().expect("an agent").address, "172.20.20.10:8500#db-1");
}

#[test]
fn a_long_name_is_confirmed_by_its_distinct_part_or_whole() {
    const NODE: &str = "nomad-client-i-0f3a9c27d41be8a65";
    let is_sent = |typed: Option<&str>| {
        let mut scenario = fixture::shop();
        scenario.impact = Some(fixture::shop_impact(NODE));
        scenario.press("2 G L");
        scenario.reach_directly(0);
        let screen = scenario.screen(80, 24);
        let (part, _) = screen.split_once("type  ").and_then(|(_, rest)| rest.split_once("  to")).expect(&screen);
        assert!(part.len() <= 8 && NODE.contains(part), "{part}");
        scenario.type_text(typed.unwrap_or(part));
        matches!(&scenario.press("enter")[..], [Effect::Send { .. }])
    };
    assert!(is_sent(None));
    assert!(is_sent(Some(NODE)));
    assert!(!is_sent(Some(&NODE[..NODE.len() - 1])));
}

#[test]
fn the_part_of_an_external_node_differs_from_the_other_nodes_of_the_catalog() {
    let mut scenario = fixture::shop();
    scenario.impact = Some(fixture::shop_impact("nomad-client-i-0f3a9c27d41be8a65"));
    scenario.type_text(":catalog-nodes");
    scenario.press("enter");
    let nodes = json!([{"Node": "rds-ledger-primary"}, {"Node": "rds-users-primary"}]);
    scenario.polled(62_000, fixture::listed(&CATALOG_NODES, &nodes));
    scenario.press("P");
    scenario.screen(80, 24);
    let form = scenario.model.form().expect("a dialog");
    assert_eq!((form.subject(), &form.confirmation), ("rds-ledger-primary", &Confirmation::Words("ledger".into())));
}
