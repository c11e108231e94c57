//! The `console` program in a pseudo-terminal: its screens, keys, signals, and whether it restores the terminal.

use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use agent_simulator::is_simulated;
use portable_pty::{CommandBuilder, PtySize, native_pty_system};
use rustix::process::Signal;

use crate::every_key::press_every_key;
use crate::fake_agent::{FakeAgent, hashicorp, status};
use crate::pseudo_terminal::{Console, Launch, PATIENCE, PROGRAM, console, eventually};
use crate::simulated_verb;

#[test]
fn keys_do_what_the_help_says() {
    let mut console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    for (keys, outcome) in [
        ("2", "[2 Members"),
        ("s", "by node"),
        ("S", "▼"),
        ("/zzz", "no member matches the filter"),
        ("\x15srv", "/ srv"),
        ("\r", "enter detail  i impact"),
        ("\r", "incarnation"),
    ] {
        console.press(keys);
        console.wait_for_text(outcome);
    }
    console.press("\x1b");
    console.wait_until_gone("incarnation");
    for (keys, outcome) in [
        ("3", "[3 Raft]"),
        ("z", "═ Replication"),
        ("\t", "═ Elections"),
        ("\x1b[Z", "═ Replication"),
        ("z", "Leadership"),
        ("5", "[5 Events]"),
        ("l", "level debug+"),
        ("t", "only"),
        (" ", "frozen"),
        ("f", "following"),
        ("?", "GENERAL"),
        ("?", "[5 Events]"),
        (":", "of "),
        ("mem", ":mem"),
        ("\r", "[2 Members"),
        ("Q", "Q has no meaning here"),
        ("1", "[1 Overview]"),
        ("r", "QUORUM OK"),
    ] {
        console.press(keys);
        console.wait_for_text(outcome);
    }
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn refused_console_asks_for_a_token_and_does_not_show_it() {
    let fake = FakeAgent::new(|request| match request.token.as_deref() {
        Some("my-secret") => hashicorp(request),
        _ => status(403, "Permission denied"),
    });
    let mut console = console(&["--addr", &fake.address]);
    console.wait_for_text("has ACLs, so the console needs a token");
    console.wait_for_text("Token (not shown");
    console.press("my-secret");
    console.press("\r");
    console.wait_for_text("srv-1");
    // The key `p` prompts for another token at any later time.
    console.press("p");
    // Wait for the second prompt, since keys that are pressed before it are discarded. The first prompt is still on the
    // normal screen, so the text must appear twice.
    console.wait_until("the second prompt", |screen| screen.contents().matches("Token (not shown").count() == 2);
    assert!(!console.contents().contains("secret"), "{}", console.contents());
    console.press("\r");
    console.wait_for_text("srv-1");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn refused_token_is_told_its_missing_permission() {
    let fake = FakeAgent::new(|_| status(403, "Permission denied"));
    console(&["--addr", &fake.address, "--token", "weak"]).wait_for_text("your token lacks agent:read");
}

#[test]
fn closing_message_says_that_the_agent_keeps_running() {
    let fake = FakeAgent::new(hashicorp);
    let mut console = console(&["--addr", &fake.address]);
    console.wait_for_text("srv-1");
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
    console.wait_for_text(&format!("console closed; the agent at {} keeps running", fake.address));
}

#[test]
fn resize_is_drawn_even_when_a_key_arrives_with_it() {
    let fake = FakeAgent::new(hashicorp);
    let mut console = console(&["--addr", &fake.address]);
    console.wait_for_text("srv-1");
    // A key arrives with each resize. Two columns are the minimum: with one, the emulator panics at wide characters.
    for (rows, cols) in [(24, 80), (1, 2), (36, 120)].into_iter().cycle().take(60) {
        console.resize(rows, cols);
        console.press("j");
        // The last line of the screen is the footer, which lists the keys.
        let footer = |screen: &vt100::Screen| screen.contents().lines().nth(usize::from(rows) - 1).map(str::to_owned);
        console
            .wait_until("the footer", |screen| rows == 1 || footer(screen).is_some_and(|line| line.contains("q quit")));
    }
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn terminal_is_restored_after_signals() {
    let fake = FakeAgent::new(hashicorp);
    for signal in [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT] {
        let mut console = console(&["--addr", &fake.address]);
        console.wait_for_text("srv-1");
        console.signal(signal);
        assert_eq!(console.wait_for_exit(), 0, "{signal:?}");
    }
}

#[test]
fn closed_window_leaves_no_failure_report() {
    let fake = FakeAgent::new(hashicorp);
    let state = tempfile::tempdir().expect("a directory");
    let pair = native_pty_system().openpty(PtySize { rows: 36, cols: 120, ..PtySize::default() }).expect("a terminal");
    let mut command = CommandBuilder::new(PROGRAM);
    command.args(["--addr", fake.address.as_str()]);
    command.env_clear();
    command.cwd(std::env::temp_dir());
    for (name, value) in [("TERM", "xterm-256color"), ("LANG", "C.UTF-8")] {
        command.env(name, value);
    }
    command.env("XDG_STATE_HOME", state.path());
    command.env("HOME", state.path());
    let mut reader = pair.master.try_clone_reader().expect("a screen");
    let mut child = pair.slave.spawn_command(command).expect("the console");
    drop(pair.slave);
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut parser = crate::pseudo_terminal::emulator();
        let mut buffer = [0; 4_096];
        while !parser.screen().contents().contains("srv-1") {
            match reader.read(&mut buffer) {
                Ok(read) if read > 0 => parser.process(&buffer[..read]),
                _ => break,
            }
        }
        let is_drawn = parser.screen().contents().contains("srv-1");
        // Drop the reader, so that this thread no longer keeps the terminal open.
        drop(reader);
        sender.send(is_drawn).expect("the test waits");
    });
    assert_eq!(receiver.recv_timeout(PATIENCE), Ok(true), "the console has drawn");
    drop(pair.master);
    let ended = Mutex::new(&mut child);
    eventually("its end", || ended.lock().expect("no panic").try_wait().expect("its status").is_some());
    let left: Vec<_> = std::fs::read_dir(state.path()).expect("it is there").flatten().collect();
    assert!(left.is_empty(), "a report was written: {left:?}");
}

#[test]
fn control_z_suspends_and_the_shell_resumes() {
    let fake = FakeAgent::new(hashicorp);
    // The console runs once as the shell's job itself, and once under a program that waits for it, as `cargo run` does.
    for job in [r#""$@""#, r#"sh -c '"$@"; exit $?' sh "$@""#] {
        let script =
            format!(r#"{job}; echo "the shell is back"; read -r line; fg >/dev/null; echo "it ended with $?""#);
        let arguments = ["--addr", fake.address.as_str()];
        let start = Launch { arguments: &arguments, environment: &[], star_width: 1, directory: &std::env::temp_dir() };
        let mut console = start.run_in_shell(&script);
        console.wait_for_text("srv-1");
        console.press("\x1a");
        console.wait_for_text("the shell is back");
        console.wait_until("the screen from before", |screen| !screen.alternate_screen() && !screen.hide_cursor());
        assert!(console.has_initial_modes());
        console.press("\r");
        console.wait_until("the console again", vt100::Screen::alternate_screen);
        console.wait_for_text("srv-1");
        console.press("q");
        console.wait_for_text("it ended with 0");
        assert_eq!(console.wait_for_exit(), 0);
    }
}

#[test]
fn control_z_is_ignored_without_a_job_control_shell() {
    let fake = FakeAgent::new(hashicorp);
    let mut console = console(&["--addr", &fake.address]);
    for ask in [|console: &Console| console.press("\x1a"), |console: &Console| console.signal(Signal::TSTP)] {
        console.wait_for_text("srv-1");
        ask(&console);
        console.wait_for_text("C-z ignored");
        console.press("2");
        console.wait_until_gone("C-z ignored");
        console.press("1");
        console.wait_for_text("[1 Overview]");
    }
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

/// `docker exec` starts programs whose session is led from outside the container: its ID is 0 inside.
#[test]
#[ignore = "needs user namespaces"]
fn control_z_is_ignored_in_a_container() {
    const CONTAINER: &str = "unshare --user --map-root-user --pid --fork --kill-child";
    let probe = Command::new("/bin/sh").args(["-c", &format!("{CONTAINER} true")]).status();
    assert!(probe.is_ok_and(|status| status.success()), "this user cannot create PID namespaces");
    let fake = FakeAgent::new(hashicorp);
    let arguments = ["--addr", &fake.address];
    let launch = Launch { arguments: &arguments, environment: &[], star_width: 1, directory: &std::env::temp_dir() };
    let mut console = launch.run_in_shell(&format!("exec {CONTAINER} \"$@\""));
    console.wait_for_text("srv-1");
    console.press("\x1a");
    console.wait_for_text("C-z ignored");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn pasted_text_is_detected_with_and_without_bracketed_paste() {
    let fake = FakeAgent::new(hashicorp);
    let mut console = console(&["--addr", &fake.address]);
    console.wait_for_text("srv-1");
    console.wait_until("bracketed paste", vt100::Screen::bracketed_paste);
    console.press("\x1b[200~Mary: please look at q\r\x1b[201~");
    console.wait_for_text("paste ignored: no text field is open");
    console.press("Jim, 10.0.0.9 is new\r");
    console.wait_for_text("key ignored, because it arrived together with others");
    console.press("J");
    console.wait_for_text("Join (locked)");
    console.press("\x1b[200~127.0.0.1:1\r\x1b[201~");
    console.wait_for_text("Address  127.0.0.1:1");
    console.wait_for_text("refused the connection");
    console.press("\x1b");
    console.wait_until_gone("[ Join  enter ]");
    // Paste more text than the console reads at once.
    console.press("2/");
    console.wait_for_text("text, !text");
    console.press(&format!("{}\x15srv", "x".repeat(3_000)));
    console.wait_for_text("/ srv");
    console.press("\x1b");
    console.wait_until_gone("/ srv");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
    console.wait_until("no bracketed paste", |screen| !screen.bracketed_paste());
}

#[test]
fn panic_restores_the_terminal_and_writes_a_report() {
    let state = tempfile::tempdir().expect("a directory");
    let path = state.path().to_string_lossy().into_owned();
    let environment = [("QUORATE_CONSOLE_PANIC", "1"), ("XDG_STATE_HOME", path.as_str())];
    let mut console = Launch {
        arguments: &["--addr", "127.0.0.1:1"],
        environment: &environment,
        star_width: 1,
        directory: &std::env::temp_dir(),
    }
    .run();
    assert_ne!(console.wait_for_exit(), 0);
    console.wait_for_text("a report is in");
    let mut reports = std::fs::read_dir(state.path().join("quorate")).expect("its directory").flatten();
    let report = std::fs::read_to_string(reports.next().expect("a report").path()).expect("its text");
    assert!(report.contains("asked for by QUORATE_CONSOLE_PANIC"), "{report}");
}

#[test]
fn ascii_is_used_where_the_terminal_lacks_glyphs() {
    let fake = FakeAgent::new(hashicorp);
    let draws_unicode = |arguments: &[&str], environment: &[(&str, &str)], star_width| {
        let arguments = [&["--addr", &fake.address], arguments].concat();
        let console = Launch { arguments: &arguments, environment, star_width, directory: &std::env::temp_dir() }.run();
        console.wait_for_text("srv-1");
        console.wait_for_text("Servers");
        // The terminal's report on the width of ★ may arrive after the first frames.
        console.wait_until("glyphs for this terminal", |screen| star_width == 1 || !screen.contents().contains('│'));
        let contents = console.contents();
        contents.contains('│')
    };
    assert!(draws_unicode(&[], &[], 1));
    assert!(!draws_unicode(&[], &[], 2), "the star is too wide");
    assert!(!draws_unicode(&[], &[("LANG", "C")], 1), "the locale is not UTF-8");
    assert!(!draws_unicode(&["--ascii"], &[], 1));
    for term in ["linux", "vt100", "vt220"] {
        assert!(!draws_unicode(&[], &[("TERM", term)], 1), "{term} has few glyphs");
    }
}

#[test]
fn the_screen_does_not_wait_for_a_terminal_that_reports_nothing() {
    let fake = FakeAgent::new(hashicorp);
    let arguments = ["--addr", fake.address.as_str()];
    let launch = Launch { arguments: &arguments, environment: &[], star_width: 0, directory: &std::env::temp_dir() };
    let mut console = launch.run();
    console.wait_for_text("Overview");
    console.press("2");
    console.wait_for_text("[2 Members");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn late_replies_of_the_terminal_are_no_keys() {
    let fake = FakeAgent::new(|request| match request.token.as_deref() {
        Some("my-secret") => hashicorp(request),
        _ => status(403, "Permission denied"),
    });
    let arguments = ["--addr", fake.address.as_str()];
    let launch = Launch { arguments: &arguments, environment: &[], star_width: 0, directory: &std::env::temp_dir() };
    let mut console = launch.run();
    console.wait_for_text("Token (not shown");
    console.press("my-\x1b]11;rgb:1e1e/1e1e/1e1e\x1b\\secret\r");
    console.wait_for_text("srv-1");
    console.press("2\x1b]11;rgb:1e1e/");
    console.wait_for_text("[2 Members");
    // The position shows that ★ is wide, so the screen changes to ASCII.
    console.press("1e1e/1e1e\x1b\\\x1b[1;3R");
    console.wait_until("ASCII", |screen| screen.contents().contains("[2 Members") && screen.contents().is_ascii());
    assert!(!console.contents().contains("1e1e"), "{}", console.contents());
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn terminal_without_a_size_gets_80x24() {
    let fake = FakeAgent::new(hashicorp);
    let arguments = ["--addr", fake.address.as_str()];
    let start = Launch { arguments: &arguments, environment: &[], star_width: 1, directory: &std::env::temp_dir() };
    let mut console = start.run_in_shell(r#"stty rows 0 cols 0; exec "$@""#);
    console.wait_for_text("srv-1");
    console.wait_until("the footer", |screen| {
        screen.contents().lines().nth(23).is_some_and(|line| line.contains("q quit"))
    });
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

/// Runs the program without a terminal; its exit code and output. In a simulation, the process is simulated too.
pub(crate) fn run_without_terminal(environment: &[(&str, &str)], arguments: &[&str]) -> (Option<i32>, String) {
    if is_simulated() {
        let (code, text) = simulated_verb::run(environment, arguments);
        return (Some(code.into()), text);
    }
    let mut command = Command::new(PROGRAM);
    command.args(arguments).env_clear().envs(environment.iter().copied()).stdin(Stdio::null());
    let output = command.output().expect("it runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn missing_terminal_is_reported() {
    let (code, text) = run_without_terminal(&[("TERM", "xterm")], &[]);
    assert_eq!(
        (code, text.as_str()),
        (Some(1), "console: standard input or output is not a terminal; use `console status` in scripts\n")
    );
    for (term, why) in [("", "TERM is not set"), ("dumb", "TERM=dumb cannot draw a screen")] {
        let environment = [("TERM", term)];
        let directory = std::env::temp_dir();
        let mut console =
            Launch { arguments: &[], environment: &environment, star_width: 1, directory: &directory }.run();
        assert_eq!(console.wait_for_exit(), 1);
        console.wait_for_text(why);
    }
}

#[test]
fn informational_flags_need_no_terminal() {
    let (code, text) = run_without_terminal(&[], &["--version"]);
    assert_eq!((code, text.starts_with("console 0.")), (Some(0), true), "{text}");
    let (code, text) = run_without_terminal(&[], &["--help"]);
    assert_eq!((code, text.contains("--addr HOST:PORT")), (Some(0), true), "{text}");
    let (code, text) = run_without_terminal(&[], &["--adr", "x"]);
    assert_eq!((code, text.as_str()), (Some(1), "console: unknown flag --adr; see console open --help\n"));
}

#[test]
fn demo_rejects_an_agent_address() {
    let (code, text) = run_without_terminal(&[("TERM", "xterm")], &["demo", "--addr", "127.0.0.1:1"]);
    assert_eq!((code, text.starts_with("console: --addr cannot be used with demo")), (Some(1), true), "{text}");
}

#[test]
fn status_and_impact_return_exit_codes() {
    let fake = FakeAgent::new(hashicorp);
    let (code, text) = run_without_terminal(&[], &["status", "-addr", &fake.address]);
    // The token cannot read the Raft configuration or the members, so the verdict is unclear.
    assert_eq!((code, text.starts_with("quorum  unclear: the voters are unknown")), (Some(2), true), "{text}");
    let (_, text) = run_without_terminal(&[], &["status", "--json", "-addr", &fake.address]);
    assert!(text.contains("\"Voters\": null") && text.contains("\"Members\": null"), "{text}");
    let (code, text) = run_without_terminal(&[], &["impact", "srv-9", "-addr", &fake.address]);
    assert_eq!((code, text.contains("the nodes are unknown")), (Some(1), true), "{text}");
    let (code, text) = run_without_terminal(&[], &["impact"]);
    assert_eq!((code, text.contains("needs the name")), (Some(1), true), "{text}");
    let (code, text) = run_without_terminal(&[], &["status", "--addr=127.0.0.1:1"]);
    assert_eq!((code, text.contains("refused the connection")), (Some(1), true), "{text}");
}

/// Toggles the node maintenance of a HashiCorp agent, which logs it.
fn put_maintenance(address: &str, on: bool) {
    let mut stream = std::net::TcpStream::connect(address).expect("a connection");
    stream.set_read_timeout(Some(PATIENCE)).expect("a time-out");
    let request = format!(
        "PUT /v1/agent/maintenance?enable={on} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).expect("it takes the request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[test]
#[ignore = "needs a real Consul"]
fn real_consul_agent_is_shown() {
    let program = std::env::var_os("QUORATE_REAL_CONSUL").expect("QUORATE_REAL_CONSUL is the path of a real Consul");
    let id = std::process::id();
    let ip = format!("127.77.{}.{}", id / 250 % 250, 1 + id % 250);
    let http = format!("{ip}:8500");
    let mut consul = Command::new(program)
        .args(["agent", "-dev", "-node=srv-1", "-log-level=info", &format!("-bind={ip}"), &format!("-client={ip}")])
        .arg("-hcl=disable_update_check = true")
        .stdout(Stdio::null())
        .spawn()
        .expect("consul");
    let outcome = std::panic::catch_unwind(|| {
        let mut console = console(&["--addr", &http]);
        console.wait_for_text("Consul 1.8.7");
        console.wait_for_text("★ srv-1 leads term 2");
        console.wait_for_text("QUORUM OK");
        let (code, text) = run_without_terminal(&[], &["status", "--json", "--addr", &http]);
        assert_eq!((code, text.contains("\"Leader\": \"srv-1\"")), (Some(0), true), "{text}");
        console.press("2");
        console.wait_for_text(&format!("{ip}:8301"));
        console.press("5l");
        // The agent may not log anything for a while, so the test causes log lines until one appears.
        for attempt in 0..15 {
            if console.shows_within("maintenance mode", Duration::from_secs(2)) {
                break;
            }
            put_maintenance(&http, attempt % 2 == 0);
        }
        console.wait_for_text("maintenance mode");
        press_every_key(&console);
        console.press("q");
        assert_eq!(console.wait_for_exit(), 0);
        console.wait_for_text(&format!("console closed; the agent at {http} keeps running"));
    });
    consul.kill().expect("it is killed");
    consul.wait().expect("its end");
    outcome.expect("the screens");
}

#[test]
fn contexts_of_the_configuration_are_opened_and_changed() {
    let lab = FakeAgent::new(hashicorp);
    let prod = FakeAgent::new(hashicorp);
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("console.toml");
    let token = directory.path().join("token");
    std::fs::write(&token, "secret").expect("write the token");
    let text = format!(
        "[contexts.lab]\naddresses = [\"{}\"]\n[contexts.prod]\naddresses = [\"{}\"]\nread_only = true\ntoken_file = {:?}\n",
        lab.address, prod.address, token
    );
    std::fs::write(&file, text).expect("write the configuration");
    let file = file.to_string_lossy();
    let mut console = console(&["--config", &file, "--context", "lab"]);
    console.wait_for_text(&format!("lab: dc1 ▸ srv-1 {}", lab.address));
    for (keys, typed) in [(":", ":"), ("con", ":con"), ("tex", ":contex"), ("t p", ":context p")] {
        console.press(keys);
        console.wait_for_text(&format!("│ {typed}"));
    }
    console.press("\r");
    console.wait_for_text(&format!("prod: dc1 ▸ srv-1 {}", prod.address));
    console.wait_for_text("ro  ");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
    let (code, text) = run_without_terminal(&[], &["status", "--config", &file, "--context", "x"]);
    assert_eq!((code, text.as_str()), (Some(1), "console: there is no context \"x\"; there are lab, prod\n"));
}

#[test]
fn bad_configuration_is_reported_with_its_line() {
    let fake = FakeAgent::new(hashicorp);
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("console.toml");
    std::fs::write(&file, "[keys]\nF5 = \"fly\"\n").expect("write the configuration");
    let mut console = console(&["--config", &file.to_string_lossy(), "--addr", &fake.address]);
    let backups = directory.path().join("backups").display().to_string();
    for verb in [&["status"][..], &["backup", &backups]] {
        let flags = ["--config", &file.to_string_lossy(), "--addr", &fake.address];
        let (code, text) = run_without_terminal(&[], &[verb, &flags].concat());
        assert_eq!((code, text.lines().count()), (Some(1), 1), "{text}");
        assert!(text.contains("console.toml: line 2"), "{text}");
    }
    console.wait_for_text("line 2: \"fly\" is no command");
    console.wait_for_text("ro  ");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}
