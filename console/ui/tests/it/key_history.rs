//! The history of keys on screen, and restores from it.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows, t};
use console_ui::messages::forecast::{Change, Forecast};
use console_ui::messages::key_plan::{HistoryRestore, Intent, PlanEvent, Proposal};
use console_ui::messages::key_query::{BulkWrite, Origin, Query, Reply, Selection};
use console_ui::messages::{Effect, Msg};
use console_ui::update::{refresh_derived, update};
use shared_api::kv_history::{Author, History, Operation, Prefix, Version};
use shared_cluster::mark::Mark;

use crate::plans::{offer, proposal_of, requested};
use crate::screens::check;

fn pending(scenario: &mut Scenario) -> Query {
    refresh_derived(&mut scenario.model);
    scenario.model.cluster.private.keys.reading.clone().expect("a query").query
}

/// Answers the pending query.
pub(crate) fn reply(scenario: &mut Scenario, reply: Reply) {
    let msg = Msg::Replied { at: t(61_000), query: pending(scenario), reply };
    assert!(serde_json::to_string(&msg).is_err(), "it could be recorded");
    update(&mut scenario.model, msg);
}

fn version(index: u64, author: &str, value: &'static str) -> Version {
    Version {
        key: "app/web.json".into(),
        index,
        time: Some(t(index.cast_signed() * 100)),
        operation: Operation::Set,
        value: value.into(),
        author: Some(Author { accessor_id: fixture::IDS[0].into(), description: author.into() }),
        keys: 1,
        ..Version::default()
    }
}

fn history(versions: Vec<Version>) -> Reply {
    let prefixes = vec![Prefix { prefix: "app/".into(), since_time: t(0), ..Prefix::default() }];
    Reply::History(History { prefixes, total: versions.len(), versions, ..History::default() })
}

fn deleted_tree() -> Scenario {
    let mut scenario = fixture::three();
    scenario.press("8 H");
    let deletion = Version {
        key: "app/users/9999".into(),
        operation: Operation::DeleteTree,
        deleted: true,
        keys: 10_000,
        ..version(412, "cleanup job", "")
    };
    reply(&mut scenario, history(vec![deletion, version(300, "deploy", r#"{"port": 81, "tls": true}"#)]));
    scenario
}

fn preview(updated: usize) -> Proposal {
    let names: Vec<String> = (0..10_000).map(|number| format!("app/users/{number:04}")).collect();
    let change = |(at, name): (usize, _)| (name, (at < updated).then_some("new"), Some("old"));
    let mut proposal = proposal_of(&names.iter().map(String::as_str).enumerate().map(change).collect::<Vec<_>>());
    proposal.restore =
        Some(HistoryRestore { keys: Selection::prefix("app/users/"), to_index: 411, preview_index: 412 });
    proposal
}

fn previewed() -> Scenario {
    let mut scenario = deleted_tree();
    scenario.press("U");
    let write = BulkWrite { folder: String::new(), index: 412, last_key: "app/users/9999".into(), keys: 10_000 };
    assert_eq!(requested(&mut scenario).intent, Intent::Restore(Origin::Write { write, to_index: 411 }));
    assert_eq!(scenario.press("y"), [], "the preview has not arrived");
    offer(&mut scenario, Ok(preview(0)));
    scenario
}

fn restored() -> Scenario {
    let mut scenario = previewed();
    let [Effect::Apply { proposal, .. }] = &scenario.press("y")[..] else { panic!("no plan") };
    let outcome = vec![(Mark::Good, "keys created: 10,000, changed: 0, deleted: 0; transactions: 1".into())];
    let event = PlanEvent::Ended { journal: Box::new(proposal.journal.clone()), outcome };
    update(&mut scenario.model, Msg::Plan { at: t(62_000), event });
    scenario
}

fn versions() -> Scenario {
    let mut scenario = deleted_tree();
    scenario.press("j enter");
    let newest = version(300, "deploy", r#"{"port": 81, "tls": true}"#);
    let older = Version { flags: 7, ..version(200, "a\x1b[2Jb", r#"{"port": 80, "tls": true}"#) };
    reply(&mut scenario, history(vec![newest, older, Version { purged: true, ..version(100, "", "") }]));
    scenario
}

#[test]
fn deleted_tree_and_its_restore_fit_every_size() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("deleted_tree", deleted_tree, &["g"], size);
        check("restore_preview", previewed, &["tab"], size);
        check("key_versions", versions, &["enter"], size);
    }
    check("restored", restored, &["esc"], (80, 24));
}

#[test]
fn restore_that_ends_before_the_next_frame_is_followed_by_a_new_read() {
    let effects = refresh_derived(&mut restored().model);
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Query { .. })), "{effects:?}");
}

#[test]
fn version_is_restored_alone_and_never_compared_with_a_purged_one() {
    let mut scenario = versions();
    scenario.press("j");
    assert_hides(&mut scenario, &["+ {"]);
    scenario.press("R");
    assert_eq!(
        requested(&mut scenario).intent,
        Intent::Restore(Origin::Version { key: "app/web.json".into(), to_index: 200 })
    );
    offer(&mut scenario, Err("it is locked".into()));
    assert_shows(&mut scenario, &["it is locked", "Restore (locked)"]);
    assert_eq!(scenario.press("y"), []);
    scenario.press("esc esc");
    assert_shows(&mut scenario, &["Latest writes", "cleanup job"]);
}

#[test]
fn keys_deleted_one_by_one_are_restored_with_their_recorded_folder() {
    let deletion = |index, key: &str| Version {
        key: key.into(),
        operation: Operation::Delete,
        deleted: true,
        ..version(index, "cleanup job", "")
    };
    let folder = |prefix: &str| Intent::Restore(Origin::Folder { prefix: prefix.into(), to_index: 410 });
    let mut scenario = fixture::three();
    scenario.press("8 H");
    reply(&mut scenario, history(vec![deletion(412, "app/users/b"), deletion(411, "app/users/a")]));
    scenario.press("j");
    assert_shows(&mut scenario, &["F restores the whole folder"]);
    scenario.press("F");
    assert_eq!(requested(&mut scenario).intent, folder("app/"));
    scenario.press("esc enter");
    reply(&mut scenario, history(vec![deletion(411, "app/users/a")]));
    scenario.press("F");
    assert_eq!(requested(&mut scenario).intent, folder("app/users/"));
}

#[test]
fn preview_of_a_cancelled_dialog_does_not_unlock_the_next_one() {
    let mut scenario = deleted_tree();
    scenario.press("U");
    let change = Change::Keys(requested(&mut scenario));
    scenario.press("esc j R tab");
    let forecast = Box::new(Forecast::Keys(Ok(preview(0).into())));
    update(&mut scenario.model, Msg::Forecast { change, forecast });
    assert_eq!(scenario.press("y"), []);
}

#[test]
fn overwriting_several_keys_needs_their_number() {
    let mut scenario = deleted_tree();
    scenario.press("U");
    offer(&mut scenario, Ok(preview(12)));
    assert_eq!(scenario.press("y bs"), []);
    assert_eq!(scenario.press("1 2 enter").len(), 1);
}

#[test]
fn past_and_read_only_mode_restore_nothing() {
    assert_shows(&mut versions(), &["R restore", "U undo"]);
    assert_hides(&mut versions().read_only(), &["R restore", "U undo"]);
    let mut scenario = versions();
    scenario.press("[");
    assert_hides(&mut scenario, &["R restore", "web.json", "deploy"]);
}
