//! The summary of a plan's effect, which the operator reads before confirming it.

use std::collections::BTreeMap;

use shared_cluster::deletion::KeyLoss;
use shared_i18n::t;
use shared_text::format;

use crate::object::{Kind, Name};
use crate::{Action, Plan, Step};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary<'a> {
    pub created: usize,
    pub changed: usize,
    pub deleted: usize,
    /// The keys to change or delete that a session holds.
    pub locked: Vec<&'a Name>,
    /// All steps, with those that lose content first: deletions, then changes.
    pub rows: Vec<&'a Step>,
}

impl Plan {
    pub fn summary(&self) -> Summary<'_> {
        let count = |action| self.steps.iter().filter(|step| step.action() == action).count();
        let locked = self.steps.iter().filter(|step| step.before.as_ref().is_some_and(|stored| stored.is_locked));
        let mut rows: Vec<&Step> = self.steps.iter().collect();
        rows.sort_by_key(|step| step.action());
        Summary {
            created: count(Action::Create),
            changed: count(Action::Change),
            deleted: count(Action::Delete),
            locked: locked.map(|step| &step.name).collect(),
            rows,
        }
    }
}

impl Summary<'_> {
    /// Whether the plan must be confirmed by a typed name. Besides a large loss, that is so if an undo cannot repair
    /// it: no undo restores a lock, or the links of tokens to a deleted object.
    pub fn is_grave(&self) -> bool {
        let deletes_document = self.rows.iter().any(|step| step.after.is_none() && step.name.kind != Kind::Key);
        let locked = self.locked.iter().map(|name| name.text.as_str()).collect();
        KeyLoss { count: self.changed + self.deleted, locked }.is_grave() || deletes_document
    }
}

/// Counts objects by their kinds: `keys 130, policies 2`.
pub fn tally(kinds: impl IntoIterator<Item = Kind>) -> String {
    let mut counts = BTreeMap::new();
    for kind in kinds {
        *counts.entry(kind).or_default() += 1;
    }
    let counts = counts.into_iter().map(|(kind, count)| format!("{} {}", kind.plural(), format::count(count)));
    counts.collect::<Vec<_>>().join(t!(", "))
}
