//! Deletes folders, or several keys. The dialog unlocks when they are counted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shared_cluster::change_request::key_argument;
use shared_cluster::diagnosis::names;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;

use crate::actions::forecast::{Change, Forecast};
use crate::actions::{DialogAction, Plan, Stakes};
use crate::job::{Job, KeyDeletion, Undoable};
use crate::model::Model;
use crate::view::dialog::{DialogView, Line};

const NAMED_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq)]
pub struct DeleteKeys {
    names: Vec<String>,
    subject: String,
    deletion: Option<Arc<KeyDeletion>>,
}

impl DeleteKeys {
    pub(super) fn new(names: Vec<String>) -> Self {
        Self { subject: names.join(", "), names, deletion: None }
    }

    fn count(&self) -> usize {
        self.deletion.as_ref().map_or(0, |deletion| deletion.count)
    }
}

impl DialogAction for DeleteKeys {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(Task::DeleteKeys)
    }

    fn subject(&self) -> &str {
        &self.subject
    }

    fn has_target(&self) -> bool {
        self.count() > 0
    }

    fn change(&self, _model: &Model) -> Option<Change> {
        Some(Change::DeleteKeys(self.names.clone()))
    }

    fn refresh(&mut self, model: &Model) -> bool {
        if let Some(Forecast::Keys(deletion)) = self.change(model).and_then(|change| model.forecast_of(&change)) {
            self.deletion = Some(deletion.clone());
        }
        false
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        Stakes::named(self.count().to_string())
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let line = |name: &String| vec![view.text(format!("- {name}"))];
        let Some(keys) = self.deletion.as_ref().and_then(|deletion| deletion.keys.as_ref()) else {
            return self.names.iter().map(line).collect();
        };
        let mut lines: Vec<Line> = keys.iter().take(NAMED_MAX).map(|it| line(&it.key)).collect();
        if keys.len() > NAMED_MAX {
            lines.push(vec![view.faint(t!("{sign} and {count} more", sign = "-", count = keys.len() - NAMED_MAX))]);
        }
        lines
    }

    fn command(&self, model: &Model) -> Option<String> {
        let command = |name: &String| {
            let recurse = if name.ends_with('/') { "-recurse " } else { "" };
            format!("{} kv delete {recurse}{}", model.cluster.program(), key_argument(name))
        };
        Some(self.names.iter().map(command).collect::<Vec<_>>().join(" && "))
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::DeleteKeys(self.deletion.clone()?)))
    }
}

/// Offers deleted keys for an undo, together with those of an interrupted attempt at the same rows.
pub(crate) fn keep_for_undo(model: &mut Model, deletion: &KeyDeletion, is_interrupted: bool) {
    let earlier = match model.cluster.private.keys.undo.take() {
        Some(Undoable::Deletion(earlier)) if earlier.is_interrupted && overlaps(&earlier, deletion) => earlier,
        _ => Arc::default(),
    };
    let Some(keys) = &deletion.keys else { return };
    let all: BTreeMap<_, _> = earlier.keys.iter().flatten().chain(keys).map(|it| (&it.key, it)).collect();
    let names: BTreeSet<&String> = earlier.names.iter().chain(&deletion.names).collect();
    model.cluster.private.keys.undo = Some(Undoable::Deletion(Arc::new(KeyDeletion {
        names: names.into_iter().cloned().collect(),
        count: all.len(),
        keys: Some(all.into_values().cloned().collect()),
        is_interrupted,
        ..KeyDeletion::default()
    })));
}

fn overlaps(one: &KeyDeletion, other: &KeyDeletion) -> bool {
    one.names.iter().any(|name| other.names.contains(name))
}

impl KeyDeletion {
    pub(crate) fn lines(&self) -> Vec<(Mark, String)> {
        let mut lines = vec![(Mark::Warning, t!("Keys to delete: {count}.", count = self.count))];
        if !self.locked.is_empty() {
            let keys = names(self.locked.iter().map(String::as_str));
            lines.push((Mark::Failed, t!("The holders of {keys} lose their locks, which no undo restores.", keys)));
        }
        if self.is_filtered {
            lines.push((Mark::Unknown, t!("ACLs hide other keys here, which are not deleted.").to_owned()));
        }
        if self.keys.is_some() {
            lines.push((Mark::Good, t!("U restores them until your next change, in this console.").to_owned()));
            lines.push((Mark::Good, t!("It stops at a key that somebody changes before; new keys stay.").to_owned()));
        } else {
            let text = t!(
                "NO UNDO: they are too many or too large to keep here, or to check for locks. O saves a folder first."
            );
            lines.push((Mark::Failed, text.to_owned()));
        }
        lines
    }
}
