//! Runs `console demo` in a pseudo-terminal: nodes that are killed, paused, restarted and isolated, an election, a
//! leadership transfer, services, and recovery without a quorum.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use crate::pseudo_terminal::{Console, Launch, console, eventually};
use crate::tasks::{close_after, confirm};

/// The demo's directory.
fn directory(console: &Console) -> PathBuf {
    std::env::temp_dir().join(format!("quorate-demo-{}", console.child.process_id().expect("it runs")))
}

/// Selects the leader on the Members screen.
fn select_leader(console: &Console) {
    console.press(":goto leader");
    console.wait_for_text("▸ goto leader");
    console.press("\r");
    // The leader may have been selected before, and further keys would then arrive in a burst with this one.
    console.wait_until_gone("▸ goto leader");
    console.wait_for_text("▸★ srv-");
}

#[test]
fn demo_shows_an_election_and_removes_its_files() {
    let mut console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    console.press("2");
    console.wait_for_text("5 of 5   alive 5");
    let directory = directory(&console);
    assert_eq!(agents_with(&directory), 5);
    select_leader(&console);
    console.press("K");
    console.wait_for_text("was killed: B starts it again");
    console.press("3");
    assert_eq!(agents_with(&directory), 4);
    console.wait_for_text("2 of 3 voters up");
    // Expect two elections, or more after split votes.
    console.wait_until("a second election", |screen| {
        let contents = screen.contents();
        let count = contents.split_once("Elections ").and_then(|(_, rest)| rest.split_whitespace().next());
        count.and_then(|count| count.parse::<u32>().ok()).is_some_and(|count| count >= 2)
    });
    // Filter the event log, which has many other events.
    console.press("5/election\r");
    console.wait_for_text(", no writes for ");
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
    console.wait_for_text("console closed; the demo has ended");
    assert!(!directory.exists());
}

#[test]
fn a_demo_of_two_datacenters_switches_between_them_and_keeps_their_faults_apart() {
    let mut console = console(&["demo", "--datacenters", "2", "--datacenter", "dc2"]);
    let open = |name: &str| {
        console.press(&format!("@{name}"));
        console.wait_for_text(&format!("▸ datacenter {name}"));
        console.press("\r");
    };
    console.wait_for_text("3 of 3 voters up");
    assert_eq!(agents_with(&directory(&console)), 10);
    console.press("2");
    console.press("\t");
    console.wait_for_text("6 of 6");
    select_leader(&console);
    console.press("K");
    console.wait_for_text("was killed");
    console.wait_for_text("2 of 3 voters up");
    open("dc1");
    console.wait_for_text("3 of 3 voters up");
    open("dc2");
    console.wait_for_text("2 of 3 voters up");
    console.press("5/killed\r");
    console.wait_for_text("was killed");
    let directory = directory(&console);
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
    assert!(!directory.exists());
}

/// Waits until the guide names a node after these words, and returns it.
fn guided_node(console: &Console, words: &str) -> String {
    let named = |contents: &str| Some(contents.split_once(words)?.1.get(..5)?.to_owned());
    let node = std::cell::RefCell::new(None);
    console.wait_until(words, |screen| {
        *node.borrow_mut() = named(&screen.contents()).filter(|node| node.starts_with("srv-"));
        node.borrow().is_some()
    });
    node.into_inner().expect("it was shown")
}

#[test]
fn guide_leads_through_three_failures_and_a_drain_by_its_own_keys() {
    let console = console(&["demo"]);
    console.wait_for_text("[3 Raft]");
    for (words, key, effect) in [
        ("; K kills the leader ", "K", "was killed"),
        ("shows the gap; B starts ", "B", "was started again"),
        ("; C cuts the leader ", "C", "is isolated from all"),
        ("both sides; C reconnects ", "C", "is reconnected"),
        ("a lost quorum; K kills ", "K", "was killed"),
        ("still a quorum; K kills ", "K", "was killed"),
        ("the recovery steps; B starts ", "B", "was started again"),
        ("still missing; B starts ", "B", "was started again"),
    ] {
        let node = guided_node(&console, words);
        if words.contains("the leader") {
            console.wait_for_text(&format!("▸★ {node}"));
        }
        console.press(key);
        console.wait_for_text(&format!("{node} {effect}"));
    }
    console.wait_for_text("the demo broke payments-api on web-2; 2 lists the members");
    console.press("2");
    console.wait_for_text("payments-api fails on web-2; M shows what breaks without web-1");
    console.press("M");
    console.wait_for_text("its own agent answers");
    console.wait_for_text("payments-api has no other healthy instance");
    console.press("\x1b");
    console.wait_for_text("Done. Next: # groups");
}

/// Whether the screen shows a leader of at least this term, as in `leads term 2`.
fn leads_since(contents: &str, term: u64) -> bool {
    let terms = contents.split("leads term ").skip(1);
    terms
        .filter_map(|rest| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok())
        .any(|seen: u64| seen >= term)
}

#[test]
fn isolated_leader_is_replaced_and_rejoins() {
    let mut console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    select_leader(&console);
    console.press("C");
    console.wait_for_text("is isolated from all other nodes: C reconnects it");
    let contents = console.contents();
    let (before, _) = contents.split_once(" is isolated").expect("it was shown");
    let node = before.split_whitespace().last().expect("a name").to_owned();
    // The server counts as cut off only once the others have a leader.
    console.wait_for_text(&format!("{node} is cut off"));
    console.press(&format!("2/{node}\r"));
    console.wait_for_text("1 of 5");
    console.wait_for_text(&format!("In this demo: {node} is isolated (C)"));
    console.press("C");
    console.wait_for_text(&format!("{node} is reconnected"));
    console.press("3");
    console.wait_for_text("[3 Raft]");
    // The leader may have removed the server meanwhile, and then adds it again, so all three voters return.
    console.wait_for_text("3 of 3 voters up");
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn leadership_is_transferred_and_a_peer_removed() {
    let mut console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    select_leader(&console);
    console.press("T");
    console.wait_for_text("(•) newest log");
    console.wait_for_text("[ Transfer  y ]");
    console.wait_until_readable();
    console.press("\r");
    close_after(&console, " now, after ");
    console.press("5");
    console.wait_for_text("leadership transfer: ");
    console.press("1");
    console.wait_until("a later term", |screen| leads_since(&screen.contents(), 2));
    // Wait until the leader has led for a while: its first reports of health may differ, and a dialog then asks for
    // confirmation anew.
    let has_settled = |contents: String| (6..100).any(|seconds| contents.contains(&format!(" for {seconds}s")));
    console.wait_until("six seconds of its term", |screen| has_settled(screen.contents()));
    let peer_to_remove = || {
        console.wait_for_text("Remove (locked)");
        let contents = console.contents();
        let (_, rest) = contents.split_once("Remove from Raft   ").expect("its title");
        rest.split(':').next().expect("a name").to_owned()
    };
    // Sort the servers so that the followers come first.
    console.press("3sssg");
    console.wait_for_text("by role ▲");
    console.press("R");
    let mut node = peer_to_remove();
    // Do not remove srv-1, the agent in use: without its peer entry, it would not see what follows.
    if node == "srv-1" {
        console.press("\x1b");
        console.wait_until_gone("Remove (locked)");
        console.press("jR");
        node = peer_to_remove();
    }
    // Wait for the usual confirmation text, because right after a transfer the dialog may require another one.
    console.wait_for_text(&format!("type  {node}  to confirm"));
    console.press(&node);
    console.wait_for_text("[ Remove  enter ]");
    console.wait_until_readable();
    console.press("\r");
    console.wait_for_text("removed from Raft: 2 voters, 2 needed, 2 up");
    console.press("\x1b");
    console.wait_until_gone("[ Close  esc ]");
    console.wait_for_text("2 of 2 voters up");
    for (keys, shown) in [("++++", "Leadership  last 100ms"), ("-", "Leadership  last 1s"), ("i", "CRASH OF")] {
        console.press(keys);
        console.wait_for_text(shown);
    }
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn demo_services_are_healthy_and_maintenance_is_toggled() {
    let mut console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    let directory = directory(&console);
    console.press("4");
    for row in ["● web", "● files", "● redis", "● batch", "● payments-api", "● search-api", "● checkout"]
    {
        console.wait_for_text(row);
    }
    console.press("/files\r");
    console.wait_for_text("Services 1 of ");
    console.wait_for_text("script, every 5s, timeout 3s");
    console.press("\tM");
    console.wait_for_text("its own agent answers");
    // A typed name is required, because this is the last instance of its service.
    confirm(&console, "type  web-1  to confirm", "\x1b[200~web-1\x1b[201~");
    confirm(&console, "[ Enable  enter ]", "\r");
    close_after(&console, "files on web-1 is in maintenance: DNS no longer returns it");
    console.wait_for_text("maint");
    console.press("M");
    console.wait_for_text("its own agent answers");
    console.wait_until_readable();
    console.press("\r");
    console.wait_for_text("files on web-1 is out of maintenance");
    // SIGHUP is the signal that a closed terminal sends.
    console.signal(Signal::HUP);
    eventually("its end", || agents_with(&directory) == 0);
    eventually("its directory gone", || !directory.exists());
    console.wait_for_exit();
}

#[test]
fn recovery_saves_peers_json_without_a_quorum() {
    let directory = tempfile::tempdir().expect("a directory");
    let launch = Launch { arguments: &["demo"], environment: &[], star_width: 1, directory: directory.path() };
    let mut console = launch.run_in_shell(r#"umask 022; exec "$@""#);
    console.wait_for_text("3 of 3 voters up");
    // The agent in use belongs to srv-1, so the others are killed.
    for node in ["srv-2", "srv-3"] {
        console.press(&format!("2/\x15{node}\r"));
        console.wait_for_text(&format!("/ {node} "));
        console.wait_for_text("1 of 5");
        console.press("K");
        console.wait_for_text(&format!("{node} was killed"));
    }
    console.press("3");
    console.wait_for_text("NO QUORUM");
    console.press("o");
    console.wait_for_text("raft/peers.json");
    console.press("w");
    console.wait_for_text("saved as ");
    let text = std::fs::read_to_string(directory.path().join("peers.json")).expect("the file");
    assert_eq!((text.matches("\"id\"").count(), text.contains(":8300")), (1, true), "{text}");
    let mode = directory.path().join("peers.json").metadata().expect("the file").permissions().mode();
    assert_eq!(mode & 0o777, 0o644, "a server that runs as another user reads it");
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn node_is_paused_resumed_killed_and_restarted() {
    let console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    console.press("2/web-1\r");
    console.wait_for_text("/ web-1");
    console.wait_for_text("1 of 5");
    for (key, message) in [
        ("B", "web-1 is already running"),
        ("H", "web-1 is paused: H resumes it"),
        ("H", "web-1 was resumed"),
        ("K", "web-1 was killed"),
        ("H", "web-1 is not running: B starts it"),
        ("B", "web-1 was started again"),
    ] {
        console.press(key);
        console.wait_for_text(message);
    }
}

#[test]
fn demo_nodes_end_when_the_console_is_killed() {
    let console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    let directory = directory(&console);
    let node_count = || agents_with(&directory);
    assert_eq!(node_count(), 5);
    // Send SIGKILL directly, because `Child::kill` would first send SIGHUP.
    console.signal(Signal::KILL);
    eventually("the nodes' end", || node_count() == 0);
    eventually("its directory gone", || !directory.exists());
}

/// The number of agents with this path among their arguments. The scripts of checks contain it too.
fn agents_with(path: &Path) -> usize {
    let path = path.to_string_lossy().into_owned();
    let entries = std::fs::read_dir("/proc").expect("a list of processes").flatten();
    let lines = entries.filter_map(|entry| std::fs::read(entry.path().join("cmdline")).ok());
    let lines = lines.map(|line| String::from_utf8_lossy(&line).into_owned());
    // The child that runs a script check has its agent's arguments until it executes the script.
    let agents: BTreeSet<String> = lines.filter(|line| line.contains(&path) && line.contains("\0agent\0")).collect();
    agents.len()
}
