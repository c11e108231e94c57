//! The actions into which `keymap` translates key presses, and their arguments.

use serde::{Deserialize, Serialize};
use shared_cluster::operation::OperationKind;

use super::{DemoAction, KindId};
use crate::text::text_field::Edit;

/// The meaning of a key press. No action changes the cluster directly: [`Action::OpenDialog`] opens a dialog, and
/// [`DialogKey::Confirm`] in that dialog sends the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Show(Screen),
    /// Shows the Network screen with the focus on the comparison of two agents.
    ShowCompare,
    NextPane,
    PreviousPane,
    /// Goes to the pane before this one, or closes the overlay.
    Left,
    /// Goes to the pane after this one.
    Right,
    Move(Motion),
    /// A click on a row: its kind, and its position in the list.
    SelectRow {
        kind: KindId,
        at: usize,
    },
    /// Enter: opens the details of the selected row.
    Open,
    /// Escape: closes the topmost overlay, else clears the filter, else leaves the zoomed or inner pane.
    Back,
    FilterOpen,
    FilterChar(char),
    FilterEdit(Edit),
    FilterApply,
    /// Selects the next row that matches the filter, and stops hiding the rows that do not match.
    FindNext,
    FindPrevious,
    /// Toggles between wrapping long cells over several lines and truncating them.
    Wrap,
    /// Opens or closes the menu of the list's columns.
    Columns,
    /// Opens or closes the menu of file formats.
    Export,
    /// Lists the fields by which the rows can be grouped.
    Group,
    NextSort,
    ReverseSort,
    Freeze,
    Follow,
    /// Opens the live log of the selected node.
    Log,
    NextLevel,
    NextKind,
    ZoomPane,
    /// Shows the value of a key as text, JSON or hex.
    NextValueFormat,
    /// Shows or hides a value that may be a secret.
    Reveal,
    /// Shows the latest writes in the open folder.
    FolderHistory,
    /// Shows the history of the selected key or folder.
    Versions,
    /// Switches to the next of the lists that the key history or the open backup offers.
    NextList,
    PollNow,
    OtherAgent,
    /// Lists the datacenters, to open one.
    Datacenter,
    /// Compares the agent of the selected node with the one in use.
    Compare,
    /// Connects to the other servers of the member list. They get the token only if the operator agrees.
    Discover {
        with_token: bool,
    },
    /// Prompts the operator for another ACL token.
    Token,
    /// Shows or hides the selected object as the agent returns it.
    Json,
    /// Marks the selected row for the next operation, or removes its mark.
    Mark,
    /// Marks all rows that the filter admits, or removes their marks if all have one.
    MarkAll,
    /// Opens the dialog of an operation, such as a join or an export of keys.
    OpenDialog(OperationKind),
    Dialog(DialogKey),
    /// Injects a fault into a demo node, or removes it.
    Demo(DemoAction),
    /// Shows the cluster at another moment.
    TimeTravel(TimeStep),
    /// Starts, stops or changes the speed of the playback of the history.
    Play(PlaySpeed),
    /// Shows or hides the effect of losing each server.
    Impact,
    /// Shows or hides the recovery steps for a lost quorum.
    Recovery,
    /// Ends the notice about removed servers.
    DismissNotice,
    /// Writes the file that the open overlay offers.
    Save,
    /// Shows a shorter or a longer part of the timeline.
    ZoomTimeline(Zoom),
    Help,
    /// Runs the command of `console.toml` at this position.
    UserCommand(usize),
    /// Opens the command palette.
    Palette,
    /// A key press in the open palette.
    Command(PaletteKey),
    /// Copies the selected row to the terminal's clipboard.
    Copy(CopyFormat),
    /// `q`: goes back one level; quits at the top level.
    Quit,
    /// Ctrl-C: quits at once.
    Close,
    Suspend,
    /// Ctrl-L: repaints everything, in case another program wrote to the terminal.
    Redraw,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyFormat {
    /// The text of the row.
    Row,
    /// A shell command that prints the data of the selected row.
    Command,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Zoom {
    In,
    Out,
}

/// A step through the recorded history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeStep {
    PreviousEvent,
    NextEvent,
    /// The previous change of leader.
    PreviousLeader,
    NextLeader,
    Present,
    /// Freezes the screen at the current state, while the console keeps receiving messages.
    Freeze,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlaySpeed {
    /// Starts the playback at the original speed, or stops it.
    Toggle,
    Faster,
    Slower,
}

impl Action {
    /// Actions that are refused when several keys arrive at once, as in a paste. Such actions change the cluster, a
    /// file, the clipboard or the active agent. Quitting is refused too, because the shell would execute the rest of
    /// the pasted text.
    pub fn is_refused_in_burst(self) -> bool {
        matches!(
            self,
            Self::OpenDialog(_)
                | Self::Demo(_)
                | Self::UserCommand(_)
                | Self::Dialog(DialogKey::Confirm | DialogKey::Accept | DialogKey::Refuse)
                | Self::Command(PaletteKey::Run)
                | Self::Save
                | Self::Copy(_)
                | Self::OtherAgent
                | Self::Discover { .. }
                | Self::Token
                | Self::Reveal
                | Self::Quit
        )
    }
}

/// A key press in an open dialog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DialogKey {
    Char(char),
    /// An editing key. In a field with fixed options, left and right select the neighbouring option.
    Edit(Edit),
    NextField,
    PreviousField,
    /// Enter: activates the focused field or button.
    Confirm,
    /// Takes the step towards a node's own agent that the dialog or the screen offers, such as the consent.
    Accept,
    /// Refuses the consent.
    Refuse,
}

/// A key press in the open command palette.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PaletteKey {
    Char(char),
    /// Backspace closes the palette if there is no text. Right completes at the end of the text.
    Edit(Edit),
    Next,
    Previous,
    Complete,
    /// Enter: runs the selected match.
    Run,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Motion {
    /// Pins the selection to the current row, because an operation was just started on it.
    Stay,
    Up,
    Down,
    PageUp,
    PageDown,
    HalfUp,
    HalfDown,
    Top,
    End,
}

/// Identifies a screen. `model::screens` has everything else about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Screen {
    #[default]
    Overview,
    Members,
    Raft,
    Services,
    Events,
    Network,
    Doctor,
    /// The key-value store.
    Keys,
    Metrics,
    /// Sessions, tokens and policies.
    Access,
    Changes,
    /// The live log of one node.
    Log,
    KeyHistory,
    /// The contents of the backup file that `--snapshot` has opened.
    Backup,
    /// The full-screen list of a kind of object that has no tab of its own.
    List(KindId),
}
