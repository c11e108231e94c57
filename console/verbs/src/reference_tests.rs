//! Keeps the tables of `assets/docs/console-reference.md` equal to the program's keys and verbs.

use console_ui::keymap::{Binding, Group, TABLE, Valid};
use console_ui::model::kind::key_set::KeySet;
use shared_testing::{assert_sections, table};

use crate::cli::{Group as VerbGroup, Verb, listed_verbs};
use crate::help::usage;

#[test]
fn reference_has_the_keys_and_verbs_of_the_program() {
    let tables = [
        ("viewing keys", key_table(|group| !matches!(group, Group::Change | Group::Demo))),
        ("changing keys", key_table(|group| group == Group::Change)),
        ("demo keys", key_table(|group| group == Group::Demo)),
        ("verbs", table(&["command", "exit codes"], listed_verbs().chain(VerbGroup::Lists.verbs()).map(verb_row))),
    ];
    assert_sections("console-reference.md", &tables);
}

/// One row for each place, with its keys in the order of the help.
fn key_table(has_group: fn(Group) -> bool) -> String {
    let mut places: Vec<(&str, Vec<String>)> = Vec::new();
    for binding in TABLE.iter().filter(|binding| has_group(binding.group)) {
        let name = place(binding);
        let entry = format!("`{}` {}", binding.keys, binding.help);
        match places.iter_mut().find(|(known, _)| *known == name) {
            Some((_, entries)) => entries.push(entry),
            None => places.push((name, vec![entry])),
        }
    }
    let rows = places.into_iter().map(|(name, entries)| vec![name.to_owned(), entries.join("<br>")]);
    table(&["where", "keys"], rows)
}

fn place(binding: &Binding) -> &'static str {
    match binding.valid {
        Valid::On(keys) | Valid::Reading(keys) | Valid::Change(_, keys) => place_of_set(keys),
        Valid::Always | Valid::Without(_) | Valid::Present | Valid::Moving | Valid::SeveralAgents => {
            if binding.group == Group::Move { "to move" } else { "any screen" }
        }
        Valid::Following => place_of_set(KeySet::EventLog),
        Valid::Timeline => place_of_set(KeySet::Timeline),
        Valid::Demo => place_of_set(KeySet::Nodes),
        Valid::Past => "in the past",
        Valid::Recovery | Valid::Saving | Valid::Notice => "after a loss of servers",
        Valid::Backup => "with `--snapshot`",
    }
}

fn place_of_set(keys: KeySet) -> &'static str {
    match keys {
        KeySet::Tab | KeySet::Zoom => "several panes",
        KeySet::Filter | KeySet::Sort => "a list",
        KeySet::Nodes | KeySet::Impact => "a node",
        KeySet::Maintenance => "a node, instance or check",
        KeySet::Timeline => "Raft",
        KeySet::EventLog => "Events, a log",
        KeySet::KeyValues => "Keys",
        KeySet::Undo => "Keys, a search",
        KeySet::Found => "a search",
        KeySet::Instances => "an instance",
        KeySet::CatalogNodes => "an instance or catalog node",
        KeySet::Sessions => "a session",
        KeySet::Tokens => "a token",
        KeySet::Policies => "a policy",
        KeySet::Objects => {
            "an instance, catalog node, session, role, binding rule, auth method, query, intention or config entry"
        }
        KeySet::Backup => "a backup",
        KeySet::FolderHistory => "Keys, key history",
        KeySet::Versions => "key history",
        KeySet::Restore => "key history, a backup",
    }
}

fn verb_row(verb: Verb) -> Vec<String> {
    let sentence = verb.help.split_once("Exit code").and_then(|(_, rest)| rest.split('.').next()).unwrap_or_default();
    let codes = sentence.trim_start_matches([':', ' ']).replace(", 1 on an error", "").replace("; 1 on an error", "");
    vec![format!("`{}`", usage(&verb)), codes]
}
