//! The two forms of confirmation, the keys of release 0.4.0, and what all dialogs have in common.

use std::collections::BTreeSet;
use std::path::Path;

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows, listed, t};
use console_ui::keymap::TABLE;
use console_ui::keymap::commands::{self, Run};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Action, Effect, Msg};
use console_ui::subjects::access::policies::POLICIES;
use console_ui::subjects::access::tokens::{self, TOKENS};
use serde_json::json;
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{Confirmation, OperationKind, Target, Task};

use crate::key_values::{answered, edited, store};

type Dialog = fn() -> Scenario;

const ACCESSOR: &str = "5f0c11a2-0000-4000-8000-000000000007";

fn opened(mut scenario: Scenario, keys: &str) -> Scenario {
    scenario.press(keys);
    scenario
}

fn of_client(key: &str) -> Scenario {
    let mut scenario = opened(fixture::three(), &format!("2 j j j {key}"));
    scenario.reach_directly(60_000);
    scenario
}

fn leave() -> Scenario {
    of_client("L")
}

fn drain() -> Scenario {
    of_client("M")
}

fn force_leave() -> Scenario {
    opened(fixture::three(), "2 X")
}

fn transfer() -> Scenario {
    opened(fixture::three(), "3 T")
}

fn join() -> Scenario {
    opened(fixture::three(), "2 J x")
}

fn snapshot() -> Scenario {
    opened(fixture::three(), ": s n a p s h o t enter")
}

fn write() -> Scenario {
    let mut scenario = opened(store(), "e");
    edited(&mut scenario, "{\"port\": 8080}\n");
    scenario
}

/// The list of tokens, in which the only one is selected.
fn token(in_use: &str) -> Scenario {
    let mut scenario = opened(fixture::three(), "0");
    let mut list = listed(&TOKENS, &json!([{"AccessorID": ACCESSOR, "Description": "deploy"}]));
    let Polled::List(response) = &mut list else { panic!("a list") };
    tokens::mark_in_use(response, in_use);
    scenario.polled(60_000, list);
    scenario.polled(60_000, listed(&POLICIES, &json!([])));
    scenario.model.place.focus.insert(TOKENS.screen, &TOKENS);
    opened(scenario, "g")
}

fn clone_token() -> Scenario {
    opened(token(""), "C")
}

const DIALOGS: [Dialog; 8] = [leave, drain, force_leave, transfer, join, snapshot, write, clone_token];

fn sends(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Send { .. } | Effect::Run { .. }))
}

/// Presses the keys with a pause before each. Returns the position of the key that sends the request.
fn sending_key(scenario: &mut Scenario, keys: &str) -> Option<usize> {
    keys.split(' ').position(|key| {
        scenario.tick((scenario.model.cluster.now.micros() - t(0).micros()) / 1_000 + 400);
        sends(&scenario.press(key))
    })
}

#[track_caller]
fn check_last_key_sends(dialog: Dialog, keys: &str) {
    assert_eq!(sending_key(&mut dialog(), keys), Some(keys.split(' ').count() - 1), "{keys}");
}

#[test]
fn dialog_for_several_rows_keeps_their_commands_behind_a_key() {
    for (keys, to_button, command) in [("L", "", " leave "), ("M", "tab ", " maint ")] {
        let mut scenario = opened(fixture::three(), &format!("2 j m m {keys}"));
        scenario.reach_directly(60_000);
        assert_shows(&mut scenario, &["Y copies one for all rows"]);
        assert_hides(&mut scenario, &["-http-addr"]);
        let effects = scenario.press(&format!("{to_button}Y"));
        let [Effect::Copy(text)] = &effects[..] else { panic!("{keys}: {effects:?}") };
        assert_eq!(text.matches(command).count(), 2, "{text}");
    }
    let mut scenario = opened(fixture::three(), "2 j m m M");
    assert_eq!(scenario.press("Y"), [], "a reason may have that letter");
}

#[test]
fn five_key_sequences_of_earlier_releases_still_confirm() {
    check_last_key_sends(leave, "y");
    for dialog in [transfer, join, snapshot, write] {
        check_last_key_sends(dialog, "enter");
    }
    check_last_key_sends(drain, "tab enter");
    check_last_key_sends(drain, "y u m enter tab enter");
    check_last_key_sends(|| opened(clone_token(), "tab tab"), "tab y");
    check_last_key_sends(force_leave, "s r v - 3 enter");
}

#[test]
fn y_confirms_every_small_change_outside_of_its_text_fields() {
    for dialog in [leave, transfer, write] {
        check_last_key_sends(dialog, "y");
    }
    for dialog in [drain, join, snapshot] {
        check_last_key_sends(dialog, "tab y");
    }
    check_last_key_sends(drain, "y u m enter y");
}

#[test]
fn neither_enter_nor_y_replaces_a_stronger_confirmation() {
    for (dialog, keys) in [(leave as Dialog, "tab enter"), (clone_token, "backtab enter"), (force_leave, "y enter y")] {
        assert_eq!(sending_key(&mut dialog(), keys), None, "{keys}");
    }
}

#[test]
fn y_within_a_text_confirms_nothing() {
    for dialog in [transfer, write, drain] {
        assert_eq!(sending_key(&mut dialog(), "a n y space d a y"), None);
    }
    // A line break and a `y` from a text that was meant for another window must not confirm the dialog.
    let mut scenario = drain();
    assert!(!sends(&scenario.press("a enter y")));
    assert_shows(&mut scenario, &["the dialog has just changed"]);
}

/// The keys that the buttons name, from left to right.
fn button_keys(scenario: &mut Scenario) -> Vec<String> {
    let screen = scenario.screen(80, 24);
    let line = screen.lines().find(|line| line.contains("[ Cancel  esc ]")).expect("the buttons");
    let labels = line.split("[ ").skip(1).filter_map(|button| Some(button.split_once(" ]")?.0));
    labels.filter_map(|label| Some(label.split_once("  ")?.1.to_owned())).collect()
}

#[test]
fn buttons_name_different_keys_and_the_last_one_sends() {
    for dialog in DIALOGS {
        for tabs in 0..7 {
            let mut scenario = dialog();
            (0..tabs).for_each(|_| _ = scenario.press("tab"));
            let keys = button_keys(&mut scenario);
            assert_eq!(keys.iter().collect::<BTreeSet<_>>().len(), keys.len(), "{keys:?}");
            if let Some(key) = keys.last().filter(|key| *key != "esc") {
                assert_eq!(sending_key(&mut scenario, key), Some(0), "{keys:?} after {tabs} tabs");
            }
        }
    }
}

#[test]
fn question_and_progress_name_the_datacenter() {
    let confirmed = [|| opened(transfer(), "y"), || opened(snapshot(), "enter")];
    for dialog in DIALOGS.into_iter().chain::<[Dialog; 2]>(confirmed) {
        let screen = dialog().screen(60, 15);
        assert!(screen.contains("╒═ dc1 ▸ "), "{screen}");
    }
}

#[test]
fn long_address_gives_way_to_the_datacenter_in_the_header() {
    let mut scenario = fixture::three();
    scenario.model.cluster.agents[0].address = "https://consul.service.amsterdam.example.com:8501".to_owned();
    let screen = scenario.screen(80, 24);
    assert!(screen.starts_with(" dc1 ▸ srv-1 https://consul.service."), "{screen}");
}

#[test]
fn mistyped_name_can_be_corrected() {
    let mut scenario = force_leave();
    assert_eq!(sending_key(&mut scenario, "s r v - 2 enter enter"), None);
    assert_shows(&mut scenario, &["the typed text differs", "to confirm:  srv-2▏", "(locked)"]);
    assert_eq!(sending_key(&mut scenario, "bs 3 enter"), Some(2));
}

#[test]
fn edited_text_is_discarded_only_by_a_second_esc() {
    let mut scenario = opened(write(), "esc");
    assert_shows(&mut scenario, &["esc again discards it", "[ Discard  esc ]", "+ {\"port\": 8080}"]);
    // These keys were meant for the list behind the dialog. Each withdraws the question, so none sends the request.
    assert_eq!(sending_key(&mut scenario, "y j enter y esc"), None);
    assert!(scenario.model.cluster.private.keys.draft.is_some());
    scenario.press("esc");
    assert_shows(&mut scenario, &["your text was discarded"]);
    assert_eq!(scenario.model.cluster.private.keys.draft, None);
    check_last_key_sends(write, "esc tab y");
}

fn written() -> Scenario {
    let mut scenario = write();
    let effects = scenario.press("y");
    answered(&mut scenario, &effects, "true");
    assert_shows(&mut scenario, &["● write of config/web.json: written"]);
    assert_eq!(scenario.model.activity.dialog, None);
    scenario
}

#[test]
fn key_that_closed_a_success_in_earlier_releases_does_nothing_else() {
    let whereabouts = |it: &Scenario| (it.model.focused(), it.model.cluster.private.keys.folder.clone());
    for key in ["esc", "enter"] {
        let mut scenario = written();
        let before = whereabouts(&scenario);
        scenario.tick(600_000);
        assert_eq!(scenario.press(key), []);
        assert_eq!(whereabouts(&scenario), before, "{key}");
        assert_shows(&mut scenario, &["finished: write of config/web.json: written"]);
        scenario.press(key);
        assert_ne!(whereabouts(&scenario), before, "{key} again");
    }
    assert_ne!(whereabouts(&opened(written(), "G esc")), whereabouts(&written()));
}

#[test]
fn only_one_whole_line_of_success_closes_a_task() {
    let line = |mark, text: &str| (mark, text.to_owned());
    for (outcome, closes) in [
        (vec![line(Mark::Good, "saved")], true),
        (vec![line(Mark::Failed, "refused")], false),
        (vec![line(Mark::Warning, "saved in part")], false),
        (vec![line(Mark::Good, "saved"), line(Mark::Good, "verified")], false),
        (vec![line(Mark::Good, &"saved ".repeat(14))], false),
    ] {
        let mut scenario = opened(snapshot(), "enter");
        scenario.send(Msg::Resize { width: 80, height: 24 });
        scenario.send(Msg::JobDone { at: t(61_000), outcome: outcome.clone() });
        let screen = scenario.screen(80, 24);
        assert_eq!(!screen.contains("[ Close  esc ]"), closes, "{outcome:?}");
        assert!(screen.contains(&outcome[0].1[..5]), "{screen}");
    }
}

#[test]
fn reason_of_a_drain_is_in_sight_with_the_cursor() {
    for (width, height) in [(80, 24), (60, 15)] {
        let screen = drain().screen(width, height);
        assert!(screen.contains("reason  ▏____"), "{screen}");
    }
    let mut scenario = opened(drain(), "y u m enter tab");
    let request = ChangeRequest::Maintain { service: None, enable: true, reason: "yum".into() };
    assert!(matches!(&scenario.press("enter")[..], [Effect::Send { request: it, .. }] if *it == request));
}

#[test]
fn token_in_use_is_refused_before_its_deletion_is_confirmed() {
    let refusal = "the servers do not delete the token in use";
    for keys in ["X", "m X"] {
        let mut scenario = opened(token(ACCESSOR), keys);
        assert_eq!(scenario.model.activity.dialog, None);
        assert_shows(&mut scenario, &[refusal]);
    }
    let mut scenario = opened(token("another"), "X");
    assert_hides(&mut scenario, &[refusal]);
    assert!(scenario.model.form().is_some());
}

/// The command of each action and the keys that confirm it, as the program defines them.
fn reference_rows() -> BTreeSet<String> {
    let of_palette = commands::all(&fixture::three().model).into_iter().filter_map(|command| match command.run {
        Run::Action(action) => Some(action),
        _ => None,
    });
    let of_keys = TABLE.iter().flat_map(|binding| binding.presses.iter().map(|(.., action)| *action));
    let row = |kind: OperationKind| {
        let client = Target { name: "", is_server: false, impact: None, has_leader: true };
        let small = match Confirmation::required(kind, client) {
            // These actions are never confirmed by a single key, because their forecast always names an affected token:
            // the token itself.
            _ if matches!(kind, OperationKind::Task(Task::EditToken | Task::DeleteToken)) => "-",
            _ if kind == OperationKind::Task(Task::RestoreSnapshot) => "-",
            Confirmation::Enter => "`y` or `enter`",
            Confirmation::Yes => "`y`",
            Confirmation::Words(_) => "-",
        };
        format!("`:{}` {small}", commands::name(Action::OpenDialog(kind)))
    };
    let actions = of_palette.chain(of_keys);
    actions.filter_map(|action| if let Action::OpenDialog(kind) = action { Some(row(kind)) } else { None }).collect()
}

#[test]
fn reference_has_the_confirmation_of_every_action() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../assets/docs/console-reference.md");
    let page = std::fs::read_to_string(path).expect("read the page");
    let table = page.lines().skip_while(|line| !line.starts_with("| action | small effect |")).skip(2);
    let mut documented = BTreeSet::new();
    for row in table.take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        assert!(cells.len() == 4 && !cells.contains(&""), "not four filled cells: {row}");
        documented.extend(cells[0].split(", ").map(|action| format!("{action} {}", cells[1])));
    }
    let differing: Vec<String> = reference_rows().symmetric_difference(&documented).cloned().collect();
    assert!(differing.is_empty(), "only in the program, or only in the table:\n{}", differing.join("\n"));
}
