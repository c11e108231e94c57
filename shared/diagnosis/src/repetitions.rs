//! The rule about changes that repeat too slowly to show as a rate, from the list that Quorate servers keep.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use shared_api::changes::{Action, Change, Kind, Object};
use shared_i18n::t;
use shared_text::format;
use shared_time::Recurrence;

use super::Severity::Advice;
use super::log::moment;
use super::losses::Loss;
use super::{Facts, Finding, SECOND_US, joined, masked, name_shape, names};

/// A series of changes counts as over after this time without another one.
pub(super) const RECENT_US: u64 = 300 * SECOND_US;
/// An object counts as coming and going from this many deletions on.
pub(super) const DELETIONS_MIN: u64 = 3;
/// The number of similar changes from which they count as a repetition. A deployment changes an instance once or twice,
/// and an operator creates a few similar tokens.
pub(super) const REPEATS_MIN: u64 = 5;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Pattern {
    ComesAndGoes,
    Rewritten,
    Contested,
    Multiplies,
}

/// Finds objects that change again and again. Keys and checks are left out: locks and queues come and go by design, and
/// checks follow their services.
pub(super) fn find(facts: &Facts<'_>) -> Vec<Finding> {
    let mut groups: BTreeMap<(Pattern, Kind, String), Vec<&Change>> = BTreeMap::new();
    for ((Object { kind, id, name, .. }, action), changes) in ongoing_series(facts) {
        let count = total(&changes);
        let has_author = changes.iter().any(|change| change.author.is_some());
        let label = if name.is_empty() && *kind == Kind::Node { id } else { name };
        let (pattern, label) = match (kind, action) {
            (Kind::Key | Kind::Check, _) => continue,
            (_, Action::Deleted) if count >= DELETIONS_MIN => (Pattern::ComesAndGoes, label.clone()),
            (_, Action::Updated) if count >= REPEATS_MIN => (Pattern::Rewritten, label.clone()),
            (_, Action::Updated) if has_several_authors(&changes) => (Pattern::Contested, label.clone()),
            // Tokens of logins have no author, and are meant to be many.
            (Kind::Token, Action::Created) if has_author => (Pattern::Multiplies, name_shape(label)),
            _ => continue,
        };
        groups.entry((pattern, *kind, label)).or_default().extend(changes);
    }
    groups.retain(|(pattern, ..), changes| *pattern != Pattern::Multiplies || multiplies(facts, changes));
    groups.iter().filter_map(|((pattern, _, label), changes)| finding(facts, *pattern, label, changes)).collect()
}

/// The changes by object and action, without the series that are over.
fn ongoing_series<'a>(facts: &Facts<'a>) -> HashMap<(&'a Object, Action), Vec<&'a Change>> {
    let mut series: HashMap<_, Vec<&Change>> = HashMap::new();
    for change in facts.survey.recent.iter().flat_map(|recent| &recent.changes) {
        series.entry((&*change.object, change.action)).or_default().push(change);
    }
    series.retain(|_, changes| changes.iter().any(|change| facts.now.micros_since(change.time) <= RECENT_US));
    series
}

fn total(changes: &[&Change]) -> u64 {
    changes.iter().fold(0, |sum, change| change.count.saturating_add(sum))
}

fn has_several_authors(changes: &[&Change]) -> bool {
    let authors = changes.iter().flat_map(|change| change.authors());
    authors.map(|author| &author.accessor_id).collect::<BTreeSet<_>>().len() > 1
}

/// Whether similar objects are still being created. A series that has ended, such as the tokens of a new cluster, does
/// not count.
fn multiplies(facts: &Facts<'_>, changes: &[&Change]) -> bool {
    let mut times = changes.iter().map(|change| moment(change.time)).collect::<BTreeSet<_>>().into_iter();
    let Some(mut seen) = times.next().map(|first| Recurrence::new(first, 1)) else { return false };
    times.for_each(|time| seen.add(time, 1));
    seen.count >= REPEATS_MIN && seen.repeats(moment(facts.now))
}

fn finding(facts: &Facts<'_>, pattern: Pattern, label: &str, changes: &[&Change]) -> Option<Finding> {
    let count = format::count(total(changes));
    let first = changes.iter().map(|change| change.first_time).min()?;
    let time = format::age_whole(facts.now.micros_since(first));
    let (what, fix) = match pattern {
        Pattern::ComesAndGoes => (
            t!("it comes and goes: deleted {count} times within {time}", count, time),
            t!("look for an application that restarts, or for two that undo each other's changes"),
        ),
        Pattern::Rewritten => (
            t!("it was changed {count} times within {time}", count, time),
            t!("look for a value that changes with each registration, or for two applications that use one ID"),
        ),
        Pattern::Contested => (
            t!("several tokens have changed it within {time}", time),
            t!(
                "let one application own it; an agent restores its own services, unless they have `enable_tag_override`"
            ),
        ),
        Pattern::Multiplies => (
            t!("{count} tokens of this name were created within {time}", count, time),
            t!("let that application keep its token, or delete the old one"),
        ),
    };
    let fix = if matches!(pattern, Pattern::Multiplies) { Loss::Token.after(fix) } else { fix.to_owned() };
    let subject = if label.is_empty() { t!("tokens").to_owned() } else { masked(label) };
    Some(Finding::new(Advice, &subject, joined([Some(what)].into_iter().chain(origin(changes))), fix))
}

/// The nodes and the authors of changes, as parts of the evidence.
pub(super) fn origin(changes: &[&Change]) -> [Option<String>; 2] {
    let listed =
        |all: BTreeSet<&str>| Some(names(all.into_iter().filter(|it| !it.is_empty()))).filter(|it| !it.is_empty());
    let nodes = listed(changes.iter().map(|change| change.object.node.as_str()).collect());
    let authors =
        listed(changes.iter().flat_map(|change| change.authors()).map(|it| it.description.as_str()).collect());
    [nodes.map(|nodes| t!("on {nodes}", nodes)), authors.map(|token| t!("token {token}", token))]
}
