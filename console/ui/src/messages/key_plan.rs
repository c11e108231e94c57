//! Changes of keys as [plans](console_plan): the operator's intent, the proposal that the client makes of it, and the
//! record that an undo needs.
//!
//! None of these types can be serialized, so no recording has them: values may be secrets.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use console_plan::journal::Journal;
use console_plan::object::{Kind, Name};
use console_plan::{Action, Step};
use shared_cluster::deletion::KeyLoss;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::shown;

use super::answer::Found;
use super::job::Outcome;
use super::key_query::{Origin, Selection};

/// The most changed or deleted keys that a plan lists; further ones are only counted. The limit for created keys is
/// lower, because keys that lose a value need more attention.
const LOST_ROWS_MAX: usize = 200;
const CREATED_ROWS_MAX: usize = 10;
const WARNINGS_MAX: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Deletes these keys, and these folders, which have a `/` at their end.
    Delete(Vec<String>),
    /// Deletes these versions of objects of any kinds.
    DeleteFound(Arc<Vec<Found>>),
    /// Copies a key or a folder. With `removes`, it is moved instead.
    Copy {
        from: String,
        to: String,
        removes: bool,
    },
    /// Imports the file at this path, which has the format of `kv export`.
    Import(String),
    Restore(Origin),
    Undo,
    Finish,
}

impl Intent {
    /// Whether this is another attempt at `earlier`.
    fn repeats(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            // Two deletions count as the same if they share one name. A retry has fewer names, because the keys that
            // are already gone cannot be marked again.
            (Self::Delete(names), Self::Delete(earlier)) => names.iter().any(|name| earlier.contains(name)),
            // The rest of an interrupted deletion is marked anew, in the same search or in another.
            (Self::DeleteFound(_), Self::DeleteFound(_)) => true,
            _ => self == earlier,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanRequest {
    pub intent: Intent,
    /// The change to undo, or the interrupted one to continue.
    pub earlier: Option<Arc<Record>>,
}

impl PlanRequest {
    pub(crate) fn new(intent: Intent, last: Option<&Arc<Record>>) -> Self {
        let concerns = |record: &&Arc<Record>| {
            let is_repeated = record.interrupted.as_ref().is_some_and(|earlier| intent.repeats(earlier));
            is_repeated || matches!(intent, Intent::Undo | Intent::Finish)
        };
        Self { earlier: last.filter(concerns).cloned(), intent }
    }
}

/// A plan that waits for its confirmation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proposal {
    /// The journal with the plan, of which nothing is applied yet.
    pub journal: Journal,
    pub counts: Counts,
    /// The steps that the dialog lists: the first ones of each action.
    rows: Vec<Step>,
    locked: Vec<String>,
    is_grave: bool,
    pub notes: Vec<(Mark, String)>,
    pub restore: Option<HistoryRestore>,
    pub history_note: Option<HistoryNote>,
    /// The review of each step, if the plan deletes the rows of a search.
    pub reviews: BTreeMap<Name, Review>,
    /// The HTTP addresses of the agents that own the plan's instances, by node.
    pub agents: BTreeMap<String, String>,
}

/// An object that a plan deletes, as its dialog lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// The kind and the name.
    pub label: String,
    /// The reasons to keep the object, such as its dependents.
    pub cautions: Vec<(Mark, String)>,
}

/// Whether the history of keys can undo a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryNote {
    pub mark: Mark,
    pub text: String,
    /// The folder of the keys, if the history is off for any of them.
    pub unrecorded_folder: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub created: usize,
    pub changed: usize,
    pub deleted: usize,
}

impl Counts {
    pub fn total(self) -> usize {
        self.created + self.lost()
    }

    /// The number of keys that lose their value.
    pub(crate) fn lost(self) -> usize {
        self.changed + self.deleted
    }
}

/// The one write in which the servers apply a plan from their history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRestore {
    pub keys: Selection,
    pub to_index: u64,
    pub preview_index: u64,
}

impl Proposal {
    pub fn new(journal: Journal, mut notes: Vec<(Mark, String)>) -> Self {
        notes.extend(warnings(&journal.plan().steps));
        let mut summary = journal.plan().summary();
        summary.rows.sort_by_key(|step| &step.name);
        let listed = |action, most| summary.rows.iter().filter(move |step| step.action() == action).take(most);
        let lost = listed(Action::Delete, LOST_ROWS_MAX).chain(listed(Action::Change, LOST_ROWS_MAX));
        Self {
            counts: Counts { created: summary.created, changed: summary.changed, deleted: summary.deleted },
            rows: lost.chain(listed(Action::Create, CREATED_ROWS_MAX)).copied().cloned().collect(),
            locked: summary.locked.iter().map(|name| name.text.clone()).collect(),
            is_grave: summary.is_grave(),
            notes,
            restore: None,
            history_note: None,
            reviews: BTreeMap::new(),
            agents: BTreeMap::new(),
            journal,
        }
    }

    /// Adds the reviews of a deletion. Objects with cautions are listed first, and make it grave.
    #[must_use]
    pub fn reviewed(mut self, reviews: BTreeMap<Name, Review>) -> Self {
        let has_cautions = |step: &Step| reviews.get(&step.name).is_some_and(|review| !review.cautions.is_empty());
        let mut steps: Vec<&Step> = self.journal.plan().steps.iter().collect();
        steps.sort_by_cached_key(|step| (!has_cautions(step), step.name.kind == Kind::Key, step.name.clone()));
        self.is_grave |= steps.iter().any(|step| has_cautions(step));
        self.rows = steps.into_iter().take(LOST_ROWS_MAX).cloned().collect();
        Self { reviews, ..self }
    }

    /// The object of a step, as the operator knows it.
    pub fn label<'a>(&'a self, name: &'a Name) -> Cow<'a, str> {
        self.reviews.get(name).map_or_else(|| shown::name(&name.text), |review| review.label.as_str().into())
    }

    /// Whether the plan has all its steps. The servers cut the list of a very large restore.
    pub fn has_all_steps(&self) -> bool {
        self.counts.total() == self.journal.total()
    }

    pub(crate) fn loss(&self) -> KeyLoss<'_> {
        KeyLoss { count: self.counts.lost(), locked: self.locked.iter().map(String::as_str).collect() }
    }

    pub(crate) fn is_grave(&self) -> bool {
        self.is_grave || !self.has_all_steps()
    }

    pub(crate) fn rows(&self, action: Action) -> impl Iterator<Item = &Step> {
        self.rows.iter().filter(move |step| step.action() == action)
    }
}

/// The first warnings of the review of these steps.
fn warnings(steps: &[Step]) -> Vec<(Mark, String)> {
    let of_step = |step: &Step| {
        let warnings = step.remarks(false).into_iter().filter(|(is_warning, _)| *is_warning);
        Vec::from_iter(warnings.map(|(_, text)| format!("{}: {text}", step.name.text)))
    };
    let mut warnings = steps.iter().flat_map(of_step);
    let mut first: Vec<String> = warnings.by_ref().take(WARNINGS_MAX).collect();
    let count = warnings.count();
    first.extend((count > 0).then(|| t!("further warnings: {count}", count)));
    first.into_iter().map(|text| (Mark::Warning, text)).collect()
}

/// The last change of keys that was made here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub subject: String,
    pub journal: Journal,
    /// The intent of a plan that has steps left.
    pub interrupted: Option<Intent>,
    pub history_note: Option<HistoryNote>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanEvent {
    /// The number of steps that are applied so far.
    Progress(usize),
    Ended {
        journal: Box<Journal>,
        outcome: Outcome,
    },
}
