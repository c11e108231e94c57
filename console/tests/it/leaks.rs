//! Plants marked secrets and names, uses the real program with a limited token, and searches all that results: output,
//! screens, and files with their modes. Verbs, screens, lists and keys come from the program's own tables.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use console_ui::keymap::{TABLE, commands};
use console_ui::messages::{Action, Screen};
use console_ui::model::Model;
use console_ui::model::export::Format;
use console_ui::model::kind::ObjectKind;
use console_ui::model::screens::{self, SCREENS};
use console_ui::subjects::answer::kind::ANSWER;
use console_verbs::cli::{Verb, verbs};
use flate2::read::MultiGzDecoder;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use shared_cluster::operation::OperationKind;

use crate::dev_agent::{DevAgent, GOSSIP_KEY, TOKEN};
use crate::every_key::sequence;
use crate::pseudo_terminal::{Console, Launch, PROGRAM, eventually};

/// Part of each planted secret. The limited token may read most of them, but they must not be shown unasked.
const SECRET: &str = "zqsecret";
/// Part of each name that the limited token may not read.
const HIDDEN_NAME: &str = "zqhidden";
const LIMITED_ACCESSOR: &str = "0a0a0a0a-0000-4000-8000-00000000acce";
const LIMITED_TOKEN: &str = "7e2e3bae-0000-4000-8000-00000000beef";
const LIMITED_RULES: &str = r#"
    key_prefix "app/" { policy = "write" }
    service_prefix "shop" { policy = "read" }
    node_prefix "" { policy = "read" }
    session_prefix "" { policy = "read" }
    agent_prefix "" { policy = "read" }
    operator = "read"
"#;
/// The name of a service that the limited token may read. It contains characters that control a terminal.
const HOSTILE_NAME: &str = "shop\u{1b}[7m\u{7}\u{9b}\u{202e}";
const CONTROLS: [char; 4] = ['\u{1b}', '\u{7}', '\u{9b}', '\u{202e}'];
/// Keys and their values, in which `{}` stands for the secret.
const VALUES: [(&str, &str); 4] = [
    ("app/db_password", "{}"),
    ("app/url", "postgres://app:{}@db/shop"),
    ("app/settings", "host = db\npassword = {}"),
    ("app/identity", "-----BEGIN PRIVATE KEY-----\n{}"),
];
/// The usual umask, under which a file without an explicit mode is readable by everybody.
const WITH_UMASK: &str = r#"umask 022; exec "$@""#;
/// A shell script that stands in for the editor. It notes the modes of its file and of that file's directory, and
/// changes the secret.
const EDITOR: &str = r#"edit() {
    stat -c %a "$1" "${1%/*}" > "$MODES"
    text=$(sed s/zqsecret/zqsecret-new/ "$1")
    echo "$text" > "$1"
}; edit"#;
/// The time for which a screen is watched after a key, for a response that arrives later.
const WATCH: Duration = Duration::from_millis(40);
/// How long a test waits for the palette to open, before it assumes that a dialog is in the way and closes it.
const DIALOG_TIME: Duration = Duration::from_secs(1);

struct Search {
    agent: DevAgent,
    /// The file in which the editor script notes the modes. It is outside the searched directory.
    editor_modes: tempfile::NamedTempFile,
    leaks: BTreeSet<String>,
}

impl Search {
    fn plant() -> Self {
        // Log at level info, because debug lines name the keys of requests, as they do in Consul.
        let agent = DevAgent::start(r#"log_level = "info""#);
        let environment = [("CONSUL_HTTP_TOKEN", TOKEN), ("CONSUL_HTTP_ADDR", &agent.address)];
        let history = crate::pty::run_without_terminal(&environment, &["agent", "kv", "history", "-enable", "app/"]);
        assert_eq!(history.0, Some(0), "{}", history.1);
        for version in 1..=2 {
            for (key, value) in VALUES {
                agent.put(&format!("kv/{key}"), &value.replace("{}", &format!("{SECRET}{version}")));
            }
        }
        agent.put(&format!("kv/payroll-{HIDDEN_NAME}/bonus"), SECRET);
        let host = agent.address.split(':').next();
        for service in ["shop", HOSTILE_NAME, HIDDEN_NAME] {
            let check = json!({"Name": service, "ServiceID": service, "Status": "critical", "Output": service});
            let body = json!({"Node": "far", "Address": host, "Service": {"Service": service}, "Check": check});
            agent.put("catalog/register", &body.to_string());
        }
        agent.put("acl/policy", &json!({"Name": HIDDEN_NAME}).to_string());
        agent.put("acl/role", &json!({"Name": HIDDEN_NAME}).to_string());
        agent.put("acl/token", &json!({"Description": HIDDEN_NAME}).to_string());
        agent.put("acl/policy", &json!({"Name": "limited", "Rules": LIMITED_RULES}).to_string());
        let token =
            json!({"AccessorID": LIMITED_ACCESSOR, "SecretID": LIMITED_TOKEN, "Policies": [{"Name": "limited"}]});
        agent.put("acl/token", &token.to_string());
        Self { agent, editor_modes: tempfile::NamedTempFile::new().expect("a file"), leaks: BTreeSet::new() }
    }

    /// The working, home and temporary directory of all consoles.
    fn directory(&self) -> &Path {
        self.agent.directory.path()
    }

    fn environment(&self) -> [(&str, &str); 7] {
        let directory = self.directory().to_str().expect("UTF-8");
        [
            ("CONSUL_HTTP_ADDR", &self.agent.address),
            ("CONSUL_HTTP_TOKEN", LIMITED_TOKEN),
            ("HOME", directory),
            ("TMPDIR", directory),
            ("PATH", "/usr/bin:/bin"),
            ("EDITOR", EDITOR),
            ("MODES", self.editor_modes.path().to_str().expect("UTF-8")),
        ]
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WITH_UMASK, "sh", PROGRAM]).args(arguments);
        command.env_clear().envs(self.environment()).current_dir(self.directory()).stdin(Stdio::null());
        command
    }

    /// Runs a verb, searches both of its outputs, and returns the standard one.
    fn run(&mut self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().expect("it runs");
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        self.search(&format!("console {}", arguments.join(" ")), &format!("{out}{err}"));
        out
    }

    fn open(&self, arguments: &[&str]) -> Console {
        let environment = &self.environment();
        let console = Launch { arguments, environment, star_width: 1, directory: self.directory() };
        let console = console.run_in_shell(WITH_UMASK);
        console.wait_for_text("QUORUM OK");
        console
    }

    fn search(&mut self, place: &str, text: &str) {
        for (mark, what) in [
            (SECRET, "a secret value"),
            (HIDDEN_NAME, "a hidden name"),
            (LIMITED_TOKEN, "its token"),
            (TOKEN, "the management token"),
            (GOSSIP_KEY, "the gossip key"),
        ] {
            if text.contains(mark) {
                self.leaks.insert(format!("{place}: {what}"));
            }
        }
        for control in CONTROLS.into_iter().filter(|control| text.contains(*control)) {
            self.leaks.insert(format!("{place}: {control:?}"));
        }
    }

    fn watch(&mut self, place: &str, console: &Console) {
        console.shows_within(SECRET, WATCH);
        self.search(place, &console.contents());
    }

    /// Saves the focused pane in each format.
    fn export(&mut self, console: &Console) {
        for at in 0..Format::ALL.len() {
            console.press("x");
            console.wait_for_text("CSV");
            console.press(&"j".repeat(at));
            self.watch("the menu of exports", console);
            console.press("\r");
            console.wait_until_gone("CSV");
        }
    }

    /// Searches the files, and fails with all that was found.
    fn finish(mut self) {
        for path in files(self.directory()) {
            let name = path.strip_prefix(self.directory()).expect("below it").display().to_string();
            let mode = path.metadata().expect("its mode").permissions().mode() & 0o777;
            // The operators in the recorder's group may read recordings.
            let forbidden = if name.starts_with("recording") { 0o027 } else { 0o077 };
            if mode & forbidden != 0 {
                self.leaks.insert(format!("{name}: mode {mode:o}"));
            }
            let has_values_on_request =
                name.starts_with("value-") || name.starts_with("diff-") || name.starts_with("backups");
            if path.is_file() && !has_values_on_request {
                self.search(&name, &contents(&path));
            }
        }
        assert!(self.leaks.is_empty(), "leaks:\n{}", Vec::from_iter(self.leaks).join("\n"));
    }
}

/// All files and directories below a directory.
pub(crate) fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.expect("an entry").path());
    entries.flat_map(|path| [files(&path), vec![path]].concat()).collect()
}

fn contents(path: &Path) -> String {
    let mut bytes = fs::read(path).expect("readable");
    if path.extension().is_some_and(|extension| extension == "gz") {
        let packed = std::mem::take(&mut bytes);
        MultiGzDecoder::new(&packed[..]).read_to_end(&mut bytes).expect("gzip");
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The arguments with which a verb does its work. `None` for verbs that need a terminal or never end.
fn arguments(verb: &Verb, backup: &str) -> Option<Vec<String>> {
    let arguments = match (verb.name, verb.arguments) {
        ("open" | "demo" | "agent" | "record" | "replay", _) => return None,
        ("wait", _) => vec!["--leader"],
        ("migrate", _) => vec!["--check"],
        ("restart", _) => vec!["--exec", "false"],
        (_, "" | "[FILE]") => Vec::new(),
        (_, "KIND") => vec!["members"],
        (_, "DIR") => vec!["backups"],
        (_, "[SERVICE]") => vec!["shop"],
        (_, "ACCESSOR WHAT") => vec![LIMITED_ACCESSOR, "key:read", "app/url"],
        (_, "[NODE...]") => vec!["far"],
        (_, "PERMISSION") => vec!["key:read", "app/url"],
        (_, "NAME [TYPE]") => vec!["shop.service.consul"],
        (_, "[FOLDER/] TEXT") => vec!["zq"],
        (_, "FOLDER OTHER") => vec!["app/", backup],
        (_, "SHELL") => vec!["bash"],
        (name, arguments) => panic!("add arguments for: console {name} {arguments}"),
    };
    Some([verb.name].into_iter().chain(arguments).map(str::to_owned).collect())
}

/// Runs a line of the palette.
fn go(console: &Console, line: &str) {
    // Retry until the palette opens: the editor swallows the escape that was meant for its dialog, and an edited text
    // takes two escapes.
    eventually("the palette", || {
        console.press(":");
        let is_open = console.shows_within("tab complete", DIALOG_TIME);
        if !is_open && console.contents().contains("[ Cancel  esc ]") {
            console.press("\x1b\x1b");
            if console.shows_within("esc again discards it", DIALOG_TIME) {
                console.press("\x1b\x1b");
            }
        }
        is_open
    });
    // Clear the line with Ctrl-U first, since a slow palette may have received a second colon.
    console.press(&format!("\x15{line}"));
    console.wait_for_text(&format!("▸ {}", line.split(' ').next().unwrap_or_default()));
    console.wait_for_text(&format!("{line}▏"));
    console.press("\r");
    console.wait_until_gone("tab complete");
}

/// Whether an action shows nothing that depends on the selected row.
fn is_same_everywhere(action: Action) -> bool {
    use Action::*;
    let is_general = matches!(action, Help | Palette | Redraw | Datacenter | Discover { .. } | PollNow | TimeTravel(_));
    let arranges = matches!(action, NextSort | ReverseSort | FilterOpen | FindNext | FindPrevious | Mark | Columns);
    is_general || arranges || matches!(action, Left | Right | NextPane | PreviousPane | Back | Export)
}

fn open_key(console: &Console, key: &str) {
    go(console, &format!("goto {key}"));
    console.wait_for_text("changed at index");
}

#[test]
fn verbs_and_recordings_leak_nothing() {
    let mut search = Search::plant();
    let recorder = search.command(&["record", "--recording", "recording"]).stderr(Stdio::null()).spawn();
    let mut recorder = recorder.expect("it starts");
    let backup = search.run(&["backup", "backups", "--token", TOKEN]);
    for (key, value) in VALUES {
        search.agent.put(&format!("kv/{key}"), &value.replace("{}", &format!("{SECRET}3")));
    }
    // Unlike a screen, a recording also hides the passwords in the output of checks.
    let output = format!("recorded: GET http://app:{SECRET}@db/");
    let check = json!({"Node": "far", "SkipNodeUpdate": true, "Check": {"Name": "url", "Output": output}});
    search.agent.put("catalog/register", &check.to_string());
    let recording = search.directory().join("recording");
    let is_recorded = |path: &PathBuf| fs::read_to_string(path).is_ok_and(|text| text.contains("recorded: GET"));
    eventually("the check in the recording", || files(&recording).iter().any(is_recorded));
    kill_process(Pid::from_child(&recorder), Signal::TERM).expect("it runs");
    recorder.wait().expect("it ends");
    search.run(&["report", "recorded.html", "--recording", "recording"]);
    search.agent.put("catalog/deregister", r#"{"Node": "far", "CheckID": "url"}"#);

    for verb in verbs() {
        let Some(arguments) = arguments(&verb, backup.trim()) else { continue };
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        search.run(&arguments);
        if verb.flags.contains(&"json") {
            search.run(&[&arguments[..], &["--json"]].concat());
        }
    }
    assert!(search.run(&["search", "zq"]).contains("app/url"));
    assert!(search.run(&["diff", "app/", backup.trim()]).contains("app/url"));
    assert!(search.directory().join("recorded.html").exists());
    let services: Vec<Value> = serde_json::from_str(&search.run(&["services", "--json"])).expect("JSON");
    assert!(services.iter().flat_map(Value::as_object).any(|row| row.values().any(|it| it == HOSTILE_NAME)));
    search.finish();
}

#[test]
fn values_stay_hidden_in_pane_history_editor_and_dialog() {
    let mut search = Search::plant();
    let console = search.open(&[]);
    for (key, _) in VALUES {
        open_key(&console, key);
        search.watch(&format!("the value of {key}"), &console);

        console.press("e");
        console.wait_for_text(&format!("Write   {key}"));
        search.watch(&format!("the dialog for {key}"), &console);
        let modes = fs::read_to_string(search.editor_modes.path()).expect("the editor has run");
        if modes != "600\n700\n" {
            search.leaks.insert(format!("the editor's file and directory: modes {modes:?}"));
        }
        console.press("\x1b");
        console.wait_for_text("esc again discards it");
        console.press("\x1b");
        console.wait_until_gone("Write   ");

        console.press("v");
        console.wait_for_text("AUTHOR");
        console.wait_until("the diff", |screen| [SECRET, "reveals"].iter().any(|it| screen.contents().contains(it)));
        search.watch(&format!("the history of {key}"), &console);
        go(&console, "members");
    }
    open_key(&console, "app/url");
    console.press("\t");
    search.export(&console);
    go(&console, "services");
    console.wait_for_text("u{1b}");
    search.export(&console);
    eventually("all exports", || files(search.directory()).len() >= 2 * Format::ALL.len());
    search.finish();
}

#[test]
#[ignore = "slow sweep"]
fn no_key_leaks_on_any_screen_or_list() {
    let mut search = Search::plant();
    let console = search.open(&[]);
    let model = Model { width: 120, height: 36, ..Model::default() };
    let of_screens = SCREENS.iter().map(|row| (commands::name(Action::Show(row.screen)), row.screen));
    let lists =
        ObjectKind::all().filter(|kind| kind.request.is_some()).map(|kind| (kind.name().to_owned(), kind.screen));
    let of_keys = VALUES.map(|(key, _)| (format!("goto {key}"), Screen::Keys));
    let others = [("goto shop", Screen::Services), ("search zq", ANSWER.screen)];
    let places = of_keys
        .into_iter()
        .chain(of_screens)
        .chain(lists)
        .chain(others.map(|(line, screen)| (line.to_owned(), screen)));
    for (number, (place, screen)) in places.enumerate() {
        go(&console, &place);
        for _ in ObjectKind::on(screen) {
            search.watch(&place, &console);
            search.export(&console);
            console.press("\t");
        }
        let bindings = TABLE.iter().filter(|binding| binding.is_valid_on(&model, screens::row(screen)));
        for (code, modifiers, action) in bindings.flat_map(|binding| binding.presses) {
            let leaves = matches!(action, Action::Quit | Action::Close | Action::Suspend | Action::Token);
            let only_moves = matches!(action, Action::Show(_) | Action::Move(_));
            let shows_on_request = matches!(action, Action::Reveal | Action::OpenDialog(OperationKind::WriteKey));
            let Some(key) = sequence(*code, *modifiers) else { continue };
            let is_repetition = number > 0 && is_same_everywhere(*action);
            if leaves || only_moves || shows_on_request || is_repetition {
                continue;
            }
            go(&console, &place);
            console.press(&key);
            search.watch(&format!("{} at {place}", commands::name(*action)), &console);
            // Escape is sent twice, because a single one followed by a key in the same read would mean Alt and that
            // key.
            console.press("\x1b\x1b");
            if matches!(action, Action::TimeTravel(_)) {
                console.press("\\");
            }
        }
    }
    search.finish();
}
