//! Deletes, copies, moves, imports or restores keys, or undoes that; also deletes the rows of a search. The dialog
//! unlocks when its plan has arrived.

use std::collections::BTreeSet;
use std::sync::Arc;

use console_plan::object::has_plain_path;
use shared_cluster::change_request::{ChangeRequest, key_argument, quoted};
use shared_cluster::mark::Mark;
use shared_cluster::operation::{OperationKind, Task};
use shared_cluster::shell::Shell;
use shared_cluster::wording::consequences::marked;
use shared_cluster::wording::first_names;
use shared_i18n::t;
use shared_values::key_value::name_error;

use super::enable_history::EnableHistory;
use crate::cluster::keys::application::Application;
use crate::messages::Screen;
use crate::messages::answer::Found;
use crate::messages::backup::Section;
use crate::messages::forecast::{Change, Forecast};
use crate::messages::key_plan::{Intent, PlanRequest, Proposal};
use crate::messages::key_query::Origin;
use crate::model::Model;
use crate::model::actions::dialog_view::{Body, DialogView, Line};
use crate::model::actions::own_agent::OwnAgent;
use crate::model::actions::{Definition, DialogAction, Marks, Opening, Plan, Refusal, Stakes, marks};
use crate::model::dialog::Field;
use crate::subjects::actions::AnyAction;
use crate::subjects::keys::kind::KEYS;
use crate::subjects::target::selected_key;
use crate::text::text_field::TextField;

const NAME: Field = Field::Text("name");
/// The most reasons for leaving rows out that a dialog gives. Further ones are only counted.
const REASONS_MAX: usize = 2;

pub(crate) const DELETE: Definition = Definition {
    usage: |program, _| Some(format!("{program} kv delete KEY")),
    marks: Marks::Of(|kind| kind == &KEYS),
    ..Definition::new(|| t!("Delete"), delete)
};
pub(crate) const COPY: Definition = Definition::new(|| t!("Copy"), |model| copy(model, Task::CopyKeys));
pub(crate) const MOVE: Definition = Definition::new(|| t!("Move"), |model| copy(model, Task::MoveKeys));
pub(crate) const IMPORT: Definition = Definition {
    usage: |program, file| Some(format!("{program} kv import {}", quoted(&format!("@{}", file.unwrap_or("FILE"))))),
    marks: Marks::Ignored,
    ..Definition::new(
        || t!("Import"),
        |_| Ok(ChangeKeys::new(Task::Import, "", Input::File(TextField::long(""))).into()),
    )
};
pub(crate) const UNDO: Definition = Definition { marks: Marks::Ignored, ..Definition::new(|| t!("Undo"), undo) };
pub(crate) const RESTORE: Definition = Definition::new(|| t!("Restore"), |model| restore(model, Task::RestoreKeys));
pub(crate) const RESTORE_BEFORE: Definition =
    Definition { open: |model| restore(model, Task::RestoreBefore), ..RESTORE };
pub(crate) const RESTORE_FOLDER: Definition =
    Definition { open: |model| restore(model, Task::RestoreFolder), ..RESTORE };

#[derive(Clone, Debug, PartialEq)]
pub struct ChangeKeys {
    task: Task,
    subject: String,
    input: Input,
    /// The plan for the current input, or why there is none.
    proposal: Option<Result<Arc<Proposal>, String>>,
    /// The running agents that own the instances to delete.
    agents: Vec<OwnAgent>,
    /// The reasons why marked rows are not part of the intent.
    left_out: BTreeSet<String>,
}

/// The part of the intent that the dialog asks for.
#[derive(Clone, Debug, PartialEq)]
enum Input {
    Nothing(Intent),
    /// The name to which the key or folder is copied or moved.
    Target(TextField),
    File(TextField),
    /// The choice between undoing an interrupted plan and finishing it.
    Direction {
        finishes: bool,
    },
}

fn delete(model: &Model) -> Result<Opening, Refusal> {
    let mut names: Vec<String> = marks::keys(model, &KEYS);
    if names.is_empty() {
        names.push(selected_key(model)?);
    }
    Ok(ChangeKeys::new(Task::DeleteKeys, names.join(", "), Input::Nothing(Intent::Delete(names))).into())
}

fn copy(model: &Model, task: Task) -> Result<Opening, Refusal> {
    let from = selected_key(model)?;
    Ok(ChangeKeys::new(task, &from, Input::Target(TextField::long(&from))).into())
}

fn undo(model: &Model) -> Result<Opening, Refusal> {
    let record = model.cluster.private.keys.undo.as_ref().ok_or(Refusal::NothingToUndo)?;
    let input = match &record.interrupted {
        Some(Intent::Undo) => Input::Nothing(Intent::Finish),
        Some(Intent::Restore(Origin::Backup { .. })) => Input::Direction { finishes: false },
        // A restore from the history can only be undone, because it is one write and so has no rest to finish.
        // The rest of a search is deleted from its list, whose dialog reads the dependents again.
        None | Some(Intent::Restore(_) | Intent::DeleteFound(_)) => Input::Nothing(Intent::Undo),
        Some(_) => Input::Direction { finishes: false },
    };
    Ok(ChangeKeys::new(Task::Undo, &record.subject, input).into())
}

fn restore(model: &Model, task: Task) -> Result<Opening, Refusal> {
    let keys = &model.cluster.private.keys;
    let origin = match model.place.screen {
        _ if model.cluster.agents.is_empty() => return Err(Refusal::NoCluster),
        Screen::Backup if keys.browser.section != Section::Keys => return Err(Refusal::NotKeys),
        Screen::Backup => keys.browser.origin(),
        _ if task == Task::RestoreFolder => keys.history.folder_origin(),
        _ => keys.history.origin(task == Task::RestoreBefore),
    };
    let origin = origin.ok_or(Refusal::NoKey)?;
    // A restore from the history has no subject yet, because only its plan names its folder.
    let subject = if let Origin::Backup { keys, .. } = &origin { format!("/{}", keys.name) } else { String::new() };
    Ok(ChangeKeys::new(task, subject, Input::Nothing(Intent::Restore(origin))).into())
}

impl ChangeKeys {
    fn new(task: Task, subject: impl Into<String>, input: Input) -> Self {
        Self { task, subject: subject.into(), input, proposal: None, agents: Vec::new(), left_out: BTreeSet::new() }
    }

    pub(crate) fn of_found(search: &str, found: Vec<Found>, agents: Vec<OwnAgent>, left_out: BTreeSet<String>) -> Self {
        let input = Input::Nothing(Intent::DeleteFound(Arc::new(found)));
        Self { agents, left_out, ..Self::new(Task::DeleteFound, search, input) }
    }

    /// The state of each agent that is not reached yet. The dialog itself shows that of a single agent.
    fn agent_lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let missing = self.agents.iter().filter(|agent| self.agents.len() > 1 && agent.address().is_none());
        missing.flat_map(|agent| agent.labelled_lines(view, agent.node())).collect()
    }

    /// The intent that the dialog's input describes, or else the objection to that input.
    fn intent(&self) -> Result<Intent, &'static str> {
        match &self.input {
            Input::Nothing(intent) => Ok(intent.clone()),
            Input::Target(to) => self.copy_to(to.value()),
            Input::File(file) if file.value().is_empty() => Err(t!("give the name of a file")),
            Input::File(file) => Ok(Intent::Import(file.value().to_owned())),
            Input::Direction { finishes } => Ok(if *finishes { Intent::Finish } else { Intent::Undo }),
        }
    }

    fn copy_to(&self, typed: &str) -> Result<Intent, &'static str> {
        let from = self.subject.clone();
        let is_folder = from.ends_with('/');
        let name = if is_folder { typed.strip_suffix('/').unwrap_or(typed) } else { typed };
        let to = if is_folder { format!("{name}/") } else { name.to_owned() };
        let is_inside = to == from || is_folder && to.starts_with(&from);
        if is_inside {
            return Err(t!("give a destination outside the source"));
        }
        name_error(name).map_or(Ok(Intent::Copy { from, to, removes: self.task == Task::MoveKeys }), Err)
    }

    fn proposal(&self) -> Option<&Arc<Proposal>> {
        self.proposal.as_ref()?.as_ref().ok()
    }

    fn input_lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        match &self.input {
            Input::Nothing(_) => self.agent_lines(view),
            Input::Target(to) => vec![view.field(t!("To"), to, NAME)],
            Input::File(file) => vec![view.field(t!("File"), file, NAME)],
            Input::Direction { finishes } => {
                let options = [(t!("undo the applied part"), !finishes), (t!("finish the rest"), *finishes)];
                view.choice(t!("space chooses"), options)
            }
        }
    }

    fn effect(&self, view: &DialogView<'_>) -> Vec<(Mark, String)> {
        match (&self.proposal, view.blocked_reason()) {
            (Some(Ok(proposal)), _) => {
                let mut sentences = proposal.sentences();
                sentences.extend(self.other_datacenter(view.model()));
                let left_out = self.left_out.iter().map(String::as_str);
                let note = || (Mark::Warning, t!("Left out: {reasons}.", reasons = first_names(left_out, REASONS_MAX)));
                sentences.extend((!self.left_out.is_empty()).then(note));
                sentences
            }
            (Some(Err(why)), _) => vec![(Mark::Failed, why.clone())],
            (None, Some(objection)) => vec![(Mark::Quiet, objection.to_owned())],
            (None, None) => vec![(Mark::Unknown, t!("reading what this affects ...").to_owned())],
        }
    }

    fn other_datacenter(&self, model: &Model) -> Option<(Mark, String)> {
        let Input::Nothing(Intent::Restore(Origin::Backup { backup, .. })) = &self.input else { return None };
        let there = &backup.datacenter;
        let here = model.cluster.datacenter.as_ref().filter(|here| !there.is_empty() && *here != there)?;
        Some((Mark::Warning, t!("The backup is from {there}, and this cluster is {here}.", there, here)))
    }

    fn delete_command(&self, names: &[String], shell: Shell<'_>) -> Option<String> {
        // Offer no shell command for a name that a URL cannot carry: the command would act on another key, or on the
        // whole store for `/`.
        if !names.iter().all(|name| has_plain_path(name)) {
            return None;
        }
        let steps = self.proposal().map_or(&[][..], |proposal| &proposal.journal.plan().steps);
        if let ([name], [step]) = (names, steps)
            && *name == step.name.text
        {
            return ChangeRequest::DeleteKey { key: name.clone(), index: step.expected_index() }.shell(shell);
        }
        let command = |name: &String| {
            let recurse = if name.ends_with('/') { "-recurse " } else { "" };
            shell.command("kv delete", &format!("{recurse}{}", key_argument(name)))
        };
        Some(names.iter().map(command).collect::<Option<Vec<_>>>()?.join(" && "))
    }
}

impl DialogAction for ChangeKeys {
    fn kind(&self) -> OperationKind {
        OperationKind::Task(self.task)
    }

    fn subject(&self) -> &str {
        if let Input::File(file) = &self.input { file.value() } else { &self.subject }
    }

    fn button(&self) -> &'static str {
        match self.input {
            Input::Direction { finishes: true } => t!("Finish"),
            _ => (crate::subjects::actions::definition(self.kind()).name)(),
        }
    }

    fn fields(&self) -> Vec<Field> {
        match self.input {
            Input::Nothing(_) => Vec::new(),
            Input::Target(_) | Input::File(_) => vec![NAME],
            Input::Direction { .. } => vec![Field::Choice],
        }
    }

    fn first_focus(&self) -> Field {
        self.fields().first().copied().unwrap_or(Field::Cancel)
    }

    fn text_field(&mut self, _field: Field) -> Option<&mut TextField> {
        if let Input::Target(text) | Input::File(text) = &mut self.input { Some(text) } else { None }
    }

    fn next_choice(&mut self, _model: &Model) {
        if let Input::Direction { finishes } = &mut self.input {
            *finishes = !*finishes;
        }
    }

    fn own_agents(&self) -> Vec<&OwnAgent> {
        self.agents.iter().collect()
    }

    fn own_agents_mut(&mut self) -> Vec<&mut OwnAgent> {
        self.agents.iter_mut().collect()
    }

    fn has_several_targets(&self) -> bool {
        matches!(&self.input, Input::Nothing(Intent::Delete(names)) if names.len() > 1)
    }

    fn has_target(&self) -> bool {
        self.proposal().is_some_and(|proposal| proposal.counts.total() > 0)
    }

    fn refresh(&mut self, model: &Model) -> bool {
        let proposal = match self.change(model).and_then(|change| model.forecast_of(&change)) {
            Some(Forecast::Keys(proposal)) => Some(proposal.clone()),
            _ => None,
        };
        let is_new = proposal.is_some() && proposal != self.proposal;
        self.proposal = proposal;
        if let Some(restore) = self.proposal().and_then(|proposal| proposal.restore.as_ref()) {
            self.subject = format!("/{}", restore.keys.name);
        }
        is_new
    }

    fn blocked_reason(&self, _model: &Model) -> Option<String> {
        self.intent().err().map(str::to_owned)
    }

    fn change(&self, model: &Model) -> Option<Change> {
        Some(Change::Keys(PlanRequest::new(self.intent().ok()?, model.cluster.private.keys.undo.as_ref())))
    }

    fn stakes(&self, _model: &Model) -> Stakes {
        let loss = self.proposal().map(|proposal| proposal.loss()).unwrap_or_default();
        Stakes::named(loss.words(self.subject())).or_count(loss.count)
    }

    fn body(&self, view: &DialogView<'_>) -> Body {
        Body {
            effects: self.effect(view).into_iter().map(|(mark, text)| marked(mark, text)).collect(),
            fields: self.input_lines(view),
            evidence: self.proposal().map(|proposal| proposal.lines(view)).unwrap_or_default(),
            ..Body::default()
        }
    }

    fn command(&self, model: &Model) -> Option<String> {
        let shell = model.cluster.shell();
        match self.intent().ok()? {
            Intent::Delete(names) => self.delete_command(&names, shell),
            Intent::Import(file) => shell.command("kv import", &quoted(&format!("@{file}"))),
            Intent::Restore(_) => {
                let restore = self.proposal()?.restore.as_ref()?;
                let flags = format!("-index={} -preview-index={}", restore.to_index, restore.preview_index);
                Shell { program: "agent", ..shell }.command("kv restore", &(flags + &restore.keys.arguments()))
            }
            Intent::DeleteFound(_) | Intent::Copy { .. } | Intent::Undo | Intent::Finish => None,
        }
    }

    fn advised(&self) -> Option<AnyAction> {
        Some(EnableHistory::of(self.proposal()?.history_note.as_ref()?.unrecorded_folder.as_ref()?).into())
    }

    fn plan(&self, model: &Model) -> Option<Plan> {
        let intent = match self.intent().ok()? {
            Intent::Finish => model.cluster.private.keys.undo.as_ref()?.interrupted.clone()?,
            intent => intent,
        };
        let mut proposal = self.proposal()?.clone();
        for agent in &self.agents {
            Arc::make_mut(&mut proposal).agents.insert(agent.node().to_owned(), agent.address()?.to_owned());
        }
        Some(Plan::Apply(Application::new(self.subject().to_owned(), intent, proposal)))
    }
}
