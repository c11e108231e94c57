//! Restores keys from their history or from a backup. The dialog unlocks when its preview has arrived.

use shared_api::kv_history::Action;
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_i18n::t;
use shared_text::format;

use crate::actions::{Definition, DialogAction, Opening, Plan, Refusal, Stakes};
use crate::job::Job;
use crate::model::Model;
use crate::msg::Screen;
use crate::subjects::keys::backup::contents::Section;
use crate::subjects::keys::restore::query::{Method, Origin, Preview};
use crate::view::dialog::{DialogView, Line};

/// Keys named for each kind of change. Those that lose a value need more attention.
const LOST_KEYS_MAX: usize = 200;
const CREATED_KEYS_MAX: usize = 5;

pub(crate) const TO_ROW: Definition = Definition::new(|| t!("Restore"), |model| open(model, Task::RestoreKeys));
pub(crate) const BEFORE_ROW: Definition = Definition { open: |model| open(model, Task::RestoreBefore), ..TO_ROW };
pub(crate) const FOLDER: Definition = Definition { open: |model| open(model, Task::RestoreFolder), ..TO_ROW };

#[derive(Clone, Debug, PartialEq)]
pub struct Restore {
    task: Task,
    /// The key or folder, once the preview has named it.
    path: String,
    state: State,
}

#[derive(Clone, Debug, PartialEq)]
enum State {
    Previewing(Origin),
    Ready(Box<Preview>),
    Refused(String),
}

fn open(model: &Model, task: Task) -> Result<Opening, Refusal> {
    Ok(Restore { task, path: String::new(), state: State::Previewing(origin(model, task)?) }.into())
}

/// The state that the selected row stands for, or why there is none.
fn origin(model: &Model, task: Task) -> Result<Origin, Refusal> {
    let origin = match model.place.screen {
        _ if model.cluster.agents.is_empty() => {
            return Err(Refusal::NoCluster);
        }
        Screen::Backup if model.cluster.private.keys.browser.section != Section::Keys => {
            return Err(Refusal::NotKeys);
        }
        Screen::Backup => model.cluster.private.keys.browser.origin(),
        _ if task == Task::RestoreFolder => model.cluster.private.keys.history.folder_origin(),
        _ => model.cluster.private.keys.history.origin(task == Task::RestoreBefore),
    };
    origin.ok_or(Refusal::NoKey)
}

impl DialogAction for Restore {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(self.task)
    }

    fn subject(&self) -> &str {
        &self.path
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        match &self.state {
            State::Previewing(_) => Some(t!("waiting for the preview").to_owned()),
            State::Ready(preview) if preview.plan.total() > 0 => None,
            State::Ready(_) => Some(t!("nothing to restore: no key would change").to_owned()),
            State::Refused(why) => Some(why.clone()),
        }
    }

    /// The number of the values that are lost must be typed, if there are several.
    fn stakes(&self, _model: &Model) -> Stakes {
        let lost = self.preview().map_or(0, |preview| preview.plan.updated + preview.plan.deleted);
        Stakes::named(lost.to_string()).grave_if(lost > 1)
    }

    fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        match &self.state {
            State::Ready(preview) if preview.plan.total() > 0 => changes(view, preview),
            State::Refused(why) => view.marked(Mark::Failed, why),
            _ => view.marked(Mark::Quiet, view.blocked_reason().unwrap_or_default()),
        }
    }

    fn plan(&self, _model: &Model) -> Option<Plan> {
        Some(Plan::Run(Job::Restore(Box::new(self.preview()?.clone()))))
    }
}

impl Restore {
    /// The state whose preview has not arrived yet.
    pub(crate) fn awaited(&self) -> Option<&Origin> {
        if let State::Previewing(origin) = &self.state { Some(origin) } else { None }
    }

    pub(crate) fn set_preview(&mut self, result: Result<Box<Preview>, String>) {
        if let Ok(preview) = &result {
            self.path = format!("/{}", preview.keys.name);
        }
        self.state = result.map_or_else(State::Refused, State::Ready);
    }

    fn preview(&self) -> Option<&Preview> {
        if let State::Ready(preview) = &self.state { Some(preview) } else { None }
    }
}

fn changes(view: &DialogView<'_>, preview: &Preview) -> Vec<Line> {
    let plan = &preview.plan;
    let count = |count: usize| format::count(count as u64);
    let summary = t!(
        "Keys to create: {created}, to overwrite: {updated}, to delete: {deleted}.",
        created = count(plan.created),
        updated = count(plan.updated),
        deleted = count(plan.deleted)
    );
    let mut lines = view.marked(if plan.total() > plan.created { Mark::Warning } else { Mark::Good }, &summary);
    lines.extend(notes(view.model(), preview).iter().flat_map(|(mark, text)| view.marked(*mark, text)));
    lines.push(Vec::new());
    for (action, sign, total, most) in [
        (Action::Delete, "-", plan.deleted, LOST_KEYS_MAX),
        (Action::Update, "~", plan.updated, LOST_KEYS_MAX),
        (Action::Create, "+", plan.created, CREATED_KEYS_MAX),
    ] {
        let named: Vec<_> = plan.changes.iter().filter(|change| change.action == action).take(most).collect();
        lines.extend(named.iter().map(|change| vec![view.text(format!("{sign} {}", change.key))]));
        if total > named.len() {
            lines.push(vec![view.faint(t!("{sign} and {count} more", sign, count = count(total - named.len())))]);
        }
    }
    if let Method::History { to_index } = preview.method {
        let flags = format!("-index={to_index} -preview-index={}", plan.preview_index);
        lines.push(Vec::new());
        lines.extend(view.labelled(t!("command"), &format!("agent kv restore {flags}{}", preview.keys.arguments())));
    }
    lines
}

fn notes(model: &Model, preview: &Preview) -> Vec<(Mark, String)> {
    let kept = match preview.method {
        Method::History { to_index } => {
            let text = t!(
                "Undoes all changes here after index {to_index} in one write, unless a key changes before you confirm.",
                to_index
            );
            return vec![(Mark::Good, text)];
        }
        Method::Writes { kept, .. } => kept,
    };
    let text = t!("Writes in batches, and stops at a key that has changed since this preview.");
    let mut notes = vec![(Mark::Good, text.to_owned())];
    if preview.plan.updated > 0 {
        let text = t!("Without a history, overwritten values are lost: O on Keys saves them first.");
        notes.push((Mark::Warning, text.to_owned()));
    }
    if kept > 0 {
        notes.push((Mark::Quiet, t!("Keys that the backup lacks are kept: {kept}.", kept)));
    }
    let there = model.cluster.private.keys.browser.backup.as_ref().map_or("", |backup| &backup.datacenter);
    if let Some(here) = model.cluster.datacenter.as_deref().filter(|here| !there.is_empty() && *here != there) {
        notes.push((Mark::Warning, t!("The backup is of {there}, and this cluster is {here}.", there, here)));
    }
    notes
}
