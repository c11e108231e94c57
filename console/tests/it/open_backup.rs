//! `console --snapshot`: files of both programs, the comparison with a cluster, and restores into it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_simulator::simulate;
use console_client::history::restore;
use console_client::inquiry::backup_file;
use console_platform::executor::Executor;
use console_ui::messages::backup::{Backup, Entries, Entry, Section};
use console_ui::messages::key_plan::{Intent, Proposal};
use console_ui::messages::key_query::{Origin, Query, Reply, Selection};
use serde_json::json;

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::{FakeAgent, status};
use crate::plans::{self, propose, settings};
use crate::pseudo_terminal::console;
use crate::pty::run_without_terminal;
use crate::tasks::{close_after, confirm};

const OF_CONSUL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../agent/state/archive/src/consul-1.8.7.snap");

fn entry(key: &str, value: &str) -> (String, Entry) {
    (key.to_owned(), Entry { value: value.to_owned().into(), ..Entry::default() })
}

fn numbered_keys(count: usize) -> Entries {
    (0..count).map(|number| entry(&format!("app/{number:03}"), "saved")).collect()
}

fn ask(address: &str, query: &Query) -> Reply {
    Executor::new().expect("a runtime").block_on(restore::answer(&settings(address), query))
}

fn preview(address: &str, keys: &Entries) -> Result<Arc<Proposal>, String> {
    let backup = Arc::new(Backup { keys: keys.clone(), ..Backup::default() });
    propose(address, Intent::Restore(Origin::Backup { backup, keys: Selection::prefix("app/") }), None)
}

fn run(address: &str, preview: Result<Arc<Proposal>, String>) -> String {
    plans::run(address, &preview.expect("a plan"), usize::MAX).1
}

fn save(agent: &DevAgent) -> PathBuf {
    let path = agent.directory.path().join("saved.snap");
    std::fs::write(&path, agent.request("snapshot", None).expect("a snapshot")).expect("a file");
    path
}

#[test]
fn file_of_consul_opens_without_a_cluster() {
    assert!(!backup_file::read(Path::new(OF_CONSUL)).expect("a backup").keys.is_empty());
    let mut console = console(&["--snapshot", OF_CONSUL]);
    console.wait_for_text("no cluster: --addr compares");
    console.press("t");
    console.wait_for_text("consul/");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn damaged_and_foreign_files_are_refused_by_cause() {
    simulate!();
    let whole = std::fs::read(OF_CONSUL).expect("the file");
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().to_str().expect("UTF-8");
    for (bytes, cause) in [
        (&whole[..whole.len() / 2], "it is damaged"),
        (&whole[..whole.len() - 4], "it is truncated"),
        (br#"[{"key": "of kv export"}]"#, "it is no snapshot archive"),
        (b"", "it is no snapshot archive"),
    ] {
        std::fs::write(path, bytes).expect("a file");
        let (code, text) = run_without_terminal(&[], &["--snapshot", path]);
        assert!(code == Some(1) && text.contains(cause) && text.contains(path), "{cause}: {text}");
    }
    assert!(run_without_terminal(&[], &["config", "--snapshot", path]).1.contains("is for console open"));
}

#[test]
fn fresh_backup_equals_its_cluster_and_has_no_secret() {
    simulate!();
    let agent = DevAgent::start("");
    agent.put("kv/app/a?flags=7", "one");
    let service = json!({"Service": "web", "Port": 80, "Tags": ["v1"], "Meta": {"a": "b"}});
    agent.put("catalog/register", &json!({"Node": "far", "Address": "127.0.0.9", "Service": service}).to_string());
    let backup = backup_file::read(&save(&agent)).expect("a backup");
    for section in [Section::Keys, Section::Services, Section::Tokens] {
        let live = ask(&agent.address, &Query::Live { section, folder: String::new() });
        assert_eq!(live, Reply::Live(backup.entries(section).clone()));
    }
    let text = format!("{backup:?}");
    assert!(text.contains("policy global-management") && text.contains("tag v1") && !text.contains(TOKEN), "{text}");
}

#[test]
fn one_folder_is_restored_and_newer_keys_are_kept() {
    let agent = DevAgent::start("");
    agent.put("kv/app/a", "old");
    agent.put("kv/other", "old");
    let path = save(&agent);
    let keys = ["app/a", "app/b", "other"];
    for key in keys {
        agent.put(&format!("kv/{key}"), "new");
    }
    let console = console(&["--addr", &agent.address, "--token", TOKEN, "--snapshot", path.to_str().expect("UTF-8")]);
    console.wait_for_text("1 changed, 1 new");
    console.press("R");
    confirm(&console, "Restore  y", "y");
    close_after(&console, "changed: 1,");
    console.wait_until_gone("1 changed");
    assert_eq!(keys.map(|key| agent.value(key).expect("a value")), ["old", "new", "new"]);
}

#[test]
fn restore_obeys_the_limits_of_transactions() {
    simulate!();
    let mut keys = numbered_keys(200);
    keys.extend([entry("app/", ""), entry("app//odd", "x"), entry("app/large", &"x".repeat(512 << 10))]);
    keys.insert("app/!".into(), Entry { value: vec![0xff, 0].into(), flags: u64::MAX, ..Entry::default() });
    let small = numbered_keys(100);
    for (hcl, keys) in [("", &keys), ("limits { txn_max_req_len = 1000 kv_max_value_size = 1000 }", &small)] {
        let agent = DevAgent::start(hcl);
        let text = run(&agent.address, preview(&agent.address, keys));
        assert!(text.starts_with(&format!("keys created: {},", keys.len())), "{text}");
        assert_eq!(preview(&agent.address, keys).expect("a plan").counts.total(), 0);
    }
}

#[test]
fn lock_after_the_preview_stops_the_restore_and_refuses_the_next() {
    simulate!();
    let agent = DevAgent::start("");
    let keys = numbered_keys(200);
    agent.put("kv/app/170", "theirs");
    let planned = preview(&agent.address, &keys);
    let session = agent.put("session/create", "{}");
    agent.put(&format!("kv/app/170?acquire={}", session["ID"].as_str().expect("an ID")), "theirs");
    let text = run(&agent.address, planned);
    assert!(text.contains("has changed app/170") && text.contains("applied: 128 of 200"), "{text}");
    assert_eq!((agent.value("app/127").as_deref(), agent.value("app/128")), (Some("saved"), None));
    assert!(preview(&agent.address, &keys).is_err_and(|why| why.contains("a session holds app/170")));
}

#[test]
fn transaction_that_no_read_can_settle_is_reported_and_not_repeated() {
    simulate!();
    let empty = FakeAgent::new(|_| status(404, ""));
    let failing = FakeAgent::new(|request| status(if request.path() == "/v1/txn" { 500 } else { 403 }, ""));
    let text = run(&failing.address, preview(&empty.address, &numbered_keys(3)));
    assert!(text.contains("applied: 0 of 3, and maybe 3 more"), "{text}");
    assert_eq!(failing.request_count("/v1/txn"), 1);
}
