//! The Compare screen: two agents side by side, before and during a network partition.

use console_fixture as fixture;
use console_fixture::{Scenario, answer, peers, t};
use console_ui::messages::connection::{AgentId, ConnectionError, Identity};
use console_ui::messages::polled::{AgentView, Polled};
use console_ui::messages::{Effect, Msg};
use console_ui::update::refresh_derived;
use serde_json::json;

/// The report of `srv-N`: its leader, and the servers that it considers alive.
fn view(at: usize, term: u64, leader: Option<usize>, alive: &[usize]) -> AgentView {
    let servers = peers(3);
    let status = |server: usize| if alive.contains(&server) { 1 } else { 4 };
    let members = servers.iter().enumerate().map(|(server, peer)| {
        json!({"Name": peer.node, "Addr": "x", "Port": 8301, "Status": status(server), "Tags": {"role": "consul"},
            "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4})
    });
    let configuration = servers.iter().map(|peer| {
        json!({"ID": peer.id, "Node": peer.node, "Address": peer.address, "Leader": false, "ProtocolVersion": "3",
            "Voter": true})
    });
    let state = if leader == Some(at) { "Leader" } else { "Follower" };
    AgentView {
        identity: Identity { node: servers[at].node.clone(), datacenter: "dc1".into(), ..Identity::default() },
        stats: answer(json!({"state": state, "term": term.to_string(), "commit_index": "18204",
            "last_log_index": "18204"})),
        members: answer(json!(members.collect::<Vec<_>>())),
        leader: Some(leader.map_or(String::new(), |leader| servers[leader].address.clone())),
        servers: answer(json!(configuration.collect::<Vec<_>>())),
        catalog_index: Some(17_020),
    }
}

fn report(scenario: &mut Scenario, agent: u8, view: Result<AgentView, ConnectionError>) {
    scenario.send(Msg::Polled { agent: AgentId(agent), at: t(20_000), polled: Polled::View(Box::new(view)) });
}

fn comparisons(scenario: &mut Scenario) -> Vec<Vec<AgentId>> {
    let effects = refresh_derived(&mut scenario.model);
    effects
        .into_iter()
        .filter_map(|effect| if let Effect::Compare(agents) = effect { Some(agents) } else { None })
        .collect()
}

#[test]
fn split_shows_both_sides_and_which_one_can_elect() {
    let mut scenario = fixture::hashicorp_three();
    scenario.press("|");
    refresh_derived(&mut scenario.model);
    report(&mut scenario, 0, Ok(view(0, 3, Some(1), &[0, 1])));
    report(&mut scenario, 1, Ok(view(2, 2, Some(2), &[2])));
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| {
        insta::assert_snapshot!("compare_split_120x36", scenario.screen(120, 36));
        insta::assert_snapshot!("compare_split_80x24", scenario.screen(80, 24));
    });
}

#[test]
fn agents_are_polled_only_while_they_are_compared() {
    let mut scenario = fixture::hashicorp_three();
    assert_eq!(comparisons(&mut scenario), [] as [Vec<AgentId>; 0]);
    // Start the comparison from the second server of the list.
    scenario.press("2 j v");
    assert_eq!(comparisons(&mut scenario), [[AgentId(0), AgentId(1)]]);
    scenario.press("v");
    assert_eq!(comparisons(&mut scenario), [[AgentId(0), AgentId(2)]]);
    scenario.press("1");
    assert_eq!(comparisons(&mut scenario), [[] as [AgentId; 0]]);
}

#[test]
fn agent_without_a_connection_is_found_first() {
    let mut scenario = fixture::three();
    scenario.press("2");
    scenario.model.cluster.members.table.list.selected = Some("srv-2".into());
    let [Effect::Reach(agents)] = &scenario.press("v")[..] else { panic!("one search") };
    scenario.send(Msg::Reached { at: t(41_000), target: agents[0].clone(), result: Ok("172.20.20.11:8500".into()) });
    let identity = Identity { node: "srv-2".into(), datacenter: "dc1".into(), ..Identity::default() };
    scenario.send(Msg::Polled { agent: AgentId(1), at: t(41_100), polled: Polled::Identity(identity) });
    assert_eq!(comparisons(&mut scenario), [[AgentId(0), AgentId(1)]]);
}
