//! Plans of keys: their transactions on a whole agent.

use std::ops::ControlFlow;
use std::sync::Arc;

use agent_simulator::simulate;
use console_client::jobs::forecast;
use console_client::plan::job;
use console_plan::journal::Journal;
use console_platform::executor::Executor;
use console_ui::messages::forecast::{Change, Forecast};
use console_ui::messages::key_plan::{Intent, PlanEvent, PlanRequest, Proposal, Record};
use serde_json::json;
use shared_client::Settings;

use crate::dev_agent::{DevAgent, TOKEN};

pub(crate) fn settings(address: &str) -> Settings {
    Settings { address: address.to_owned(), token: Some(TOKEN.into()), ..Settings::default() }
}

pub(crate) async fn proposal(settings: &Settings, request: PlanRequest) -> Result<Arc<Proposal>, String> {
    match forecast::read(settings, &Change::Keys(request)).await {
        Forecast::Keys(proposal) => proposal,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn propose(address: &str, intent: Intent, earlier: Option<Journal>) -> Result<Arc<Proposal>, String> {
    let earlier = earlier.map(|journal| Arc::new(Record { journal, ..Record::default() }));
    Executor::new().expect("a runtime").block_on(proposal(&settings(address), PlanRequest { intent, earlier }))
}

/// Applies at most this many transactions. Returns the journal and the outcome.
pub(crate) fn run(address: &str, proposal: &Proposal, transactions: usize) -> (Journal, String) {
    let mut progress = |journal: &Journal| {
        if journal.transactions() < transactions { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let event = Executor::new().expect("a runtime").block_on(job::run(&settings(address), proposal, &mut progress));
    let PlanEvent::Ended { journal, outcome } = event else { panic!("{event:?}") };
    (*journal, outcome.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("\n"))
}

fn moving(from: &str, to: &str) -> Intent {
    Intent::Copy { from: from.into(), to: to.into(), removes: true }
}

fn count(agent: &DevAgent, folder: &str) -> usize {
    agent.get(&format!("kv/{folder}?keys=1")).and_then(|keys| Some(keys.as_array()?.len())).unwrap_or(0)
}

#[test]
fn interrupted_move_has_each_key_once_and_its_repetition_does_only_the_rest() {
    simulate!();
    let agent = DevAgent::start("");
    let set = |at| json!({"KV": {"Verb": "set", "Key": format!("old/{at}"), "Value": "eA=="}});
    agent.put("txn", &json!((0..100).map(set).collect::<Vec<_>>()).to_string());
    let address = &agent.address;
    let (journal, text) = run(address, &propose(address, moving("old/", "new/"), None).expect("a plan"), 1);
    assert!(text.contains("changes applied: 84 of 200; transactions: 1."), "{text}");
    assert_eq!([count(&agent, "old/"), count(&agent, "new/")], [58, 42]);
    // Another program has already created one of the copies.
    agent.put("kv/new/99", "x");
    let (journal, text) = run(address, &propose(address, moving("old/", "new/"), Some(journal)).expect("a plan"), 9);
    assert_eq!(text, "keys created: 57, changed: 0, deleted: 58; transactions: 2");
    run(address, &propose(address, Intent::Undo, Some(journal)).expect("a plan"), 9);
    assert_eq!([count(&agent, "old/"), count(&agent, "new/")], [100, 1]);
}

#[test]
fn the_trash_has_the_transactions_of_a_plan_as_one_deletion() {
    simulate!();
    let agent = DevAgent::start("");
    let set = |at| json!({"KV": {"Verb": "set", "Key": format!("old/{}/{at}", at % 3), "Value": "eA=="}});
    agent.put("txn", &json!((0..100).map(set).collect::<Vec<_>>()).to_string());
    let planned = propose(&agent.address, Intent::Delete(vec!["old/".into()]), None).expect("a plan");
    assert!(run(&agent.address, &planned, 9).1.ends_with("deleted: 100; transactions: 2"));
    agent.put("kv-restore/old/?recurse=true", "");
    assert_eq!(count(&agent, "old/"), 100);
}

#[test]
fn value_that_fits_into_no_transaction_is_moved_and_moved_back() {
    simulate!();
    let agent = DevAgent::start("");
    let large = "x".repeat(512 << 10);
    agent.put("kv/old", &large);
    let address = &agent.address;
    let (journal, _) = run(address, &propose(address, moving("old", "new"), None).expect("a plan"), 9);
    assert!(agent.value("old").is_none() && agent.value("new").as_ref() == Some(&large));
    run(address, &propose(address, Intent::Undo, Some(journal)).expect("a plan"), 9);
    assert!(agent.value("new").is_none() && agent.value("old") == Some(large));
}

#[test]
fn move_neither_overwrites_nor_takes_a_lock_nor_revives_a_deleted_key() {
    simulate!();
    let agent = DevAgent::start("");
    for key in ["a/b/x", "a/b/b/x", "lock", "gone"] {
        agent.put(&format!("kv/{key}"), "same");
    }
    let session = agent.put("session/create", "{}");
    agent.put(&format!("kv/lock?acquire={}", session["ID"].as_str().expect("an ID")), "held");
    for (from, to, cause) in [
        ("a/b/", "a/", "a/b/x exists already"),
        ("gone", "lock", "lock exists already"),
        ("lock", "free", "a session holds lock"),
        ("gone", "a/../b", "cannot address"),
    ] {
        let why = propose(&agent.address, moving(from, to), None).expect_err(cause);
        assert!(why.contains(cause), "{why}");
    }
    let planned = propose(&agent.address, moving("gone", "back"), None).expect("a plan");
    agent.put("txn", r#"[{"KV": {"Verb": "delete", "Key": "gone"}}]"#);
    assert_eq!(run(&agent.address, &planned, 9).1, "nothing was changed: somebody else has changed gone meanwhile");
    assert_eq!(agent.value("back"), None);
}
