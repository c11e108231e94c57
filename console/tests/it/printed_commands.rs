//! Runs the commands that dialogs print, in a second datacenter, and compares their effects with those of the dialogs.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::pseudo_terminal::{Console, Launch, PROGRAM, eventually};

const CANCEL: &str = "[ Cancel  esc ]";
const COPY_HINT: &str = "Y copies one for all rows";
const KEYS: [&str; 4] = ["a", "b c", "sub/x", "sub/y"];
const AUTOPILOT: &str =
    r#"autopilot { server_stabilization_time = "1s" last_contact_threshold = "10s" cleanup_dead_servers = false }"#;

/// Each case has two equal folders, one for the command and one for the dialog. Its steps begin with the key `a` of
/// such a folder selected: each has keys to press, and a text to wait for.
const CASES: [(&str, &[(&str, &str)]); 8] = [
    ("delete-one", &[("X", "-modify-index")]),
    ("delete-folder", &[("G", "▸sub/"), ("X", "sub/y")]),
    ("delete-marked", &[("m", "1 marked"), ("m", "2 marked"), ("X", COPY_HINT)]),
    ("write", &[("e", "@FILE")]),
    ("create", &[("E", CANCEL), ("new", "new▏"), ("\r", "+ edited")]),
    ("export", &[("G", "▸sub/"), ("O", CANCEL), ("\x15output", "output▏")]),
    ("import", &[(":import input", "▸ import"), ("\r", "/imported")]),
    ("snapshot", &[(":snapshot", "▸ snapshot"), ("\r", CANCEL), ("\x15output", "output▏")]),
];

/// The steps of the case that restores a key. It is apart from [`CASES`], because the history of keys is read only in
/// the agent's own datacenter.
const RESTORE: &[(&str, &str)] = &[("v", "- earlier"), ("j", "  earlier"), ("R", "-preview-index")];

fn federation() -> (DevAgent, DevAgent) {
    let home = DevAgent::start(r#"datacenter = "fra1" primary_datacenter = "fra1""#);
    let remote = DevAgent::start(&secondary(&home));
    (home, remote)
}

fn secondary(home: &DevAgent) -> String {
    let tokens = format!(r#"acl {{ tokens {{ agent = "{TOKEN}" replication = "{TOKEN}" }} }}"#);
    let join = format!(r#"retry_join_wan = ["{}"]"#, host(home));
    format!(r#"datacenter = "ams1" primary_datacenter = "fra1" {join} {tokens} {AUTOPILOT}"#)
}

fn host(agent: &DevAgent) -> &str {
    shared_api::address::host(&agent.address)
}

fn attach(agent: &DevAgent, directory: &Path) -> Console {
    let environment = &[("CONSUL_HTTP_TOKEN", TOKEN), ("EDITOR", "/bin/cp FILE")];
    let console = Launch { arguments: &["--addr", &agent.address], environment, star_width: 1, directory }.run();
    console.wait_for_text("voter");
    console
}

fn switch(console: &Console) {
    perform(console, &[("@ams1", "▸ datacenter ams1"), ("\r", "?dc=ams1")]);
}

fn perform(console: &Console, steps: &[(&str, &str)]) {
    for (keys, text) in steps {
        // Wait before pressing keys in a dialog, which ignores those of its first moments.
        if console.contents().contains(CANCEL) {
            console.wait_until_readable();
        }
        console.press(keys);
        console.wait_for_text(text);
    }
}

/// The command in the open dialog, as a user would copy it.
#[track_caller]
fn printed(console: &Console) -> String {
    let screen = console.contents();
    if screen.contains(COPY_HINT) {
        console.press("Y");
        eventually("the copied command", || console.clipboard().is_some());
        return console.clipboard().expect("a command");
    }
    let (at, line) = screen.lines().enumerate().find(|(_, line)| line.contains("│ command  ")).expect(&screen);
    let column = line.split("command  ").next().expect("a part").chars().count() + "command  ".len();
    let mut lines = Vec::new();
    for line in screen.lines().skip(at) {
        let text: String = line.chars().skip(column).take_while(|c| *c != '│').collect();
        lines.push(text.trim_end().to_owned());
        if !text.trim_end().ends_with('\\') {
            break;
        }
    }
    lines.join("\n")
}

#[track_caller]
fn run(command: &str, directory: &Path) -> String {
    let script = format!("agent() {{ \"$PROGRAM\" agent \"$@\"; }}; console() {{ \"$PROGRAM\" \"$@\"; }}\n{command}");
    let environment = [("PROGRAM", PROGRAM), ("CONSUL_HTTP_TOKEN", TOKEN)];
    let output = Command::new("/bin/sh").args(["-c", &script]).envs(environment).current_dir(directory).output();
    let output = output.expect("the shell runs");
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn confirm(console: &Console) {
    console.wait_until_readable();
    let screen = console.contents();
    let name = screen.split_once("type  ").and_then(|(_, rest)| rest.split_once("  to confirm"));
    if let Some((name, _)) = name {
        perform(console, &[(name, &format!("{name}▏"))]);
    }
    console.press(if console.contents().contains("  y ]") { "y" } else { "\r" });
}

fn folders(case: &str) -> [String; 2] {
    [format!("{case}-1st"), format!("{case}-2nd")]
}

/// Writes the keys of a folder. The values name the datacenter, so that an export of the wrong datacenter differs.
fn seed(agent: &DevAgent, folder: &str, datacenter: &str) {
    agent.put(&format!("kv/{folder}/a"), "earlier");
    for key in KEYS {
        agent.put(&format!("kv/{folder}/{key}"), &format!("value of {datacenter}"));
    }
}

/// The keys of the folder and the file that was saved, without the folder's name.
fn state(agent: &DevAgent, folder: &str, directory: &Path) -> String {
    let entries = agent.get(&format!("kv/{folder}/?recurse=1")).unwrap_or_default();
    let keys: Vec<_> = entries.as_array().into_iter().flatten().map(|it| [&it["Key"], &it["Value"]]).collect();
    let datacenters_of_archive = || run("gzip -dcq output | grep -ao 'value of ...1' | sort -u", directory).into();
    let saved = fs::read(directory.join("output")).ok();
    let saved = saved.map(|bytes| serde_json::from_slice::<Value>(&bytes).unwrap_or_else(|_| datacenters_of_archive()));
    json!([keys, saved]).to_string().replace(folder, "")
}

/// Runs one case both by its dialog and by the command that the dialog prints, and compares the effects. `gateway` is
/// the agent that the console is attached to.
fn compare(gateway: &DevAgent, remote: &DevAgent, case: &str, steps: &[(&str, &str)]) {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    fs::write(directory.join("FILE"), "edited").expect("the file is written");
    let open = |folder: &str| {
        let input = json!([{"key": format!("{folder}/imported"), "flags": 0, "value": "eA=="}]);
        fs::write(directory.join("input"), input.to_string()).expect("the file is written");
        let console = attach(gateway, directory);
        if gateway.address != remote.address {
            switch(&console);
        }
        perform(&console, &[("8", "create-1st/")]);
        perform(&console, &[(&format!(":goto /{folder}/a"), "▸ goto"), ("\r", "value of ams1")]);
        perform(&console, steps);
        console
    };
    let [first, second] = folders(case);

    let before = state(remote, &first, directory);
    let command = printed(&open(&first));
    run(&command, directory);
    let by_command = state(remote, &first, directory);
    assert_ne!(by_command, before, "{command}");

    let _ = fs::remove_file(directory.join("output"));
    let console = open(&second);
    confirm(&console);
    eventually(&format!("the effect of {command}"), || state(remote, &second, directory) == by_command);
}

#[test]
#[ignore = "slow"]
fn commands_for_keys_do_what_their_dialogs_do() {
    let (home, remote) = federation();
    for folder in folders("restore") {
        remote.put(&format!("kv-history/{folder}/"), "");
    }
    for folder in CASES.iter().map(|(case, _)| *case).chain(["restore"]).flat_map(folders) {
        seed(&home, &folder, "fra1");
        seed(&remote, &folder, "ams1");
    }
    let at_home = home.get("kv/?recurse=1").expect("keys");
    std::thread::scope(|scope| {
        for cases in CASES.chunks(4) {
            scope.spawn(|| cases.iter().for_each(|(case, steps)| compare(&home, &remote, case, steps)));
        }
        compare(&remote, &remote, "restore", RESTORE);
    });
    assert_eq!(home.get("kv/?recurse=1"), Some(at_home));
}

#[test]
#[ignore = "slow"]
fn commands_for_servers_reach_the_second_datacenter() {
    let (home, first) = federation();
    let joining = format!(r#"{} retry_join = ["{}"]"#, secondary(&home), host(&first));
    let _second = DevAgent::start_as("two", &joining);
    let third = DevAgent::start_as("three", &joining);
    let servers = |field: &str| -> Vec<Value> {
        let configuration = first.get("operator/raft/configuration").unwrap_or_default();
        let servers = configuration["Servers"].as_array().into_iter().flatten();
        servers.filter(|server| server[field] == true).map(|server| server["Node"].clone()).collect()
    };
    eventually("three voters", || servers("Voter").len() == 3);
    let directory = home.directory.path();
    let command_of = |console: &Console, name: &str, argument: &str| {
        console.wait_for_text("of 3 voters up");
        perform(console, &[(&format!(":{name} {argument}"), &format!("▸ {name}")), ("\r", "command  ")]);
        printed(console)
    };
    let from_home = || {
        let console = attach(&home, directory);
        switch(&console);
        console
    };

    assert!(run(&command_of(&from_home(), "datacenters", ""), directory).contains("ams1"));
    // A transfer is offered only in the agent's own datacenter.
    run(&command_of(&attach(&first, directory), "transfer", "two"), directory);
    eventually("the transfer", || servers("Leader") == ["two"]);
    drop(third);
    // Wait until the home datacenter sees the server as failed, since it might otherwise forward the request to that
    // server.
    eventually("the failure of the third server", || {
        let members = home.get("agent/members?wan=1").unwrap_or_default();
        members.as_array().into_iter().flatten().any(|it| it["Name"] == "three.ams1" && it["Status"] != 1)
    });
    run(&command_of(&from_home(), "remove-peer", "three"), directory);
    eventually("the removal", || servers("Voter").len() == 2);
}

#[test]
fn commands_for_an_agent_name_it_and_their_target() {
    let agent = DevAgent::start("");
    agent.put("agent/service/register", r#"{"Name": "api", "ID": "api 1"}"#);
    let directory = agent.directory.path();
    let command_of = |steps: &[(&str, &str)]| {
        let console = attach(&agent, directory);
        perform(&console, &[("4", "api 1"), ("\t", "X deregister")]);
        perform(&console, steps);
        printed(&console)
    };

    run(&command_of(&[("M", "maint -enable")]), directory);
    assert!(agent.get("agent/checks").expect("checks").get("_service_maintenance:api 1").is_some());
    run(&command_of(&[("X", "services deregister")]), directory);
    assert_eq!(agent.get("agent/services"), Some(json!({})));
}
