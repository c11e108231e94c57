//! The command palette: what it finds, and what it runs.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows};
use console_ui::keymap::{self, TABLE, commands};
use console_ui::messages::field::Field;
use console_ui::messages::lookup::Lookup;
use console_ui::messages::{Action, DemoAction, Effect, Msg, Screen};
use console_ui::model::place::Overlay;
use console_ui::model::screens::SCREENS;
use console_ui::subjects::actions::AnyAction;
use console_ui::update;
use crossterm::event::{KeyCode, KeyEvent};
use shared_cluster::operation::OperationKind;

/// Types a command and runs it.
fn run(scenario: &mut Scenario, text: &str) -> Vec<Effect> {
    scenario.press(":");
    scenario.type_text(text);
    scenario.press("enter")
}

#[track_caller]
fn check_first(text: &str, expected: &str) {
    let mut scenario = fixture::three();
    scenario.model.setup.demo = true;
    scenario.screen(120, 36);
    let found = commands::find(&scenario.model, text);
    assert_eq!(found.first().map(commands::Command::usage).as_deref(), Some(expected), "{text}");
}

#[test]
fn commands_are_found_by_name_key_alias_and_description() {
    for (text, expected) in [
        ("members", "members"),
        ("mem", "members"),
        ("pods", "services"),
        ("q", "quit"),
        ("q!", "close"),
        ("X", "force-leave <node>"),
        ("force-l", "force-leave <node>"),
        ("force-leave s", "force-leave srv-3"),
        ("kill srv-2", "kill srv-2"),
        ("elections", "raft"),
        ("transfer the lead", "transfer <node>"),
        ("goto fa", "goto failed"),
        ("goto", "goto <node, service, status>"),
        ("newest", "follow"),
    ] {
        check_first(text, expected);
    }
}

#[test]
fn movement_keys_and_twins_are_unlisted_and_can_be_typed() {
    let listed = commands::find(&fixture::three().model, "");
    for name in ["page-down", "next-pane", "top", "palette", "close", "freeze"] {
        assert!(listed.iter().all(|command| command.name != name), "{name}");
        check_first(name, name);
    }
    check_first("half-d", "half-down");
}

#[test]
fn commands_of_the_pane_in_focus_lead() {
    for (screen, text, expected) in [("2", "", "log"), ("2", "X", "force-leave"), ("8", "E", "create-key")] {
        let mut scenario = fixture::three();
        scenario.press(screen);
        assert_eq!(commands::find(&scenario.model, text)[0].name, expected, "{screen} {text}");
    }
}

/// The names of commands must be stable, because configuration files use them too.
#[test]
fn every_key_and_screen_is_a_command_with_its_own_name() {
    let mut scenario = fixture::three();
    scenario.model.setup.demo = true;
    scenario.model.cluster.agents.push(scenario.model.cluster.agents[0].clone());
    let all = commands::all(&scenario.model);
    for row in SCREENS {
        let command = all.iter().find(|command| command.key == row.key.to_string());
        assert_eq!(command.map(|command| command.run), Some(commands::Run::Action(Action::Show(row.screen))));
    }
    let valid = TABLE.iter().filter(|binding| commands::screen_for(&scenario.model, binding).is_some());
    for (_, _, action) in valid.flat_map(|binding| binding.presses) {
        let named = all.iter().find(|command| command.name == commands::name(*action));
        assert_eq!(named.map(|command| command.run), Some(commands::Run::Action(*action)), "two actions have one name");
    }
}

#[test]
fn command_runs_on_the_screen_where_it_works() {
    let mut scenario = fixture::three();
    assert_eq!(run(&mut scenario, "members"), []);
    assert_eq!((scenario.model.place.screen, scenario.model.place.overlay), (Screen::Members, Overlay::None));
    run(&mut scenario, "kinds");
    assert_eq!(scenario.model.place.screen, Screen::Events);
    assert_shows(&mut scenario, &["only"]);
    assert_eq!(run(&mut scenario, "q"), [Effect::Quit]);
}

#[test]
fn argument_selects_the_node_of_an_operation() {
    let mut scenario = fixture::three();
    run(&mut scenario, "5");
    run(&mut scenario, "force-leave srv-3");
    let dialog = scenario.model.form().expect("a dialog");
    assert_eq!((dialog.kind(), dialog.subject()), (OperationKind::ForceLeave, "srv-3"));
    let mut scenario = fixture::three();
    run(&mut scenario, "transfer srv-2");
    let dialog = scenario.model.form().expect("a dialog");
    assert!(matches!(&dialog.action, AnyAction::Transfer(it) if it.target.as_deref() == Some(fixture::IDS[1])));
    let mut scenario = fixture::three();
    scenario.model.setup.demo = true;
    let kill = Effect::Demo { node: "db-1".into(), action: DemoAction::Kill };
    assert!(run(&mut scenario, "kill db-1").contains(&kill));
    let mut scenario = fixture::three();
    run(&mut scenario, "join 10.0.0.9");
    let dialog = scenario.model.form().expect("a dialog");
    assert!(matches!(&dialog.action, AnyAction::Join(join) if join.addresses.text() == "10.0.0.9"));
}

/// On the Events screen no node is selected, so the palette completes the command's name and lists the nodes.
#[test]
fn operation_without_a_selected_node_asks_for_one() {
    let mut scenario = fixture::three();
    scenario.press("5");
    run(&mut scenario, "force-leave");
    assert_eq!(scenario.model.place.palette.text, "force-leave ");
    assert_shows(&mut scenario, &["force-leave srv-3", "agent force-leave srv-3"]);
    scenario.press("enter");
    assert!(scenario.model.activity.dialog.is_some());
}

#[test]
fn goto_selects_a_node_or_a_service() {
    let mut scenario = fixture::three();
    scenario.press("2 / s r v - 1 enter");
    run(&mut scenario, "goto failed");
    assert_eq!(scenario.model.cluster.members.selected().map(|member| member.state.name.as_str()), Some("srv-3"));
    run(&mut scenario, "goto leader");
    assert_eq!(scenario.model.cluster.members.selected().map(|member| member.state.name.as_str()), Some("srv-1"));
    let mut scenario = fixture::catalog();
    run(&mut scenario, "goto redis");
    assert_eq!(scenario.model.cluster.services.selected().map(|service| service.name.as_str()), Some("redis"));
}

#[test]
fn filter_command_filters_the_list() {
    let mut scenario = fixture::three();
    scenario.press("2");
    run(&mut scenario, "filter status=failed");
    assert_shows(&mut scenario, &["/ status=failed", "1 of 5"]);
}

#[test]
fn tab_completes_and_the_history_comes_back() {
    let mut scenario = fixture::three();
    scenario.press(": f o r c e tab");
    assert_eq!(scenario.model.place.palette.text, "force-leave ");
    scenario.press("esc");
    run(&mut scenario, "raft");
    scenario.press(": up");
    assert_eq!(scenario.model.place.palette.text, "raft");
    scenario.press("bs bs bs bs bs");
    assert_eq!(scenario.model.place.overlay, Overlay::None, "backspace without text closes the palette");
}

#[test]
fn unavailable_commands_say_why() {
    let mut scenario = fixture::three().read_only();
    assert_hides(&mut scenario, &["X force"]);
    run(&mut scenario, "force-leave srv-3");
    assert_shows(&mut scenario, &["force-leave is off: this console is read-only"]);
    assert_eq!(scenario.model.activity.dialog, None);
    let mut scenario = fixture::three();
    run(&mut scenario, "force-leave srv-1");
    assert_shows(&mut scenario, &["srv-1 is alive: force-leave is for failed members, use L"]);
    scenario.press("esc");
    run(&mut scenario, "kill srv-1");
    assert_shows(&mut scenario, &["kill works in `console demo` only"]);
    scenario.press("esc");
    run(&mut scenario, "xyzzy");
    assert_shows(&mut scenario, &["no command matches \"xyzzy\""]);
}

/// In the past, the palette steps through time and changes nothing.
#[test]
fn commands_work_in_the_past() {
    let mut scenario = fixture::three();
    scenario.press("2 [");
    run(&mut scenario, "force-leave srv-3");
    assert_shows(&mut scenario, &["force-leave does not work in the past"]);
    scenario.press("esc");
    run(&mut scenario, "live");
    assert_eq!(scenario.model.past, None);
}

#[test]
fn keys_without_an_action_say_where_they_work() {
    for (screen, key, expected) in [
        ("1", 'a', "a (other agent) needs several agents (--addr), or contexts in console.toml"),
        ("1", '\\', "\\ (back to the present) has no effect: this is the present"),
        ("1", 'K', "K (kill the process) works in `console demo` only"),
        ("5", 'X', "X (force-leave a failed member) works on Overview, Members, Raft and Network"),
        ("1", 'Q', "Q has no meaning here: ? lists the keys, : finds a command"),
    ] {
        let mut scenario = fixture::three();
        scenario.press(screen);
        let key = KeyEvent::from(KeyCode::Char(key));
        assert_eq!(keymap::action(&scenario.model, key), None);
        assert_eq!(keymap::unbound(&scenario.model, key).as_deref(), Some(expected));
    }
}

#[test]
fn configured_keys_replace_those_of_the_table() {
    let mut scenario = fixture::three();
    let preferences = &mut scenario.model.setup.preferences;
    preferences.keys = vec![
        ("x".to_owned(), Some(Action::Show(Screen::Members))),
        ("i".to_owned(), None),
        ("s".to_owned(), Some(Action::Freeze)),
    ];
    scenario.press("x");
    assert_eq!(scenario.model.place.screen, Screen::Members);
    for (key, expected) in [('i', "i is turned off in console.toml"), ('s', "s (freeze) works on Events")] {
        let key = KeyEvent::from(KeyCode::Char(key));
        assert_eq!(keymap::action(&scenario.model, key), None);
        assert_eq!(keymap::unbound(&scenario.model, key).as_deref(), Some(expected));
    }
    scenario.press("?");
    assert_shows(&mut scenario, &["YOUR KEYS", "x          members", "S          sort, reverse"]);
    assert_hides(&mut scenario, &["impact of losing"]);
}

#[test]
fn a_key_lists_the_datacenters_and_opens_one() {
    let mut scenario = fixture::three();
    assert_eq!(run(&mut scenario, "dc far"), [Effect::OpenDatacenter("far".to_owned())]);
    scenario.press("@");
    assert_shows(&mut scenario, &["datacenter <name>"]);
    let details = [("dc1", "leader 10.0.0.1:8300"), ("dc2", "no leader")].map(|(a, b)| Field::new(a, b));
    update::update(&mut scenario.model, Msg::LookedUp { lookup: Lookup::Datacenters, details: details.into() });
    assert_shows(&mut scenario, &["datacenter dc1", "datacenter dc2", "no leader"]);
    scenario.press("2");
    assert_eq!(scenario.press("enter"), [Effect::OpenDatacenter("dc2".to_owned())]);
}

#[test]
fn contexts_are_opened_by_name() {
    let mut scenario = fixture::three();
    scenario.model.setup.preferences.contexts = vec!["lab".to_owned(), "prod".to_owned()];
    assert_eq!(run(&mut scenario, "context prod"), [Effect::OpenContext("prod".to_owned())]);
    // With a single agent, `a` lists the contexts.
    scenario.press("a");
    assert_shows(&mut scenario, &["context lab", "context prod"]);
    assert_eq!(scenario.press("enter"), [Effect::OpenContext("lab".to_owned())]);
}

#[test]
fn completions_keep_what_tells_them_apart_and_share_one_description() {
    for width in [60, 80, 120] {
        let mut scenario = fixture::three();
        scenario.type_text(":goto prod");
        scenario.screen(width, 24);
        let key =
            |at| Field::new("", format!("teams/production/checkout/frontend/replica-{at:02}/settings/current.json"));
        scenario.send(Msg::LookedUp { lookup: Lookup::Keys, details: (0..12).map(key).collect() });
        let screen = scenario.screen(width, 24);
        assert!((0..12).all(|at| screen.contains(&format!("{at:02}"))), "{screen}");
        assert_eq!(screen.matches("select a node").count(), 1, "{screen}");
    }
}
