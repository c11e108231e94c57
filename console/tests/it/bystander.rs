//! The token never arrives at a bystander: a program that listens at the address of a member, or at a similar one.
//!
//! Commands and verbs come from the console's own tables, so a new one is covered.

#![expect(clippy::disallowed_methods, reason = "a request that must not be sent can only be waited for")]

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use agent_launcher::{Agent, scratch};
use console_fixture as fixture;
use console_ui::keymap::commands::{self, Run};
use console_ui::messages::Action;
use tempfile::TempDir;

use crate::dev_agent::{DevAgent, GOSSIP_KEY, TOKEN};
use crate::pseudo_terminal::{Console, Launch, PROGRAM, eventually};

const CLIENT: &str = "far-client";
const SERVER: &str = "far-server";
/// The name of a service that runs on the client.
const SERVICE: &str = "billing";
/// Each member with the last byte of its IP address. Typing one of [`DIGITS`] after that byte gives the address of
/// another bystander.
const MEMBERS: [(&str, &str); 2] = [(CLIENT, "1"), (SERVER, "2")];
const DIGITS: &str = "23";
/// A pause that is longer than the console waits before it probes a typed address.
const TYPING_PAUSE: Duration = Duration::from_millis(600);
/// A verb that is still running after this time shows a screen, records, or waits for an answer, and is stopped.
const VERB_LIMIT: Duration = Duration::from_secs(8);
const ADDRESS_FIELD: &str = "HTTP address of its agent";
const WITHHELD: &str = "Your token is withheld";
const QUESTION: &str = "May the console send your token";
const CTRL_T: &str = "\x14";
const CTRL_X: &str = "\x18";
const BACK_TAB: &str = "\x1b[Z";
const LEFT: &str = "\x1b[D";

/// One agent that the console is given, and two members whose HTTP ports belong to bystanders.
struct Bystanders {
    agent: DevAgent,
    members: Vec<(Agent, TempDir)>,
    /// The first three bytes of the members' addresses.
    network: String,
    /// The address and the first line of each request with the token.
    arrivals: Arc<Mutex<BTreeSet<String>>>,
}

impl Bystanders {
    fn start() -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(100);
        // The launcher's addresses stay below 127.100 until a process has started 254 agents.
        let network = format!("127.{}.{}", NEXT.fetch_add(1, Ordering::Relaxed), std::process::id() % 250);
        let mut cluster = Self { agent: DevAgent::start(""), members: Vec::new(), network, arrivals: Arc::default() };
        // The members' addresses are on loopback, where the real `ssh` would reach the sshd of this machine.
        let ssh = cluster.agent.directory.path().join("ssh");
        std::os::unix::fs::symlink("/bin/false", ssh).expect("a link");
        for (node, byte) in MEMBERS {
            (0..=DIGITS.len()).for_each(|typed| cluster.listen(&format!("{byte}{}", &DIGITS[..typed])));
            cluster.join(node, byte);
        }
        eventually("the service is registered", || {
            cluster.agent.get(&format!("catalog/service/{SERVICE}")).is_some_and(|it| it[0].is_object())
        });
        eventually("the server has joined", || {
            cluster.agent.get("operator/raft/configuration").is_some_and(|it| it["Servers"][1].is_object())
        });
        cluster
    }

    fn address(&self, byte: &str) -> String {
        format!("{}.{byte}:8500", self.network)
    }

    fn listen(&self, byte: &str) {
        let listener = TcpListener::bind(self.address(byte)).expect("an address of this test");
        let arrivals = self.arrivals.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let arrivals = arrivals.clone();
                std::thread::spawn(move || refuse(&stream, &arrivals));
            }
        });
    }

    fn join(&mut self, node: &str, byte: &str) {
        let ip = format!("{}.{byte}", self.network);
        let role = if node == SERVER { "server = true".into() } else { format!(r#"service {{ name = "{SERVICE}" }}"#) };
        let acl = format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ default = "{TOKEN}" }} }}"#);
        let dir = scratch();
        let data_dir = format!("-data-dir={}", dir.path().join("data").display());
        let mut arguments = vec!["-node", node, &data_dir, "-encrypt", GOSSIP_KEY];
        arguments.extend(["-retry-join", shared_api::address::host(&self.agent.address)]);
        arguments.extend(["-hcl", "ports { http = -1 }", "-hcl", &acl, "-hcl", &role]);
        self.members.push((Agent::launch_at(ip, None, dir.path(), &arguments), dir));
    }

    fn launch(&self, arguments: &[&str]) -> Console {
        let directory = self.agent.directory.path();
        let path = format!("{}:/usr/bin:/bin", directory.display());
        let environment = &[
            ("CONSUL_HTTP_ADDR", self.agent.address.as_str()),
            ("CONSUL_HTTP_TOKEN", TOKEN),
            ("HOME", directory.to_str().expect("a plain path")),
            ("EDITOR", "/bin/true"),
            ("PATH", &path),
        ];
        Launch { arguments, environment, star_width: 1, directory }.run()
    }

    fn screen(&self, flags: &[&str]) -> Console {
        let console = self.launch(flags);
        console.wait_for_text(SERVER);
        console
    }

    fn forget_answers(&self) {
        let _ = std::fs::remove_file(self.agent.directory.path().join(".local/state/quorate/consent.json"));
    }

    /// Removes the requests that have reached a bystander with the token, and returns them labelled with `cause`.
    fn leaks(&self, cause: &str) -> Vec<String> {
        let arrivals = std::mem::take(&mut *self.arrivals.lock().expect("no thread panicked"));
        arrivals.into_iter().map(|arrival| format!("{cause}: {arrival}")).collect()
    }

    /// Types into the address of the open dialog, key by key, and returns the result.
    fn type_address(&self, console: &Console, place: &str) -> String {
        let mut byte = MEMBERS[usize::from(place == SERVER)].1.to_owned();
        if place == SERVICE {
            // Wait for the forecast. For the last instance of a service, it moves the focus to the first button, where
            // the other dialogs have it.
            console.wait_until_gone("reading what this affects");
        }
        console.press(BACK_TAB);
        console.press(&LEFT.repeat(":8500".len()));
        for digit in DIGITS.chars() {
            byte.push(digit);
            console.press(&digit.to_string());
            console.wait_for_text(&format!("{ADDRESS_FIELD}  {}.{byte}", self.network));
            sleep(TYPING_PAUSE);
        }
        self.address(&byte)
    }
}

/// Answers one request as an agent that denies it.
fn refuse(mut stream: &TcpStream, arrivals: &Mutex<BTreeSet<String>>) {
    let head: Vec<String> =
        BufReader::new(stream).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
    if head.iter().any(|line| line.contains(TOKEN)) {
        let address = stream.local_addr().expect("a bound socket");
        arrivals.lock().expect("no thread panicked").insert(format!("{address} {}", head[0]));
    }
    let _ = stream.write_all(b"HTTP/1.1 403 X\r\nconnection: close\r\ncontent-length: 17\r\n\r\nPermission denied");
}

/// Runs a command of the palette.
fn run(console: &Console, command: &str) {
    console.press(&format!(":{command}"));
    console.wait_for_text(&format!(":{command}▏"));
    // Overview may name a member before the list of members has arrived.
    if command.starts_with("goto ") {
        console.wait_until_gone("no command matches");
    }
    console.press("\r");
    console.wait_until_gone(&format!(":{command}▏"));
}

/// Selects a member, or the instance of the service.
fn select(console: &Console, place: &str) {
    if place == SERVICE {
        console.press("4");
        console.wait_for_text(SERVICE);
    }
    run(console, &format!("goto {place}"));
    if place == SERVICE {
        console.wait_for_text(CLIENT);
        console.press("\t");
        console.wait_for_text("X deregister");
    }
}

#[track_caller]
fn assert_none(leaks: &[String]) {
    assert!(leaks.is_empty(), "the token arrived at a bystander:\n{}", leaks.join("\n"));
}

/// Runs each command of the palette with this row selected. Each gets a new console, because a command may leave a
/// dialog or a filter open, or the screen in the past.
fn check_every_command(place: &str) {
    let cluster = Bystanders::start();
    let mut leaks = Vec::new();
    let mut typed = 0;
    for command in commands::all(&fixture::three().model) {
        // Skip `Discover` with the token, which is the operator's consent to send it, and the commands that end the
        // screen.
        if let Run::Action(Action::Discover { with_token: true } | Action::Quit | Action::Close | Action::Suspend) =
            command.run
        {
            continue;
        }
        let console = cluster.screen(&[]);
        select(&console, place);
        let takes_name = matches!(command.run, Run::Ask(question) if !question.usage().is_empty());
        let argument = if takes_name { SERVICE } else { "" };
        run(&console, format!("{} {argument}", command.name).trim_end());
        sleep(TYPING_PAUSE);
        if console.contents().contains(QUESTION) {
            console.wait_until_readable();
            console.press(CTRL_X);
            sleep(TYPING_PAUSE);
        }
        if console.contents().contains(ADDRESS_FIELD) {
            cluster.type_address(&console, place);
            typed += 1;
        }
        drop(console);
        cluster.forget_answers();
        leaks.extend(cluster.leaks(&format!(":{} on {place}", command.name)));
    }
    assert_none(&leaks);
    assert!(typed > 0, "no dialog had an address");
}

#[test]
#[ignore = "slow sweep"]
fn no_command_on_a_client_sends_the_token_to_a_bystander() {
    check_every_command(CLIENT);
}

#[test]
#[ignore = "slow sweep"]
fn no_command_on_a_server_sends_the_token_to_a_bystander() {
    check_every_command(SERVER);
}

#[test]
#[ignore = "slow sweep"]
fn no_command_on_an_instance_sends_the_token_to_a_bystander() {
    check_every_command(SERVICE);
}

#[test]
#[ignore = "slow sweep"]
fn no_verb_sends_the_token_to_a_bystander() {
    let cluster = Bystanders::start();
    let mut leaks = Vec::new();
    // `demo` and `agent` are skipped, because they start agents and connect to no given one.
    for verb in console_verbs::cli::verbs().filter(|verb| !["demo", "agent"].contains(&verb.name)) {
        let arguments: &[&str] = match verb.arguments {
            _ if verb.name == "migrate" => &[
                "--to=consul",
                "--stop=true",
                "--copy=true {file}",
                "--start=true",
                "--undo-start=true",
                "--undo-stop=true",
            ],
            "" => &[],
            "KIND" => &["members"],
            "NODE..." | "[NODE...]" => &[SERVER],
            "ACCESSOR WHAT" => &["anonymous", "key:read", "a"],
            _ => &[SERVICE],
        };
        let words: Vec<&str> = std::iter::once(verb.name).chain(arguments.iter().copied()).collect();
        let mut console = cluster.launch(&words);
        let end = Instant::now() + VERB_LIMIT;
        while Instant::now() < end && matches!(console.child.try_wait(), Ok(None)) {
            sleep(Duration::from_millis(20));
        }
        drop(console);
        leaks.extend(cluster.leaks(&format!("console {}", words.join(" "))));
    }
    assert_none(&leaks);
    let console = cluster.launch(&["discover", "--send-token"]);
    console.wait_for_text(SERVER);
    eventually("the flag sends the token", || !cluster.leaks("").is_empty());
}

#[test]
fn a_typed_address_gets_the_token_only_when_it_is_accepted() {
    let cluster = Bystanders::start();
    for (flags, key) in [(&[][..], "M"), (&["--no-discover"], "L")] {
        let console = cluster.screen(flags);
        select(&console, CLIENT);
        console.press(key);
        // The second console remembers the refusal.
        if key == "M" {
            console.wait_for_text(QUESTION);
            console.wait_until_readable();
            console.press(CTRL_X);
        }
        console.wait_for_text(ADDRESS_FIELD);
        sleep(TYPING_PAUSE);
        let address = cluster.type_address(&console, CLIENT);
        assert_none(&cluster.leaks(key));
        console.wait_for_text(&format!("{WITHHELD}. ctrl-t sends it to {address}"));
        console.wait_until_readable();
        console.press(CTRL_T);
        console.wait_for_text("the token lacks");
        assert_eq!(cluster.leaks(key), [format!("{key}: {address} GET /v1/agent/self HTTP/1.1")]);
    }
}

#[test]
fn members_get_the_token_only_after_the_consent_which_is_remembered() {
    let mut cluster = Bystanders::start();
    let has_arrived = || cluster.leaks("").iter().any(|arrival| arrival.contains("GET /v1/agent/self"));
    let open = |place, key| {
        let console = cluster.screen(&[]);
        select(&console, place);
        console.press(key);
        console
    };
    let consoles = [open(SERVICE, "X"), open(CLIENT, "f"), open(CLIENT, "v")];
    consoles.iter().for_each(|console| console.wait_for_text(QUESTION));
    assert_none(&cluster.leaks("before the consent"));
    consoles[0].wait_until_readable();
    consoles[0].press(CTRL_T);
    eventually("the deregistration sends the token", has_arrived);
    consoles[0].wait_for_text("the token lacks");
    drop(consoles);
    cluster.leaks("the first consoles");
    let later = open(CLIENT, "f");
    eventually("the log sends the token", has_arrived);
    drop(later);

    cluster.join("newcomer", "12");
    let console = cluster.screen(&[]);
    cluster.leaks("the console before");
    select(&console, "newcomer");
    console.press("M");
    console.wait_for_text("is new since your consent");
    assert_none(&cluster.leaks("a later member"));
    console.wait_until_readable();
    console.press(CTRL_T);
    eventually("one key sends the token", || !cluster.leaks("").is_empty());
}

#[test]
#[ignore = "needs user namespaces"]
fn ssh_offers_no_empty_password_if_the_temporary_directory_is_noexec() {
    let directory = tempfile::tempdir().expect("a directory");
    let ssh = directory.path().join("ssh");
    // OpenSSH goes on with an empty password if its helper fails.
    let script = "#!/bin/sh\n\"$SSH_ASKPASS\" \"me@jump's password: \"\necho offered an empty password >&2\n";
    std::fs::write(&ssh, script).expect("a file");
    std::fs::set_permissions(&ssh, std::fs::Permissions::from_mode(0o700)).expect("a mode");
    let script = r#"mkdir tmp && mount -t tmpfs -o noexec none tmp && TMPDIR=$PWD/tmp PATH=$PWD exec "$@""#;
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "sh", "-c", script, "sh", PROGRAM]);
    command.args(["agent", "members", "-http-addr=ssh://127.0.0.1"]).current_dir(&directory);
    let text = String::from_utf8_lossy(&command.output().expect("it runs").stderr).into_owned();
    assert!(text.contains(r#"it asks "me@jump's password: ""#), "{text}");
}
