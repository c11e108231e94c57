//! The size and the look of the pane that shows a kind of object.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::model::Model;
use crate::model::list::SelectionMode;
use crate::msg::Motion;
use crate::view::Scene;

#[derive(Clone, Copy)]
pub(crate) struct PaneSpec {
    /// Draws it without the other panes of its screen.
    pub(crate) draw: fn(Scene<'_>, Rect, &mut Buffer),
    /// Height beside other panes. Alone, it fills the body.
    pub(crate) height: fn(&Model) -> u16,
    /// Lines that are no rows: borders, header, details. Depends on the height.
    pub(crate) overhead: fn(&Model, u16) -> u16,
    pub(crate) has_header: bool,
    /// Without one, the status line shows the filter while the user types.
    pub(crate) has_filter_line: bool,
    /// The selection is drawn without the focus too, since other panes depend on it.
    pub(crate) keeps_selection: bool,
    /// Other screens show its counts or rows. Otherwise they are sorted only while they are visible.
    pub(crate) is_refreshed_while_hidden: bool,
    /// Applies unless an operation or the details hold the selection.
    pub(crate) selection_mode: fn(&Model) -> SelectionMode,
    /// Moves or scrolls, without a list.
    pub(crate) select: fn(&mut Model, Motion),
    /// Runs when the user opens its screen.
    pub(crate) opened: fn(&mut Model),
    /// Updates what depends on the selection, after the rows were refreshed. So many rows are visible.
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
