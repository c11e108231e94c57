//! The Keys screen: folders, values, and changes that never overwrite those of somebody else.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows, t};
use console_ui::messages::change_request::Response;
use console_ui::messages::key_plan::Intent;
use console_ui::messages::polled::{Polled, SessionEntry};
use console_ui::messages::{Effect, KeyWatch, Msg};
use shared_api::kv::KvPair;
use shared_cluster::change_request::ChangeRequest;
use shared_events::{Body, LockEvent, SessionEnd, SessionEvent, SessionIdentity};

use crate::plans::{offer, proposal_of, requested};
use crate::screens::check;

const PORT_80: &[u8] = b"{\"port\": 80}\n";
const PORT_81: &[u8] = b"{\"port\": 81}\n";
const BINARY: &[u8] = b"\xff\x00";

fn send_names(scenario: &mut Scenario, folder: &str, names: &[&str]) {
    let names = names.iter().map(|name| (*name).to_owned()).collect();
    scenario.polled(61_000, Polled::Keys { folder: folder.into(), names });
}

fn send_value(scenario: &mut Scenario, key: &str, value: &[u8], modify_index: u64) {
    let pair: KvPair = KvPair {
        lock_index: 0,
        key: key.into(),
        flags: 42,
        value: value.to_vec().into(),
        session: None,
        create_index: 7,
        modify_index,
    };
    scenario.polled(61_000, Polled::KeyValue { key: key.into(), pair: Some(pair) });
}

/// The Keys screen in the folder `config/`, with the value of `config/web.json` at index 117.
pub(crate) fn store() -> Scenario {
    let mut scenario = fixture::three();
    scenario.press("8");
    send_names(&mut scenario, "", &["readme", "config/"]);
    scenario.press("enter");
    send_names(&mut scenario, "config/", &["config/web.json", "config/db/"]);
    scenario.press("j");
    scenario.tick(61_000);
    let wanted =
        KeyWatch { is_deep: false, folder: "config/".into(), key: Some("config/web.json".into()), session: None };
    assert_eq!(scenario.model.cluster.catalog_watch.keys, Some(wanted));
    send_value(&mut scenario, "config/web.json", PORT_80, 117);
    scenario
}

pub(crate) fn edited(scenario: &mut Scenario, text: &str) {
    scenario.send(Msg::Edited { at: t(62_000), result: Ok(Some(text.to_owned())) });
}

pub(crate) fn answered(scenario: &mut Scenario, effects: &[Effect], text: &str) {
    let [Effect::Send { id, .. }] = effects else { panic!("one request: {effects:?}") };
    let response = Response::Answered { status: 200, text: text.into(), warning: None };
    scenario.send(Msg::Answered { id: *id, at: t(63_000), took_us: 1_000, response });
    scenario.tick(63_000);
}

fn requests(effects: &[Effect]) -> Vec<&ChangeRequest> {
    effects
        .iter()
        .filter_map(|effect| if let Effect::Send { request, .. } = effect { Some(request) } else { None })
        .collect()
}

#[test]
fn keys_and_value_fit_every_size() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("keys", store, &["j", "enter", "E", "X"], size);
    }
}

#[test]
fn folders_open_and_close_and_values_have_three_formats() {
    let mut scenario = store();
    assert_shows(&mut scenario, &["/config/", "db/", "web.json", "\"port\": 80", "as JSON", "index 117", "flags 42"]);
    scenario.press("enter t t t");
    assert_shows(&mut scenario, &["as hex", "00000000  7b 22 70 6f 72 74"]);
    scenario.press("esc esc");
    assert_eq!(scenario.model.cluster.private.keys.folder, "");
    send_names(&mut scenario, "", &["readme", "config/"]);
    assert_shows(&mut scenario, &["readme", "a folder: enter opens it"]);
    assert!(scenario.press("/ r e a enter").is_empty());
    assert_hides(&mut scenario, &["config/"]);
}

/// A session of `web-1`, as events name it.
fn job() -> SessionIdentity {
    SessionIdentity { session_id: "5f0c11a2".into(), session: "job".into() }
}

fn send_locked_value(scenario: &mut Scenario, session: Option<&str>) {
    let pair: KvPair = KvPair {
        lock_index: 1,
        key: "config/web.json".into(),
        flags: 0,
        value: PORT_80.into(),
        session: session.map(str::to_owned),
        create_index: 7,
        modify_index: 118,
    };
    scenario.polled(61_000, Polled::KeyValue { key: pair.key.clone(), pair: Some(pair) });
    scenario.tick(61_000);
}

#[test]
fn holder_of_a_lock_and_the_reason_of_its_loss_are_shown() {
    let mut scenario = store();
    let key = || "config/web.json".to_owned();
    scenario.event(61_000, "web-1", Body::Lock(LockEvent::Acquired { key: key(), session: job() }));
    send_locked_value(&mut scenario, Some("5f0c11a2"));
    assert_shows(&mut scenario, &["locked by session 5f0c11a2 since 10:01:01"]);
    // The name of the session that holds the key is requested only once.
    let wanted =
        |scenario: &Scenario| scenario.model.cluster.catalog_watch.keys.as_ref().and_then(|keys| keys.session.clone());
    assert_eq!(wanted(&scenario).as_deref(), Some("5f0c11a2"));
    let entry = Some(SessionEntry { name: "job".into(), node: "web-1".into() });
    scenario.polled(61_000, Polled::Session { id: "5f0c11a2".into(), entry });
    scenario.tick(61_000);
    assert_eq!(wanted(&scenario), None);
    assert_shows(&mut scenario, &["locked by job on web-1 since 10:01:01", "\"port\": 80"]);
    let lost = LockEvent::Invalidated { key: key(), session: job(), deleted: false, delay_ms: 0 };
    scenario.event(62_000, "web-1", Body::Lock(lost));
    let end = SessionEvent::Ended { session: job(), cause: SessionEnd::Expired, check: None };
    scenario.event(62_000, "web-1", Body::Session(end));
    send_locked_value(&mut scenario, None);
    assert_shows(&mut scenario, &["lost by job on web-1: not renewed in time, 10:01:02"]);
    scenario.press("5 / k i n d = l o c k enter");
    assert_shows(&mut scenario, &["lock acquired: config/web.json by job", "lock lost: config/web.json by job"]);
    assert_hides(&mut scenario, &["session ended"]);
}

#[test]
fn password_is_hidden_in_every_format_and_in_the_dialog_until_it_is_uncovered() {
    let mut scenario = store();
    send_value(&mut scenario, "config/web.json", b"port = 80\nurl = pg://app:hunter2@db", 118);
    assert_shows(&mut scenario, &["port = 80", "u reveals it"]);
    for _ in ["text", "JSON", "hex", "auto"] {
        scenario.press("t");
        assert_hides(&mut scenario, &["hunter", "68 75"]);
    }
    scenario.press("u");
    assert_shows(&mut scenario, &["app:hunter2@db"]);
    scenario.press("u e");
    edited(&mut scenario, "port = 81\nurl = pg://app:hunter3@db");
    assert_shows(&mut scenario, &["+ port = 81", "+ hidden"]);
    assert_hides(&mut scenario, &["hunter"]);
    scenario.press("u");
    assert_shows(&mut scenario, &["- url = pg://app:hunter2@db", "+ url = pg://app:hunter3@db"]);
}

#[test]
fn edited_value_is_written_only_if_nobody_else_changed_it() {
    let mut scenario = store();
    let effects = scenario.press("e");
    assert_eq!(effects, [Effect::Edit { name: "web.json".into(), text: "{\"port\": 80}\n".into() }]);
    edited(&mut scenario, "{\"port\": 8080}\n");
    assert_shows(&mut scenario, &["Write   config/web.json", "- {\"port\": 80}", "+ {\"port\": 8080}"]);
    let effects = scenario.press("enter");
    let request = ChangeRequest::WriteKey {
        key: "config/web.json".into(),
        value: "{\"port\": 8080}\n".into(),
        flags: 42,
        index: 117,
    };
    assert_eq!(requests(&effects), [&request]);
    answered(&mut scenario, &effects, "false\n");
    assert_shows(&mut scenario, &["somebody else changed the key"]);
    // After the conflict, the editor gets both texts, and neither is written by accident.
    scenario.press("esc");
    send_value(&mut scenario, "config/web.json", PORT_81, 120);
    let both = "<<<<<<< your text\n{\"port\": 8080}\n=======\n{\"port\": 81}\n>>>>>>> text of the key now\n";
    assert_eq!(scenario.press("e"), [Effect::Edit { name: "web.json".into(), text: both.into() }]);
    edited(&mut scenario, &both.replace("8080", "8081"));
    assert_shows(&mut scenario, &["still has conflict markers", "Write (locked)"]);
    assert!(scenario.press("enter").is_empty());
    scenario.press("esc esc e");
    edited(&mut scenario, "{\"port\": 8081}\n");
    let effects = scenario.press("enter");
    assert!(matches!(requests(&effects)[..], [ChangeRequest::WriteKey { index: 120, .. }]), "{effects:?}");
    answered(&mut scenario, &effects, "true");
    assert_shows(&mut scenario, &["written"]);
    assert_eq!(scenario.model.cluster.private.keys.draft, None);
}

#[test]
fn text_that_could_not_be_written_is_offered_again() {
    let mut scenario = store();
    scenario.press("e");
    edited(&mut scenario, "{\"port\": 8080}\n");
    let effects = scenario.press("enter");
    let [Effect::Send { id, .. }] = effects[..] else { panic!("one request: {effects:?}") };
    let response = Response::Answered { status: 500, text: "No cluster leader".into(), warning: None };
    scenario.send(Msg::Answered { id, at: t(63_000), took_us: 1_000, response });
    scenario.press("esc");
    assert_eq!(scenario.press("e"), [Effect::Edit { name: "web.json".into(), text: "{\"port\": 8080}\n".into() }]);
    scenario.send(Msg::Edited { at: t(64_000), result: Err("there is no editor".into()) });
    scenario.press("e");
    scenario.send(Msg::Edited { at: t(65_000), result: Ok(None) });
    assert_shows(&mut scenario, &["+ {\"port\": 8080}"]);
    assert_eq!(requests(&scenario.press("enter")).len(), 1);
}

#[test]
fn invalid_json_is_edited_again() {
    let mut scenario = store();
    scenario.press("e");
    edited(&mut scenario, "{\"port\": }\n");
    assert_shows(&mut scenario, &["it was valid JSON", "[ Edit again  enter ]"]);
    for key in ["enter", "e"] {
        assert_eq!(scenario.press(key), [Effect::Edit { name: "web.json".into(), text: "{\"port\": }\n".into() }]);
        scenario.send(Msg::Edited { at: t(62_000), result: Ok(None) });
    }
    scenario.press("e");
    edited(&mut scenario, "{\"port\": 81}\n");
    assert_hides(&mut scenario, &["it was valid JSON"]);
    let effects = scenario.press("enter");
    assert!(matches!(requests(&effects)[..], [ChangeRequest::WriteKey { value, .. }] if value.as_bytes() == PORT_81));
}

#[test]
fn unchanged_text_is_not_written() {
    let mut scenario = store();
    scenario.press("e");
    scenario.send(Msg::Edited { at: t(62_000), result: Ok(None) });
    assert_shows(&mut scenario, &["the value is unchanged"]);
    assert_eq!(scenario.model.activity.dialog, None);
    scenario.press("e");
    scenario.send(Msg::Edited { at: t(62_000), result: Err("there is no editor".into()) });
    assert_shows(&mut scenario, &["there is no editor"]);
    send_value(&mut scenario, "config/web.json", BINARY, 118);
    assert!(scenario.press("e").is_empty());
    assert_shows(&mut scenario, &["is not text", "as hex"]);
}

#[test]
fn new_key_is_created_and_a_key_deleted_after_confirmation() {
    let mut scenario = store();
    scenario.press("E");
    assert_shows(&mut scenario, &["New key", "the name is missing", "Edit (locked)"]);
    scenario.type_text("new");
    assert_eq!(scenario.press("enter"), [Effect::Edit { name: "new".into(), text: String::new() }]);
    // The editor has added a final newline to the value.
    edited(&mut scenario, "value\n");
    let effects = scenario.press("enter");
    let request = ChangeRequest::WriteKey { key: "config/new".into(), value: "value".into(), flags: 0, index: 0 };
    assert_eq!(requests(&effects), [&request]);
    answered(&mut scenario, &effects, "false");
    assert_shows(&mut scenario, &["a key with this name exists already"]);
    scenario.press("esc X");
    assert!(scenario.press("enter").is_empty(), "the focus is on Cancel");
    scenario.press("X");
    assert_eq!(requested(&mut scenario).intent, Intent::Delete(vec!["config/web.json".into()]));
    offer(&mut scenario, Ok(proposal_of(&[("config/web.json", Some("{}"), None)])));
    assert_shows(&mut scenario, &["-modify-index=117"]);
    assert!(matches!(scenario.press("y")[..], [Effect::Apply { .. }]));
}

#[test]
fn frozen_screen_keeps_the_value() {
    let mut scenario = store();
    scenario.press("space");
    send_value(&mut scenario, "config/web.json", PORT_81, 118);
    assert_shows(&mut scenario, &["frozen", "\"port\": 80"]);
    scenario.press("space");
    assert_shows(&mut scenario, &["\"port\": 81"]);
}

#[test]
fn history_contains_no_keys_and_values() {
    let mut scenario = store();
    scenario.press("[");
    assert_shows(&mut scenario, &["the history contains no keys and values"]);
    assert_hides(&mut scenario, &["web.json", "port"]);
    let history = format!("{:?}", scenario.model.history);
    // The second text is the value `PORT_80` in Base64, as it would be recorded.
    assert!(!history.contains("web.json") && !history.contains("eyJwb3J0IjogODB9Cg=="), "{history}");
}
