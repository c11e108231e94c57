//! The commands of `console.toml`: their variables, their guards, and a run in a terminal.

use console_config::configuration::Configuration;
use console_fixture as fixture;
use console_fixture::{Scenario, assert_shows, member};
use console_ui::messages::{Action, Effect, Msg};
use console_ui::update::update;
use shared_events::{Body, MemberEvent, MemberStatus};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::pseudo_terminal::Launch;

/// Selects a member of this name. `C-o` runs the script.
fn on_member(name: &str, script: &str) -> Scenario {
    let mut scenario = fixture::three();
    let file = format!("[commands.ssh]\nkinds = ['members']\nkey = 'C-o'\nhelp = 'log in there'\nrun = '{script}'");
    scenario.model.setup.preferences = Configuration::parse(&file).expect("a good file").preferences;
    let joined = MemberEvent::Joined(member(name, "10.9.9.9", "", MemberStatus::Alive).into());
    scenario.event(61_000, "srv-1", Body::Member(joined));
    scenario.type_text("2/10.9.9.9");
    scenario.press("enter");
    scenario
}

#[track_caller]
fn variable(effects: &[Effect], name: &str) -> Option<String> {
    let [Effect::RunCommand(invocation)] = effects else { panic!("{effects:?}") };
    invocation.variables.get(name).cloned()
}

#[test]
fn key_and_palette_pass_the_columns_of_the_row() {
    let mut scenario = on_member("web-9", "true");
    let effects = scenario.press("C-o");
    for (name, value) in
        [("NODE", "web-9"), ("ADDRESS", "10.9.9.9"), ("PORT", "8301"), ("STATUS", "alive"), ("DATACENTER", "dc1")]
    {
        assert_eq!(variable(&effects, name).as_deref(), Some(value));
    }
    assert_eq!(scenario.press(": s s h enter"), effects);
    assert_shows(&mut scenario, &["C-o ssh"]);
    scenario.press("?");
    assert!(scenario.screen(120, 80).contains("C-o        log in there"));
}

#[test]
fn a_value_that_looks_like_an_option_reaches_no_command() {
    let mut scenario = on_member("-v", "echo $QUORATE_NODE");
    assert_eq!(scenario.press("C-o"), []);
    assert_shows(&mut scenario, &["ssh was not run: QUORATE_NODE begins with -"]);
    assert_eq!(variable(&on_member("-v", "echo $QUORATE_NODE_ADDRESS").press("C-o"), "NODE"), None);
    assert_eq!(on_member("web-9", "echo ${QUORATE_NOD}").press("C-o"), []);
}

#[test]
fn a_command_is_refused_in_a_burst_on_other_rows_and_in_a_read_only_console() {
    let mut scenario = on_member("web-9", "true");
    assert_eq!(update(&mut scenario.model, Msg::Burst(Action::UserCommand(0))), []);
    assert_eq!(scenario.press("3 : s s h enter"), []);
    assert_shows(&mut scenario, &["ssh works on members"]);
    let mut scenario = scenario.read_only();
    assert_eq!(scenario.press("2 C-o"), []);
    assert_shows(&mut scenario, &["ssh is off: this console is read-only"]);
    scenario.model.setup.preferences.commands[0].is_read_only = true;
    assert!(variable(&scenario.press("C-o"), "NODE").is_some());
}

#[test]
fn the_token_does_not_go_with_an_address_that_only_the_console_understands() {
    for address in ["ssh://ops@10.0.0.1", "10.0.0.1:8500?dc=far"] {
        let mut scenario = on_member("web-9", "true");
        scenario.model.setup.preferences.commands[0].gets_token = true;
        scenario.model.cluster.agents[0].address = address.into();
        assert_eq!(scenario.press("C-o"), []);
        assert_shows(&mut scenario, &["would misread the address"]);
    }
}

#[test]
fn a_command_has_the_terminal_and_gets_the_token_only_on_request() {
    // Without an agent token, a finding would take the cursor whenever it arrives before the first screen.
    let agent = DevAgent::start(&format!(r#"acl {{ tokens {{ agent = "{TOKEN}" }} }}"#));
    let directory = agent.directory.path();
    let common = "kinds = ['servers']\nwait = true\nrun = 'echo $QUORATE_NODE has [$CONSUL_HTTP_TOKEN]'";
    let file = format!("[commands.plain]\nkey = '('\n{common}\n[commands.trusted]\nkey = ')'\ntoken = true\n{common}");
    std::fs::write(directory.join("console.toml"), file).expect("write it");
    let arguments = &["--addr", &agent.address, "--config", "console.toml"];
    let console = Launch { arguments, environment: &[("CONSUL_HTTP_TOKEN", TOKEN)], star_width: 1, directory }.run();
    console.wait_for_text("▸★ one");
    for (count, (key, name, token)) in (1..).zip([("(", "plain", ""), (")", "trusted", TOKEN)]) {
        console.press(key);
        console.wait_for_text(&format!("one has [{token}]"));
        console.wait_until("the prompt", |screen| screen.contents().matches("Press a key").count() == count);
        console.press("\r");
        console.wait_for_text(&format!("{name} exited"));
    }
}
