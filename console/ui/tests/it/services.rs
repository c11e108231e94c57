//! The Services screen: counts, requests, status history and maintenance.

use console_fixture as fixture;
use console_fixture::{
    AGENT, Scenario, assert_hides, assert_shows, checks, entry, instances, member, service_check, t, web,
};
use console_ui::messages::change_request::Response;
use console_ui::messages::connection::Destination;
use console_ui::messages::node_dump::NodeDump;
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogWatch, Effect, Msg, PollError, ServerKind, Source};
use console_ui::update::refresh_derived;
use shared_cluster::change_request::ChangeRequest;
use shared_events::*;

const BAD: &str = "HTTP GET http://10.0.0.2/health: 503 Service Unavailable";

fn interest(scenario: &mut Scenario) -> Vec<CatalogWatch> {
    let effects = refresh_derived(&mut scenario.model).into_iter();
    let watched = effects.filter_map(|it| if let Effect::Watch(interest) = it { Some(interest) } else { None });
    // Ignore which agent is watched for the selected instance, since that is tested elsewhere.
    watched.map(|interest| CatalogWatch { agent: None, ..interest }).collect()
}

/// The watch of the Services screen, as the model has its catalog now.
fn service_interest(scenario: &Scenario, service: &str) -> CatalogWatch {
    let all_instances = scenario.model.cluster.services.revision();
    CatalogWatch { service: Some(service.into()), all_instances, ..CatalogWatch::default() }
}

/// The check by which Consul marks an instance in maintenance.
fn maintenance_check(reason: &str) -> shared_api::health::HealthCheck {
    let name = "Service Maintenance Mode";
    service_check("db-1", "_service_maintenance:web-2", "web-2", name, "critical", reason)
}

#[test]
fn instance_status_is_the_worst_of_its_checks() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    // redis fails, and an instance of web warns. Unknown counts are shown as `?`.
    assert_shows(
        &mut scenario,
        &["✖ redis", "1   0   0   1  primary", "▲ web", "2   1   1   0  blue v1", "? queue", "?   ?   ?   ? "],
    );
    let before = scenario.model.cluster.catalog_watch.all_instances;
    scenario.polled(590_100, Polled::Checks(vec![]));
    // The instances are requested again, because only a new response shows whether they were removed with their checks.
    assert_eq!(interest(&mut scenario), [service_interest(&scenario, "api")]);
    assert!(scenario.model.cluster.catalog_watch.all_instances > before);
    scenario.polled(590_200, instances("web", vec![entry("db-1", "172.20.20.31", "web-2", 8080, &[], &[])]));
    assert_shows(&mut scenario, &["● web", "1   1   0   0  blue v1"]);
}

#[test]
fn all_instances_are_requested_once_while_their_screen_is_open() {
    let mut scenario = fixture::catalog();
    assert_eq!(interest(&mut scenario), [], "the Overview has made its request");
    scenario.press("4");
    assert_eq!(interest(&mut scenario), [service_interest(&scenario, "redis")]);
    assert_eq!(interest(&mut scenario), [], "requested once");
    scenario.polled(590_100, instances("queue", vec![]));
    scenario.polled(590_200, Polled::Checks(checks("warning", BAD)));
    assert_eq!(interest(&mut scenario), [], "neither a response nor a change of health needs a new request");
    assert_shows(&mut scenario, &["queue"]);
    scenario.press("j");
    assert_eq!(interest(&mut scenario), [service_interest(&scenario, "web")]);
    scenario.press("1");
    let all_instances = scenario.model.cluster.services.revision();
    let lists = vec![console_ui::messages::KindId::Changes];
    let while_a_check_fails =
        CatalogWatch { registrations_at: Some(ServerKind::Quorate), all_instances, lists, ..CatalogWatch::default() };
    assert_eq!(interest(&mut scenario), [while_a_check_fails]);
    scenario.press("3");
    assert_eq!(interest(&mut scenario), [CatalogWatch::default()]);
}

#[test]
fn selected_service_stays_selected_when_sorted() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    assert_shows(&mut scenario, &["▸▲ web"]);
    // The check of web turns critical and that of redis is removed, so web is the only service with a problem.
    let mut all = checks("critical", BAD);
    all.pop();
    scenario.polled(590_100, Polled::Checks(all));
    assert_shows(&mut scenario, &["▸▲ web", "Instances of web"]);
    scenario.press("s S");
    assert_shows(&mut scenario, &["by service ▼", "▸▲ web"]);
}

#[test]
fn instance_shows_its_status_history() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("warning", BAD, &[]));
    assert_shows(
        &mut scenario,
        &["db-1", "172.20.20.31:8080", "warning", "flapped 5x in 10m", "503 Service Unavailable"],
    );
    let screen = scenario.screen(120, 36);
    let row = screen.lines().find(|line| line.contains("172.20.20.31:8080")).expect("its row").to_owned();
    assert!(row.contains("✖") && row.contains("●") && row.contains("▲"), "{row}");
    // The status history is shown as unknown for the time in which the agent was unreachable.
    scenario.lost(600_000, console_ui::messages::connection::ConnectionError::Ended, 1, 601_000);
    scenario.tick(900_000);
    assert_shows(&mut scenario, &["····"]);
}

#[test]
fn critical_service_shows_when_it_will_be_deregistered() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    let redis = checks("passing", "")[6].clone();
    let row = entry("db-1", "172.20.20.31", "redis", 6379, &["primary"], std::slice::from_ref(&redis));
    scenario.polled(590_050, instances("redis", vec![row.clone()]));
    assert_shows(&mut scenario, &["tcp, every 10s, timeout 5s, deregisters after 1m0s critical"]);
    // The console saw the check become critical, so the time since then is known.
    let passing = shared_api::health::HealthCheck { status: "passing".into(), ..redis.clone() };
    scenario.polled(591_000, Polled::Checks(vec![passing]));
    scenario.polled(600_000, Polled::Checks(vec![redis]));
    scenario.contact(620_000, 900);
    scenario.tick(620_000);
    scenario.polled(620_000, instances("redis", vec![row]));
    assert_shows(&mut scenario, &["deregistered in 40s unless it recovers (+ 0-30s)"]);
}

#[test]
fn check_policy_is_read_from_the_nodes_own_agent() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("warning", BAD, &[]));
    assert_shows(&mut scenario, &["http, interval unknown (only the node's agent has it)"]);
    let watched = scenario.model.cluster.catalog_watch.agent.as_ref().expect("an agent");
    assert_eq!((watched.node.as_str(), watched.ways[0].address.as_str()), ("db-1", "172.20.20.31:8500"));
    let state = CheckState {
        check_id: "c2".into(),
        name: "HTTP /health".into(),
        status: CheckStatus::Warning,
        output: String::new(),
        notes: String::new(),
        check_type: "http".into(),
        service_id: "web-2".into(),
        service: "web".into(),
        registrar: Registrar::Api,
        deregister_after_ms: Some(60_000),
        interval_ms: Some(10_000),
        timeout_ms: Some(5_000),
        ttl_ms: None,
        target: None,
    };
    scenario.polled(590_100, Polled::AgentChecks { node: "db-1".into(), checks: vec![state] });
    assert_shows(&mut scenario, &["http, every 10s, timeout 5s, deregisters after 1m0s critical"]);
    scenario.polled(600_000, Polled::Checks(checks("critical", BAD)));
    scenario.polled(600_000, web("critical", BAD, &[]));
    scenario.contact(620_000, 900);
    scenario.tick(620_000);
    assert_shows(&mut scenario, &["deregistered in 40s unless it recovers (+ 0-30s)"]);
    scenario.polled(621_000, Polled::AgentChecks { node: "db-1".into(), checks: vec![] });
    assert_shows(&mut scenario, &["http, interval unknown (only the node's agent has it)"]);
    scenario.press("1");
    scenario.screen(120, 36);
    assert_eq!(scenario.model.cluster.catalog_watch.agent, None, "no instance is selected");
}

#[test]
fn instance_details_contain_all_checks_and_their_output() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("warning", &format!("{BAD}\nsecond line"), &[]));
    scenario.press("enter enter");
    assert_shows(
        &mut scenario,
        &[
            "Instance web-2 on db-1",
            "10 passing, 1 warning",
            "metadata      rack=",
            "second line",
            "Serf Health Status",
            "serfHealth",
        ],
    );
    scenario.press("esc");
    assert_hides(&mut scenario, &["Instance web-2 on db-1"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["enter instances"]);
}

#[test]
fn each_pane_has_its_own_filter_and_order() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    scenario.type_text("/tag=blue");
    scenario.press("enter");
    assert_shows(&mut scenario, &["Services 1 of 5", "Instances of web"]);
    scenario.polled(590_050, web("warning", BAD, &[]));
    scenario.press("tab");
    scenario.type_text("/node=db-1");
    scenario.press("enter");
    assert_shows(&mut scenario, &["1 of 2", "Services 1 of 5"]);
    scenario.press("s");
    assert_shows(&mut scenario, &["1 of 2   by node", "Services 1 of 5   by status"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["Instances of web  2   by node"]);
}

#[test]
fn maintenance_is_enabled_and_disabled_at_the_nodes_own_agent() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("warning", BAD, &[]));
    assert!(matches!(&scenario.press("tab M")[..], [Effect::Reach(agents)] if agents[0].node == "db-1"));
    assert_shows(&mut scenario, &["Maintenance   web on db-1: into maintenance", "Enable (locked)"]);
    assert_eq!(scenario.press("enter"), [], "the agent is not confirmed yet");
    scenario.reach_directly(590_200);
    scenario.press("tab tab");
    scenario.type_text("new disk");
    assert_shows(&mut scenario, &["agent maint -enable -http-addr=172.20.20.31:8500 -service=web-2"]);
    scenario.press("tab tab");
    let to = Destination { agent: AGENT, address: Some("172.20.20.31:8500".into()) };
    let request = ChangeRequest::Maintain { service: Some("web-2".into()), enable: true, reason: "new disk".into() };
    assert_eq!(scenario.press("enter"), [Effect::Send { id: 0, to, node: Some("db-1".into()), request }]);
    let taken = Response::Answered { status: 200, text: String::new(), warning: None };
    scenario.send(Msg::Answered { id: 0, at: t(590_300), took_us: 2_000, response: taken });
    assert_shows(&mut scenario, &["waiting for the result"]);
    let mut all = checks("warning", BAD);
    all.push(maintenance_check("new disk"));
    scenario.polled(590_500, Polled::Checks(all));
    assert_shows(&mut scenario, &["web-2 on db-1 is in maintenance: DNS no longer returns it"]);
    scenario.polled(590_600, web("warning", BAD, &[maintenance_check("new disk")]));
    scenario.press("esc");
    assert_shows(&mut scenario, &["◐ db-1", "maint"]);
    // The key that has enabled maintenance also disables it.
    scenario.press("M");
    assert_shows(&mut scenario, &["web on db-1: out of maintenance"]);
    scenario.reach_directly(590_700);
    let effects = scenario.press("enter");
    let request = ChangeRequest::Maintain { service: Some("web-2".into()), enable: false, reason: String::new() };
    assert!(matches!(&effects[..], [Effect::Send { request: it, .. }] if *it == request), "{effects:?}");
    scenario.polled(590_900, Polled::Checks(checks("warning", BAD)));
    assert_shows(&mut scenario, &["web-2 on db-1 is out of maintenance"]);
}

#[test]
fn maintenance_in_the_list_of_services_does_not_refer_to_an_earlier_node() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j tab M esc esc M");
    assert_eq!(scenario.model.activity.dialog, None);
    assert_shows(&mut scenario, &["no node or service instance is selected: press tab for the instances"]);
}

#[test]
fn maintenance_dialog_is_locked_when_somebody_else_enabled_it() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    scenario.polled(590_050, web("warning", BAD, &[]));
    scenario.press("tab M");
    scenario.reach_directly(590_100);
    let mut all = checks("warning", BAD);
    all.push(maintenance_check("others"));
    scenario.polled(590_200, Polled::Checks(all));
    assert_shows(&mut scenario, &["web is already in maintenance", "Enable (locked)"]);
    assert_eq!(scenario.press("enter"), []);
}

#[test]
fn maintenance_needs_a_running_agent_on_the_node() {
    let mut scenario = fixture::catalog();
    let failed = member("db-1", "172.20.20.31", "", MemberStatus::Failed);
    scenario.event(590_010, "srv-1", Body::Member(MemberEvent::Failed(failed.into())));
    scenario.press("4 j");
    let all = checks("passing", "");
    let rows = vec![
        entry("db-1", "172.20.20.31", "web-2", 80, &[], &all[5..6]),
        entry("outside", "10.9.9.9", "web-9", 80, &[], &[]),
    ];
    scenario.polled(590_050, instances("web", rows));
    scenario.press("tab M");
    assert_shows(&mut scenario, &["db-1 is failed: maintenance mode needs its running agent"]);
    scenario.press("j M");
    assert_shows(&mut scenario, &["outside is not a member: it has no agent that can set maintenance mode"]);
}

#[test]
fn read_only_mode_disables_maintenance() {
    let mut scenario = fixture::catalog().read_only();
    scenario.press("4 j tab");
    scenario.polled(590_050, web("warning", BAD, &[]));
    let action = console_ui::keymap::action(
        &scenario.model,
        crossterm::event::KeyEvent::new(crossterm::event::KeyCode::Char('M'), crossterm::event::KeyModifiers::NONE),
    );
    assert_eq!(action, None);
}

#[test]
fn row_is_copied_as_text_or_as_a_command() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    assert_eq!(scenario.press("y"), [Effect::Copy("web  2  warning  blue,v1".into())]);
    let command = "agent catalog nodes -http-addr=172.20.20.10:8500 -service=web";
    assert_eq!(scenario.press("Y"), [Effect::Copy(command.into())]);
    assert_shows(&mut scenario, &["copied: agent catalog nodes"]);
}

#[test]
fn forbidden_instances_affect_their_pane_only() {
    let mut scenario = fixture::catalog();
    scenario.answers.clear();
    scenario.press("4");
    scenario.send(Msg::PollFailed {
        agent: AGENT,
        at: t(590_100),
        source: Source::Instances,
        error: PollError::Forbidden,
    });
    assert_shows(&mut scenario, &["this needs service:read; p: another token", "✖ redis"]);
}

#[test]
fn counts_stay_marked_as_old_when_the_selected_service_is_answered() {
    let mut scenario = fixture::catalog();
    scenario.press("4 j");
    let source = Source::AllInstances;
    scenario.send(Msg::PollFailed { agent: AGENT, at: t(590_100), source, error: PollError::Forbidden });
    scenario.polled(590_200, web("passing", "", &[]));
    assert_shows(&mut scenario, &["counts outdated: 403"]);
}

#[test]
fn history_covers_checks() {
    let mut scenario = fixture::catalog();
    scenario.polled(600_000, Polled::Checks(checks("passing", "")));
    scenario.press("4 j");
    scenario.press("[ [");
    assert_shows(&mut scenario, &["◀ "]);
    let action = console_ui::keymap::action(
        &scenario.model,
        crossterm::event::KeyEvent::new(crossterm::event::KeyCode::Char('M'), crossterm::event::KeyModifiers::NONE),
    );
    assert_eq!(action, None, "the history is read-only");
    scenario.press("\\");
    assert_hides(&mut scenario, &["◀ "]);
}

#[test]
fn ten_thousand_services_are_counted_from_one_response() {
    let mut scenario = fixture::three();
    let names = (0..10_000).map(|n| (format!("svc-{n:05}"), vec!["v1".to_owned()])).collect();
    scenario.polled(60_000, Polled::Services(names));
    scenario.press("4");
    assert_shows(&mut scenario, &["Services 10000", "? svc-00000"]);
    let instance = |n| serde_json::json!({"ID": format!("svc-{n:05}"), "Service": format!("svc-{n:05}")});
    let node = serde_json::json!({"Node": "n", "Services": Vec::from_iter((0..10_000).map(instance))});
    let dump: NodeDump = fixture::answer(serde_json::json!([node]));
    scenario.polled(60_100, Polled::Checks(Vec::new()));
    scenario.polled(60_200, Polled::AllInstances(dump.into_registrations()));
    assert_shows(&mut scenario, &["● svc-00000"]);
    assert!(scenario.model.cluster.services.rows().iter().all(|row| row.counts.is_some_and(|it| it.passing == 1)));
    scenario.press("G");
    assert_shows(&mut scenario, &["svc-09999", "Instances of svc-09999"]);
}

#[test]
fn a_small_terminal_gives_the_instances_the_lines_that_the_services_do_not_need() {
    for (keys, rows) in [("4 / w e b enter", 6), ("4 j", 5), ("4 j enter", 6)] {
        let mut scenario = fixture::catalog();
        scenario.press(keys);
        let instance = |n| entry(&format!("host-{n}"), "172.20.20.31", &format!("web-{n}"), 8080, &[], &[]);
        scenario.polled(590_200, instances("web", (0..30).map(instance).collect()));
        let screen = scenario.screen(80, 24);
        assert!(screen.matches(":8080").count() >= rows, "{keys}\n{screen}");
    }
}
