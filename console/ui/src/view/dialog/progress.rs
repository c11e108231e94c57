//! The steps of a confirmed action.

use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::body::sections;
use crate::model::actions::dialog_view::{DialogView, Line};
use crate::model::dialog::{Disclosure, TaskDialog};
use crate::model::operation::{Operation, Step};
use crate::model::task::{TaskRun, TaskState};
use crate::text::text_width;
use crate::widget::piece;
use crate::widget::theme::Part;

impl DialogView<'_> {
    /// The progress of a batch. Each of several operations shows only its last step, so that no failure is scrolled out
    /// of view.
    pub(super) fn progress_of_all(&self, operations: &[&Operation]) -> Vec<Line> {
        if let [operation] = operations {
            return self.progress(operation);
        }
        let last = |operation: &&Operation| {
            if operation.queued.is_some() {
                return Some(self.marked(Mark::Quiet, &t!("{node}: queued", node = operation.subject)));
            }
            let step = operation.last()?;
            Some(self.marked(step.mark, &format!("{}: {}", operation.subject, step.translated())))
        };
        operations.iter().filter_map(last).flatten().collect()
    }

    /// The result of the operation or the wait for it, and then the steps that led there.
    fn progress(&self, operation: &Operation) -> Vec<Line> {
        let (first, earlier) = match operation.steps.split_last().filter(|_| operation.finished.is_some()) {
            Some((result, earlier)) => (self.marked(result.mark, &result.translated()), earlier),
            None => {
                let age = format::age_whole(self.scene.model.cluster.now.micros_since(operation.started));
                let text = match operation.accepted {
                    Some(_) => t!("waiting for the result, {age}", age),
                    None => t!("waiting for the response, {age}", age),
                };
                (self.marked(Mark::Unknown, &text), &operation.steps[..])
            }
        };
        [first, self.steps(earlier)].join(&Line::new())
    }

    /// The steps, and the keys that work now.
    pub(super) fn task_progress(&self, run: &TaskRun, dialog: &TaskDialog) -> (Vec<Line>, Vec<Line>) {
        let mut footer = vec![Vec::new()];
        let keys = match &run.state {
            TaskState::Running(_) if run.rollout.is_none() || run.is_stopping => t!("running   esc hides this"),
            TaskState::Migrating if run.is_stopping => t!("running   esc hides this"),
            TaskState::Running(_) | TaskState::Waiting | TaskState::Migrating => t!("s stops   esc hides this"),
            TaskState::Applying => {
                let sentences = self.scene.model.cluster.private.keys.application.iter().flat_map(|it| it.sentences());
                footer.splice(0..0, sentences.flat_map(|(mark, text)| self.marked(mark, &text)));
                if run.is_stopping { t!("running   esc hides this") } else { t!("s stops   esc hides this") }
            }
            TaskState::Asking { question, .. } => {
                footer.extend(self.marked(Mark::Candidate, question));
                t!("y continues   s stops   esc hides this")
            }
            TaskState::Planned => {
                footer.extend(self.marked(Mark::Candidate, t!("Carry out this plan?")));
                t!("y continues   s stops   esc hides this")
            }
            TaskState::Ended { has_failed, .. } => return self.task_result(run, self.offers(dialog, *has_failed)),
        };
        footer.push(vec![self.faint(keys)]);
        // While the task runs, show the newest steps if not all fit.
        let mut lines = self.steps(&run.steps);
        let room = usize::from(self.scene.model.height).saturating_sub(footer.len() + 4);
        (lines.split_off(lines.len().saturating_sub(room)), footer)
    }

    /// The lines of a finished task, which begin with its result, and its footer.
    fn task_result(&self, run: &TaskRun, mut footer: Vec<Line>) -> (Vec<Line>, Vec<Line>) {
        footer.push(self.close());
        let (earlier, result) = run.split_at_result();
        (sections([self.steps(result), self.steps(earlier)]), footer)
    }

    /// The keys that work after the end of a task.
    fn offers(&self, dialog: &TaskDialog, has_failed: bool) -> Vec<Line> {
        if has_failed {
            return dialog.retry().map(|_| vec![self.faint(t!("e returns to your input"))]).into_iter().collect();
        }
        let Some((secret, disclosure)) = &dialog.secret else { return Vec::new() };
        let text = match disclosure {
            Disclosure::Hidden => t!("u shows it, c copies it"),
            Disclosure::Copied => t!("sent to the terminal's clipboard; u shows it"),
            Disclosure::Shown => secret.reveal(),
        };
        let mut lines = vec![Vec::new()];
        lines.extend(self.labelled(t!("secret"), text));
        lines.extend(self.marked(Mark::Warning, t!("The console forgets the secret when this closes.")));
        if dialog.sequel().is_some() {
            let text = t!(
                "The old token still works. Once its users have the new one, X deletes it: here, or later in the list."
            );
            lines.extend(self.marked(Mark::Candidate, text));
        }
        lines
    }

    fn steps(&self, steps: &[Step]) -> Vec<Line> {
        steps.iter().flat_map(|step| self.marked(step.mark, &step.translated())).collect()
    }

    pub(super) fn close(&self) -> Line {
        let text = t!("[ Close  esc ]");
        let pad = " ".repeat(self.columns.saturating_sub(text_width::of(text)));
        vec![self.text(pad), piece(text, self.scene.theme.part(Part::Selected))]
    }
}
