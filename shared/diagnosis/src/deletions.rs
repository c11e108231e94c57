//! The rule about the records that were deleted in the last minutes and have not come back, from the list of changes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use shared_api::changes::{Action, Change, Kind, Object};
use shared_i18n::t;
use shared_text::format;

use super::Severity::Advice;
use super::repetitions::origin;
use super::{Facts, Finding, REMEMBERED_US, joined, masked, names, per_finding};

/// Finds recently deleted records. The findings are only advice, since most deletions are intended.
pub(super) fn find(facts: &Facts<'_>) -> Vec<Finding> {
    let mut by_kind: BTreeMap<Kind, BTreeMap<&str, Vec<&Change>>> = BTreeMap::new();
    for change in losses(facts) {
        by_kind.entry(change.object.kind).or_default().entry(label(&change.object)).or_default().push(change);
    }
    let of_kind = |by_label: BTreeMap<&str, Vec<&Change>>| {
        let groups: Vec<Vec<&Change>> = by_label.into_values().collect();
        per_finding(&groups).filter_map(|groups| finding(facts, &groups.concat())).collect::<Vec<_>>()
    };
    by_kind.into_values().flat_map(of_kind).collect()
}

/// The deletions worth reporting. Routine ones are left out: a replaced instance, a single key, a logout, and the
/// checks of a removed node or service.
fn losses<'a>(facts: &Facts<'a>) -> Vec<&'a Change> {
    let Some(recent) = &facts.survey.recent else { return Vec::new() };
    // The restore of a snapshot may have undone earlier deletions.
    let changes = recent.changes.iter().filter(|change| change.time > recent.since);
    // The name is no part of an object's identity here: a token can change its description, and a check its service.
    let newest: HashMap<_, &Change> =
        changes.map(|it| ((it.object.kind, &it.object.node, &it.object.id), it)).collect();
    let is_gone = |it: &&Change| it.action == Action::Deleted && facts.now.micros_since(it.time) <= REMEMBERED_US;
    let gone: Vec<&Change> = newest.into_values().filter(is_gone).collect();
    let of = |kind: Kind| gone.iter().filter(move |it| it.object.kind == kind);
    let owners: HashSet<_> = of(Kind::Node).chain(of(Kind::Service)).map(|it| owner(&it.object)).collect();
    let mut keys_by_command: HashMap<u64, usize> = HashMap::new();
    of(Kind::Key).for_each(|it| *keys_by_command.entry(it.index).or_default() += 1);
    let lower_case = |all: &BTreeMap<String, _>| all.keys().map(|name| name.to_lowercase()).collect::<HashSet<_>>();
    let services = facts.survey.services.as_ref().map(lower_case);
    let members: HashSet<&String> = facts.members.iter().map(|member| &member.state.name).collect();
    let is_loss = |change: &&Change| match change.object.kind {
        Kind::Service => services.as_ref().is_some_and(|all| !all.contains(&change.object.name.to_lowercase())),
        Kind::Check => {
            !owners.contains(&owner(&change.object)) && !shared_lists::health::is_maintenance(&change.object.id)
        }
        Kind::Key => change.object.id.ends_with('/') || keys_by_command.get(&change.index) > Some(&1),
        Kind::Token => change.author.as_ref().is_some_and(|author| author.accessor_id != change.object.id),
        // The node of a member that has left is reported by another rule.
        Kind::Node => !members.contains(&change.object.id),
        Kind::Policy | Kind::Role => true,
    };
    gone.iter().copied().filter(is_loss).collect()
}

/// The node of an object and its name, which for an instance or a check is the name of its service.
fn owner(object: &Object) -> (&str, &str) {
    (&object.node, &object.name)
}

/// The name that a finding shows. Keys are named by their folder.
fn label(Object { kind, id, name, .. }: &Object) -> &str {
    match kind {
        Kind::Key => id.rfind('/').map_or(id, |end| &id[..=end]),
        Kind::Check => id,
        _ if name.is_empty() => id,
        _ => name,
    }
}

/// Makes one finding from deletions that are all of one kind.
fn finding(facts: &Facts<'_>, changes: &[&Change]) -> Option<Finding> {
    let last = changes.iter().max_by_key(|change| change.time)?;
    let age = format::age_whole(facts.now.micros_since(last.time));
    let what = match last.object.kind {
        Kind::Service => t!("an instance was deregistered {age} ago, and the catalog shows no other", age),
        Kind::Node => t!("the node was deregistered {age} ago", age),
        Kind::Check => t!("the check was deregistered {age} ago, and its owner stays", age),
        Kind::Key => t!("one request deleted a folder or several keys {age} ago", age),
        Kind::Token => t!("the token was deleted {age} ago", age),
        Kind::Policy => t!("the policy was deleted {age} ago", age),
        Kind::Role => t!("the role was deleted {age} ago", age),
    };
    let labels: BTreeSet<&str> = changes.iter().map(|change| label(&change.object)).collect();
    let what = if labels.len() > 1 { t!("the last of them: {what}", what) } else { what };
    let fix = t!("if that is not meant, `console get changes` lists what else happened at that time");
    Some(Finding::new(Advice, &masked(&names(labels)), joined([Some(what)].into_iter().chain(origin(changes))), fix))
}
