//! The size and the appearance of the pane that shows a kind of object.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::messages::Motion;
use crate::model::Model;
use crate::model::scene::Scene;
use crate::table::list::SelectionMode;

#[derive(Clone, Copy)]
pub(crate) struct PaneSpec {
    /// Draws the pane alone, without the other panes of its screen.
    pub(crate) draw: fn(Scene<'_>, Rect, &mut Buffer),
    /// The height of the pane beside other panes. Alone, it fills the whole body of the screen.
    pub(crate) height: fn(&Model) -> u16,
    /// The number of lines that are no rows, for a given height: borders, header and details.
    pub(crate) overhead: fn(&Model, u16) -> u16,
    pub(crate) has_header: bool,
    /// Whether the pane has a line for its filter. Without one, the status line shows the filter while the user types.
    pub(crate) has_filter_line: bool,
    /// Whether the selection is drawn even without the focus, because other panes depend on it.
    pub(crate) keeps_selection: bool,
    /// Whether the rows are kept sorted while the pane is hidden, because other screens show its counts or rows.
    pub(crate) is_refreshed_while_hidden: bool,
    /// How the selection behaves when rows change, unless an operation or the open details hold it in place.
    pub(crate) selection_mode: fn(&Model) -> SelectionMode,
    /// Moves the selection or scrolls, in a pane that has no list.
    pub(crate) select: fn(&mut Model, Motion),
    /// Runs when the user opens the pane's screen.
    pub(crate) opened: fn(&mut Model),
    /// Updates what depends on the selection, after the rows were refreshed. The `usize` is the number of visible rows.
    pub(crate) refreshed: fn(&mut Model, usize, SelectionMode),
}

impl PaneSpec {
    pub(crate) const DEFAULT: Self = Self {
        draw: |_, _, _| {},
        height: Model::body_height,
        overhead: |_, _| 2,
        has_header: true,
        has_filter_line: false,
        keeps_selection: true,
        is_refreshed_while_hidden: false,
        selection_mode: |_| SelectionMode::Free,
        select: |_, _| {},
        opened: |_| {},
        refreshed: |_, _, _| {},
    };
}
