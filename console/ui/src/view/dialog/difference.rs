//! The lines that an edit removes and adds.

use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;
use shared_values::diff::hunks;
use shared_values::secret::Hidden;

use super::{DialogView, Line};
use crate::subjects::keys::{secret, value_text};
use crate::theme::Part;
use crate::widget::piece;

/// The most changed lines that are shown. A larger change is summed up.
const LINES_MAX: usize = 200;

impl DialogView<'_> {
    pub(crate) fn difference(&self, before: &str, after: &str) -> Vec<Line> {
        self.difference_of_values(before, after, Hidden::Nothing)
    }

    pub(crate) fn difference_of_values(&self, before: &str, after: &str, hidden: Hidden) -> Vec<Line> {
        if hidden == Hidden::Whole {
            return vec![vec![self.faint(secret::cover())], Vec::new()];
        }
        let hunks = hunks(before, after);
        let theme = self.theme();
        let mut lines = Vec::new();
        let mut sides = [("-", Mark::Failed, 0), ("+", Mark::Good, 0)];
        for hunk in &hunks {
            let mut separator = hunk.separator();
            for ((sign, mark, count), changed) in sides.iter_mut().zip([&hunk.removed, &hunk.added]) {
                for text in changed.iter().take(LINES_MAX.saturating_sub(*count)) {
                    lines.extend(separator.take().map(|text| vec![self.faint(text)]));
                    let text = format::clean(value_text::shown(text, hidden)).into_owned();
                    lines.push(vec![piece(format!("{sign} "), theme.mark(*mark)), piece(text, theme.part(Part::Text))]);
                }
                *count += changed.len();
            }
        }
        for (sign, _, count) in sides.into_iter().filter(|(.., count)| *count > LINES_MAX) {
            let count = format::count((count - LINES_MAX) as u64);
            lines.push(vec![self.faint(t!("{sign} and {count} more", sign, count))]);
        }
        if hunks.is_empty() && before != after {
            lines.push(vec![self.faint(t!("only the end of the last line differs"))]);
        }
        lines.push(Vec::new());
        lines
    }
}
