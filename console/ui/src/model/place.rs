//! The user's place in the console: screen, focus, the way back, and what is open above the screen.

use std::collections::BTreeMap;

use shared_cluster::mark::Mark;
use shared_cluster::timeline::Span;
use shared_time::WallTime;

use super::kind::ObjectKind;
use super::kind::groups::GroupTable;
use super::kind::object::{Arrival, Hop};
use super::palette::Palette;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Place {
    pub screen: Screen,
    /// The node of the last operation or demo fault, until the selection or the focus moves. The next key refers to it
    /// even if its row has moved or disappeared.
    pub pinned_node: Option<String>,
    /// The links that were followed, oldest first. `esc` undoes the last one.
    pub trail: Vec<Hop>,
    /// The target of the last link, until its row is there or a key is pressed.
    pub arrival: Option<Arrival>,
    /// The link that is selected in the details; the first one by default.
    pub link: Option<ObjectRef>,
    /// The focused pane of each screen; the first one by default.
    pub focus: BTreeMap<Screen, &'static ObjectKind>,
    /// The groups of the lists that are grouped.
    pub groups: BTreeMap<KindId, GroupTable>,
    pub overlay: Overlay,
    pub palette: Palette,
    /// Scroll offset of the overlay in lines.
    pub overlay_top: usize,
    /// Selected line of an overlay with choices.
    pub choice: usize,
    pub status_message: Option<StatusMessage>,
    /// Visible part of the timeline.
    pub span: Span,
    pub zoomed: bool,
}

/// The layer drawn over the screen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overlay {
    #[default]
    None,
    Help,
    /// All details of the selected row.
    Detail,
    /// The selected object as JSON.
    Json,
    /// The open dialog, whose state is in [`Activity::dialog`](super::activity::Activity::dialog).
    Dialog,
    /// Effect of losing each server.
    Impact,
    /// Remaining voters and the steps to restore a quorum.
    Recovery,
    /// The columns of the focused list, to choose from.
    Columns,
    /// The formats in which the focused list can be saved.
    Export,
    /// The command palette, whose state is in [`Place::palette`].
    Palette,
}

/// Response to the last key press, shown in the status line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusMessage {
    pub at: WallTime,
    pub mark: Mark,
    pub text: String,
}
