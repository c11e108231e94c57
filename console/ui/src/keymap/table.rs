//! The key table: one row per key or pair of keys, with its actions, its help text and the state in which it works.

use std::sync::LazyLock;

use crossterm::event::{KeyCode, KeyModifiers};
use shared_cluster::operation::OperationKind;

use super::operations::OPERATIONS;
use crate::messages::{Action, CopyFormat, Motion, PlaySpeed, Screen, TimeStep, Zoom};
use crate::model::kind::key_set::KeySet;
use crate::model::screens::SCREENS;

/// Help section of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    Move,
    View,
    /// The key changes the cluster after a confirmation.
    Change,
    /// Injects faults into the demo.
    Demo,
    Anywhere,
}

/// Condition under which a key works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Valid {
    Always,
    /// The screen supports these keys.
    On(KeySet),
    /// The screen does not support this group of keys. It is for a key that has another meaning in that group.
    Without(KeySet),
    /// More than one agent was given at the start.
    SeveralAgents,
    /// The present is displayed.
    Present,
    /// The key starts an operation. It is disabled in read-only mode, while an earlier moment is displayed, and if the
    /// terminal has no room for a dialog.
    Change(OperationKind, KeySet),
    /// The key opens a dialog that only reads, so it works in read-only mode too.
    Reading(KeySet),
    /// The cluster is the bundled demo.
    Demo,
    /// An earlier moment is displayed.
    Past,
    /// The present is displayed, on a screen that can be frozen as a whole.
    Moving,
    /// The screen shows the growing event log.
    Following,
    /// The quorum or the connection is lost.
    Recovery,
    /// A notice is displayed until it is dismissed.
    Notice,
    /// The recovery pane is open.
    Saving,
    /// The timeline of the Raft screen is visible.
    Timeline,
    /// A backup is open.
    Backup,
}

#[derive(Clone, Copy, Debug)]
pub struct Binding {
    /// Key names as printed.
    pub keys: &'static str,
    /// Key codes with their actions.
    pub presses: &'static [(KeyCode, KeyModifiers, Action)],
    pub help: &'static str,
    /// Word for the footer. `None` omits the key there.
    pub footer: Option<&'static str>,
    pub group: Group,
    pub valid: Valid,
}

const NONE: KeyModifiers = KeyModifiers::NONE;
const CONTROL: KeyModifiers = KeyModifiers::CONTROL;

pub(super) const fn c(c: char, action: Action) -> (KeyCode, KeyModifiers, Action) {
    (KeyCode::Char(c), NONE, action)
}

const fn k(code: KeyCode, action: Action) -> (KeyCode, KeyModifiers, Action) {
    (code, NONE, action)
}

pub(super) const fn ctrl(c: char, action: Action) -> (KeyCode, KeyModifiers, Action) {
    (KeyCode::Char(c), CONTROL, action)
}

/// The digit keys that open the screens, taken from the table of screens.
const SCREEN_KEYS: [(KeyCode, KeyModifiers, Action); SCREENS.len()] = {
    let mut keys = [c(SCREENS[0].key, Action::Show(SCREENS[0].screen)); SCREENS.len()];
    let mut at = 1;
    while at < SCREENS.len() {
        keys[at] = c(SCREENS[at].key, Action::Show(SCREENS[at].screen));
        at += 1;
    }
    keys
};

/// All keys in the order of the help.
pub static TABLE: LazyLock<Vec<Binding>> = LazyLock::new(|| [VIEWING, OPERATIONS, GENERAL].concat());

const VIEWING: &[Binding] = &[
    Binding {
        keys: "j k ↑ ↓",
        presses: &[
            c('j', Action::Move(Motion::Down)),
            c('k', Action::Move(Motion::Up)),
            k(KeyCode::Down, Action::Move(Motion::Down)),
            k(KeyCode::Up, Action::Move(Motion::Up)),
        ],
        help: "row",
        footer: None,
        group: Group::Move,
        valid: Valid::Always,
    },
    Binding {
        keys: "g G",
        presses: &[
            c('g', Action::Move(Motion::Top)),
            c('G', Action::Move(Motion::End)),
            k(KeyCode::Home, Action::Move(Motion::Top)),
            k(KeyCode::End, Action::Move(Motion::End)),
        ],
        help: "top, end",
        footer: None,
        group: Group::Move,
        valid: Valid::Always,
    },
    Binding {
        keys: "C-d C-u",
        presses: &[ctrl('d', Action::Move(Motion::HalfDown)), ctrl('u', Action::Move(Motion::HalfUp))],
        help: "half page",
        footer: None,
        group: Group::Move,
        valid: Valid::Always,
    },
    Binding {
        keys: "PgDn PgUp",
        presses: &[
            k(KeyCode::PageDown, Action::Move(Motion::PageDown)),
            k(KeyCode::PageUp, Action::Move(Motion::PageUp)),
        ],
        help: "page",
        footer: None,
        group: Group::Move,
        valid: Valid::Always,
    },
    Binding {
        keys: "enter esc",
        presses: &[k(KeyCode::Enter, Action::Open), k(KeyCode::Esc, Action::Back)],
        help: "open, back",
        footer: Some("detail"),
        group: Group::Move,
        valid: Valid::Always,
    },
    Binding {
        keys: "tab",
        presses: &[
            k(KeyCode::Tab, Action::NextPane),
            (KeyCode::BackTab, KeyModifiers::SHIFT, Action::PreviousPane),
            k(KeyCode::BackTab, Action::PreviousPane),
        ],
        help: "next pane or other gossip pool",
        footer: None,
        group: Group::Move,
        valid: Valid::On(KeySet::Tab),
    },
    Binding {
        keys: "h l ← →",
        presses: &[
            c('h', Action::Left),
            c('l', Action::Right),
            k(KeyCode::Left, Action::Left),
            k(KeyCode::Right, Action::Right),
        ],
        help: "previous pane, next pane",
        footer: None,
        group: Group::Move,
        valid: Valid::Without(KeySet::EventLog),
    },
    // The event log has no `l` for the next pane, because `l` selects the log level there.
    Binding {
        keys: "h ← →",
        presses: &[c('h', Action::Left), k(KeyCode::Left, Action::Left), k(KeyCode::Right, Action::Right)],
        help: "previous pane, next pane",
        footer: None,
        group: Group::Move,
        valid: Valid::On(KeySet::EventLog),
    },
    Binding {
        keys: "/",
        presses: &[c('/', Action::FilterOpen)],
        help: "filter: text, !text, field=value, field~regex, or",
        footer: Some("filter"),
        group: Group::View,
        valid: Valid::On(KeySet::Filter),
    },
    Binding {
        keys: "n N",
        presses: &[c('n', Action::FindNext), c('N', Action::FindPrevious)],
        help: "next match of the filter, previous match",
        footer: None,
        group: Group::View,
        valid: Valid::On(KeySet::Filter),
    },
    Binding {
        keys: "s S",
        presses: &[c('s', Action::NextSort), c('S', Action::ReverseSort)],
        help: "sort, reverse",
        footer: Some("sort"),
        group: Group::View,
        valid: Valid::On(KeySet::Sort),
    },
    Binding {
        keys: "#",
        presses: &[c('#', Action::Group)],
        help: "group by a field",
        footer: None,
        group: Group::View,
        valid: Valid::On(KeySet::Filter),
    },
    Binding {
        keys: "c",
        presses: &[c('c', Action::Columns)],
        help: "choose the columns",
        footer: None,
        group: Group::View,
        valid: Valid::On(KeySet::Filter),
    },
    Binding {
        keys: "I",
        presses: &[c('I', Action::Json)],
        help: "raw JSON of the row",
        footer: None,
        group: Group::View,
        valid: Valid::Always,
    },
    Binding {
        keys: "x",
        presses: &[c('x', Action::Export)],
        help: "export the pane as text, JSON or CSV",
        footer: None,
        group: Group::View,
        valid: Valid::Always,
    },
    Binding {
        keys: "space",
        presses: &[c(' ', Action::TimeTravel(TimeStep::Freeze))],
        help: "freeze the screen",
        footer: None,
        group: Group::View,
        valid: Valid::Moving,
    },
    Binding {
        keys: "space f",
        presses: &[c(' ', Action::Freeze), c('f', Action::Follow)],
        help: "freeze, follow the newest",
        footer: Some("freeze"),
        group: Group::View,
        valid: Valid::Following,
    },
    Binding {
        keys: "H",
        presses: &[c('H', Action::Show(Screen::Changes))],
        help: "what changed in the last hour",
        footer: Some("changes"),
        group: Group::View,
        valid: Valid::Reading(KeySet::EventLog),
    },
    Binding {
        keys: "f",
        presses: &[c('f', Action::Log)],
        help: "follow the log of the node",
        footer: None,
        group: Group::View,
        valid: Valid::Reading(KeySet::Nodes),
    },
    Binding {
        keys: "l",
        presses: &[c('l', Action::NextLevel)],
        help: "minimum level",
        footer: Some("level"),
        group: Group::View,
        valid: Valid::On(KeySet::EventLog),
    },
    Binding {
        keys: "t",
        presses: &[c('t', Action::NextKind)],
        help: "kinds of events shown",
        footer: Some("kinds"),
        group: Group::View,
        valid: Valid::On(KeySet::EventLog),
    },
    Binding {
        keys: "t",
        presses: &[c('t', Action::NextValueFormat)],
        help: "value as text, JSON or hex",
        footer: Some("format"),
        group: Group::View,
        valid: Valid::On(KeySet::KeyValues),
    },
    Binding {
        keys: "u",
        presses: &[c('u', Action::Reveal)],
        help: "reveal a secret value",
        footer: None,
        group: Group::View,
        valid: Valid::Present,
    },
    Binding {
        keys: "z",
        presses: &[c('z', Action::ZoomPane)],
        help: "zoom the pane",
        footer: Some("zoom"),
        group: Group::View,
        valid: Valid::On(KeySet::Zoom),
    },
    Binding {
        keys: "i",
        presses: &[c('i', Action::Impact)],
        help: "impact of losing the nodes",
        footer: Some("impact"),
        group: Group::View,
        valid: Valid::On(KeySet::Impact),
    },
    Binding {
        keys: "+ -",
        presses: &[
            c('+', Action::ZoomTimeline(Zoom::In)),
            c('=', Action::ZoomTimeline(Zoom::In)),
            c('-', Action::ZoomTimeline(Zoom::Out)),
        ],
        help: "zoom in on the selected election (tab), zoom the timeline out",
        footer: None,
        group: Group::View,
        valid: Valid::Timeline,
    },
    Binding {
        keys: "o",
        presses: &[c('o', Action::Recovery)],
        help: "recover from a lost quorum",
        footer: Some("recovery"),
        group: Group::View,
        valid: Valid::Recovery,
    },
    Binding {
        keys: "A",
        presses: &[c('A', Action::DismissNotice)],
        help: "acknowledge that servers were removed",
        footer: Some("acknowledge"),
        group: Group::View,
        valid: Valid::Notice,
    },
    Binding {
        keys: "w",
        presses: &[c('w', Action::Save)],
        help: "save peers.json in the working directory",
        footer: None,
        group: Group::View,
        valid: Valid::Saving,
    },
    Binding {
        keys: "w",
        presses: &[c('w', Action::Wrap)],
        help: "wrap long lines",
        footer: Some("wrap"),
        group: Group::View,
        valid: Valid::On(KeySet::EventLog),
    },
    Binding {
        keys: "[ ]",
        presses: &[
            c('[', Action::TimeTravel(TimeStep::PreviousEvent)),
            c(']', Action::TimeTravel(TimeStep::NextEvent)),
        ],
        help: "previous event, next event",
        footer: Some("step"),
        group: Group::View,
        valid: Valid::Always,
    },
    Binding {
        keys: "{ }",
        presses: &[
            c('{', Action::TimeTravel(TimeStep::PreviousLeader)),
            c('}', Action::TimeTravel(TimeStep::NextLeader)),
        ],
        help: "previous leader, next leader",
        footer: None,
        group: Group::View,
        valid: Valid::Always,
    },
    Binding {
        keys: "\\",
        presses: &[c('\\', Action::TimeTravel(TimeStep::Present))],
        help: "back to the present",
        footer: Some("live"),
        group: Group::View,
        valid: Valid::Past,
    },
    Binding {
        keys: "space",
        presses: &[c(' ', Action::Play(PlaySpeed::Toggle))],
        help: "play or pause",
        footer: Some("play"),
        group: Group::View,
        valid: Valid::Past,
    },
    Binding {
        keys: "> <",
        presses: &[c('>', Action::Play(PlaySpeed::Faster)), c('<', Action::Play(PlaySpeed::Slower))],
        help: "ten times faster, slower",
        footer: None,
        group: Group::View,
        valid: Valid::Past,
    },
];

const GENERAL: &[Binding] = &[
    Binding {
        keys: "b",
        presses: &[c('b', Action::Show(Screen::Backup))],
        help: "show the backup",
        footer: Some("backup"),
        group: Group::Anywhere,
        valid: Valid::Backup,
    },
    Binding {
        keys: "y Y",
        presses: &[c('y', Action::Copy(CopyFormat::Row)), c('Y', Action::Copy(CopyFormat::Command))],
        help: "copy the row, copy as shell command or post-mortem",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "0-9",
        presses: &SCREEN_KEYS,
        help: "screen",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "|",
        presses: &[c('|', Action::ShowCompare)],
        help: "compare two agents, on Network",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "r",
        presses: &[c('r', Action::PollNow)],
        help: "poll now",
        footer: Some("refresh"),
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "a",
        presses: &[c('a', Action::OtherAgent)],
        help: "other agent",
        footer: Some("other agent"),
        group: Group::Anywhere,
        valid: Valid::SeveralAgents,
    },
    Binding {
        keys: "@",
        presses: &[c('@', Action::Datacenter)],
        help: "other datacenter",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Present,
    },
    Binding {
        keys: "v",
        presses: &[c('v', Action::Compare)],
        help: "compare the node's agent with the one in use",
        footer: None,
        group: Group::View,
        valid: Valid::On(KeySet::Nodes),
    },
    Binding {
        keys: "v",
        presses: &[c('v', Action::Versions)],
        help: "history of the selected key or folder",
        footer: None,
        group: Group::View,
        valid: Valid::Reading(KeySet::KeyValues),
    },
    Binding {
        keys: "H",
        presses: &[c('H', Action::FolderHistory)],
        help: "history of the enclosing folder",
        footer: None,
        group: Group::View,
        valid: Valid::Reading(KeySet::FolderHistory),
    },
    Binding {
        keys: "t",
        presses: &[c('t', Action::NextList)],
        help: "next list",
        footer: None,
        group: Group::View,
        valid: Valid::Reading(KeySet::Restore),
    },
    Binding {
        keys: "d D",
        presses: &[c('d', Action::Discover { with_token: false }), c('D', Action::Discover { with_token: true })],
        help: "connect to the other servers, connect and send them the token",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Present,
    },
    Binding {
        keys: "p",
        presses: &[c('p', Action::Token)],
        help: "use another token",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Present,
    },
    Binding {
        keys: "C-l",
        presses: &[ctrl('l', Action::Redraw)],
        help: "repaint the screen",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: ":",
        presses: &[c(':', Action::Palette)],
        help: "find and run a command",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "?",
        presses: &[c('?', Action::Help)],
        help: "this help",
        footer: Some("help"),
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "q",
        presses: &[c('q', Action::Quit)],
        help: "back, or quit",
        footer: Some("quit"),
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "C-c",
        presses: &[ctrl('c', Action::Close)],
        help: "quit at once",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
    Binding {
        keys: "C-z",
        presses: &[ctrl('z', Action::Suspend)],
        help: "suspend the console",
        footer: None,
        group: Group::Anywhere,
        valid: Valid::Always,
    },
];
