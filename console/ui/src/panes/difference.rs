//! The lines that an edit removes and adds.

use shared_cluster::mark::Mark;
use shared_values::review::{self, Change, Layout};
use shared_values::secret::Hidden;

use crate::model::actions::dialog_view::{DialogView, Line};
use crate::widget::piece;

/// The most changed lines that are shown. A larger change is summed up.
const LINES_MAX: usize = 200;
/// The columns beside a changed line: its indentation in a plan, its sign, and two ellipses.
const MARGIN: usize = 8;

impl DialogView<'_> {
    pub(crate) fn difference(&self, before: &str, after: &str) -> Vec<Line> {
        self.styled(review::changed_lines(before, after, self.layout(Hidden::Nothing)))
    }

    /// `cover` is shown in place of what is hidden.
    pub(crate) fn difference_of_values(&self, change: Change<'_>, hidden: Hidden, cover: &str) -> Vec<Line> {
        self.styled(change.lines(Layout { cover, ..self.layout(hidden) }))
    }

    fn layout(&self, hidden: Hidden) -> Layout<'static> {
        Layout { hidden, cover: "", width: self.columns.saturating_sub(MARGIN), lines_max: LINES_MAX }
    }

    fn styled(&self, lines: Vec<review::Line>) -> Vec<Line> {
        let signed =
            |sign: &str, mark, text: String| vec![piece(sign.to_owned(), self.theme().mark(mark)), self.text(text)];
        let styled = lines.into_iter().filter_map(|line| match line {
            review::Line::Note(text) | review::Line::Gap(text) => Some(vec![self.faint(text)]),
            review::Line::Removed(text) => Some(signed("- ", Mark::Failed, text)),
            review::Line::Added(text) => Some(signed("+ ", Mark::Good, text)),
            review::Line::Context(_) => None,
        });
        styled.chain([Vec::new()]).collect()
    }
}
