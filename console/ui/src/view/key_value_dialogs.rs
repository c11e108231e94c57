//! The dialogs that create, write and delete keys.

use shared_cluster::mark::Mark;
use shared_cluster::operation::OperationKind;
use shared_text::{format, t};
use shared_values::diff::hunks;

use super::dialog::{DialogView, Line};
use crate::model::dialog::Field;
use crate::theme::Part;
use crate::widget::piece;

/// Changed lines shown; a larger change is summed up.
const LINES_MAX: usize = 200;

impl DialogView<'_> {
    pub(super) fn key_change(&self) -> Vec<Line> {
        let dialog = self.dialog;
        let mut lines = match dialog.kind {
            OperationKind::CreateKey => vec![self.field(t!("Name"), &dialog.address, Field::Address), Vec::new()],
            OperationKind::WriteKey => self.difference(),
            _ => {
                let text = t!("Without a history (v), U restores it only until your next change, in this console.");
                self.marked(Mark::Warning, text)
            }
        };
        match (&dialog.blocked_reason, dialog.kind) {
            (Some(why), _) => lines.extend(self.marked(Mark::Failed, why)),
            (None, OperationKind::CreateKey) => {
                lines.extend(self.marked(Mark::Good, t!("your editor opens for its value")));
            }
            (None, _) => {
                let text = t!("refused if somebody else changes the key before");
                lines.extend(self.marked(Mark::Good, text));
            }
        }
        lines
    }

    /// The lines that the draft removes and adds.
    fn difference(&self) -> Vec<Line> {
        let Some(draft) = &self.scene.model.keys.draft else { return Vec::new() };
        let hunks = hunks(&draft.original, &draft.text);
        let theme = self.scene.theme;
        let mut lines = draft.warning.as_ref().map_or(Vec::new(), |warning| self.marked(Mark::Warning, warning));
        let mut sides = [("-", Mark::Failed, 0), ("+", Mark::Good, 0)];
        for hunk in &hunks {
            let mut separator = hunk.separator();
            for ((sign, mark, count), changed) in sides.iter_mut().zip([&hunk.removed, &hunk.added]) {
                for text in changed.iter().take(LINES_MAX.saturating_sub(*count)) {
                    lines.extend(separator.take().map(|text| vec![self.faint(text)]));
                    let text = format::clean(text).into_owned();
                    lines.push(vec![piece(format!("{sign} "), theme.mark(*mark)), piece(text, theme.part(Part::Text))]);
                }
                *count += changed.len();
            }
        }
        for (sign, _, count) in sides.into_iter().filter(|(.., count)| *count > LINES_MAX) {
            let count = format::count((count - LINES_MAX) as u64);
            lines.push(vec![self.faint(t!("{sign} and {count} more", sign, count))]);
        }
        if hunks.is_empty() {
            lines.push(vec![self.faint(t!("only the end of the last line differs"))]);
        }
        lines.push(Vec::new());
        lines
    }
}
