//! A plan in its dialog: counts, locks, rows with their diffs, and then its progress.

use console_plan::object::Content;
use console_plan::summary::tally;
use console_plan::{Action, Step};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use crate::cluster::keys::application::{Application, Exit};
use crate::messages::key_plan::{Counts, Proposal};
use crate::model::actions::dialog_view::{DialogView, Line};

/// The largest value that is shown with a diff. It is small because each frame computes the diffs anew.
const DIFF_BYTES_MAX: usize = 16 << 10;

impl Proposal {
    /// The most changed keys that are shown with their diff.
    pub const DIFFS_MAX: usize = 10;

    /// The effect in sentences.
    pub(crate) fn sentences(&self) -> Vec<(Mark, String)> {
        if self.counts.total() == 0 {
            let nothing = (Mark::Quiet, t!("no key would change").to_owned());
            return [nothing].into_iter().chain(self.notes.iter().cloned()).collect();
        }
        let [created, updated, deleted] = self.counts.texts();
        let counts = if self.reviews.is_empty() {
            t!("Keys to create: {created}, to overwrite: {updated}, to delete: {deleted}.", created, updated, deleted)
        } else {
            t!("To delete: {counts}.", counts = self.tally())
        };
        let mut lines = vec![(if self.counts.lost() > 0 { Mark::Warning } else { Mark::Good }, counts)];
        lines.extend(self.loss().warning());
        lines.extend(self.notes.iter().cloned());
        lines.extend(self.history_note.iter().map(|note| (note.mark, note.text.clone())));
        lines
    }

    /// The number of steps for each kind of object.
    pub fn tally(&self) -> String {
        tally(self.journal.plan().steps.iter().map(|step| step.name.kind))
    }

    pub(crate) fn lines(&self, view: &DialogView<'_>) -> Vec<Line> {
        let Counts { created, changed, deleted } = self.counts;
        let mut lines = Vec::new();
        for (action, total) in [(Action::Change, changed), (Action::Delete, deleted), (Action::Create, created)] {
            let sign = action.sign();
            for (at, step) in self.rows(action).enumerate() {
                lines.push(vec![view.text(format!("{sign} {}", self.label(&step.name)))]);
                let cautions = self.reviews.get(&step.name).into_iter().flat_map(|review| &review.cautions);
                lines.extend(cautions.flat_map(|(mark, text)| view.marked_below(*mark, text)));
                if at < Self::DIFFS_MAX {
                    lines.extend(
                        difference(view, step).into_iter().map(|line| [vec![view.text("    ")], line].concat()),
                    );
                }
            }
            let unlisted = total.saturating_sub(self.rows(action).count());
            if unlisted > 0 {
                lines.push(vec![view.faint(t!("{sign} and {count} more", sign, count = count(unlisted)))]);
            }
        }
        lines
    }
}

impl Counts {
    /// The counts of created, changed and deleted keys, as texts.
    pub fn texts(self) -> [String; 3] {
        [self.created, self.changed, self.deleted].map(count)
    }
}

impl Application {
    pub(crate) fn progress(&self) -> String {
        t!("changes applied: {done} of {total}", done = count(self.done), total = count(self.proposal.counts.total()))
    }

    /// The lines about the running plan: its progress, and the question whether to stop it if the operator wants to
    /// leave.
    pub(crate) fn sentences(&self) -> Vec<(Mark, String)> {
        let mut lines = vec![(Mark::Quiet, self.progress())];
        if let Some(Exit::Asked(_)) = self.exit {
            let text = t!("The plan is only partly applied. y stops it and leaves; after quitting there is no undo.");
            lines.push((Mark::Candidate, text.to_owned()));
        }
        lines
    }
}

fn count(count: usize) -> String {
    format::count(count as u64)
}

/// The diff of a step. It is empty unless the step overwrites a value with a known one.
fn difference(view: &DialogView<'_>, step: &Step) -> Vec<Line> {
    let contents = (step.before.as_ref().map(|stored| &stored.content), &step.after);
    let (Some(Content::Value { bytes: old, flags: before }), Some(Content::Value { bytes: new, flags: after })) =
        contents
    else {
        return Vec::new();
    };
    let mut lines = Vec::new();
    if before != after {
        lines.push(vec![view.faint(t!("flags: {before}, then {after}", before, after))]);
    }
    if old.len().max(new.len()) > DIFF_BYTES_MAX {
        lines.push(vec![view.faint(t!(
            "bytes: {before}, then {after}",
            before = count(old.len()),
            after = count(new.len())
        ))]);
    } else if let Some(change) = step.change() {
        let cover = t!("(hidden: may be a secret)");
        lines.extend(
            view.difference_of_values(change, change.hidden(), cover).into_iter().filter(|line| !line.is_empty()),
        );
    }
    lines
}
