//! The table of screens: one row per screen, with its key, its title, its panes and the keys that work on it.

use super::panes::Pane;
use crate::msg::Screen;
use crate::subjects::events::state::Kind;

/// One screen.
#[derive(Clone, Copy, Debug)]
pub struct ScreenRow {
    pub screen: Screen,
    /// Shows the screen from everywhere.
    pub key: char,
    pub title: &'static str,
    /// Title on narrow terminals.
    pub short_title: &'static str,
    /// Panes that can have the focus, in tab order. At least one.
    pub panes: &'static [Pane],
    /// Optional keys that work here.
    pub keys: &'static [KeySet],
    /// Events at which `[` and `]` stop; `None` for all.
    pub history: Option<Kind>,
}

/// Groups of keys that work on some screens only; `keymap` has the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySet {
    Filter,
    Sort,
    /// Tab to the next pane, or to the other gossip pool.
    Tab,
    /// Zoom of a pane.
    Zoom,
    /// Operations on nodes, faults in demo nodes, impact.
    Nodes,
    Maintenance,
    Timeline,
    /// Follow, freeze, level and kinds of the event log.
    EventLog,
    /// Editing keys, and the format of their values.
    KeyValues,
    /// Marking and deregistering service instances.
    Instances,
    /// Sessions and tokens.
    Access,
    /// Opening the history of a folder.
    FolderHistory,
    /// The rows of the history of keys.
    Versions,
    /// The lists from which keys are restored.
    Restore,
}

/// All screens, in the order of the tabs.
///
/// To add a screen:
/// 1. Add a variant to [`Screen`] and a row here.
/// 2. Write its draw function in `view/NAME.rs` and call it in `view::screen`. It is not in the row, because
///    `model` must not know the terminal.
/// 3. If no existing pane fits, add one to [`Pane`]: its data in `model/NAME.rs`, its key handling in
///    `update/panes/NAME.rs`, its drawing in `view::pane`.
///
/// The compiler reports each `match` that lacks the new screen or pane. Tabs, help, footer, number keys and
/// stepping through time use the row.
pub const SCREENS: &[ScreenRow] = &[
    ScreenRow {
        screen: Screen::Overview,
        key: '1',
        title: "Overview",
        short_title: "Over",
        panes: &[Pane::Servers, Pane::Attention, Pane::RecentEvents],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom, KeySet::Nodes, KeySet::Maintenance],
        history: None,
    },
    ScreenRow {
        screen: Screen::Members,
        key: '2',
        title: "Members",
        short_title: "Memb",
        panes: &[Pane::Members],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Nodes, KeySet::Maintenance],
        history: Some(Kind::Gossip),
    },
    ScreenRow {
        screen: Screen::Raft,
        key: '3',
        title: "Raft",
        short_title: "Raft",
        panes: &[Pane::Replication, Pane::Elections],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom, KeySet::Nodes, KeySet::Timeline],
        history: Some(Kind::Raft),
    },
    ScreenRow {
        screen: Screen::Services,
        key: '4',
        title: "Services",
        short_title: "Svc",
        panes: &[Pane::Services, Pane::Instances, Pane::Checks],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom, KeySet::Maintenance, KeySet::Instances],
        history: Some(Kind::Check),
    },
    ScreenRow {
        screen: Screen::Events,
        key: '5',
        title: "Events",
        short_title: "Events",
        panes: &[Pane::Events],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::EventLog],
        history: None,
    },
    ScreenRow {
        screen: Screen::Network,
        key: '6',
        title: "Network",
        short_title: "Net",
        panes: &[Pane::Suspicions, Pane::RoundTrips, Pane::Compare],
        keys: &[KeySet::Tab, KeySet::Zoom, KeySet::Nodes],
        history: Some(Kind::Gossip),
    },
    ScreenRow {
        screen: Screen::Doctor,
        key: '7',
        title: "Doctor",
        short_title: "Doctor",
        panes: &[Pane::Findings],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Zoom],
        history: None,
    },
    ScreenRow {
        screen: Screen::Keys,
        key: '8',
        title: "Keys",
        short_title: "Keys",
        panes: &[Pane::Keys, Pane::Value],
        keys: &[KeySet::Filter, KeySet::Tab, KeySet::Zoom, KeySet::KeyValues, KeySet::FolderHistory],
        history: None,
    },
    ScreenRow {
        screen: Screen::Metrics,
        key: '9',
        title: "Metrics",
        short_title: "Metr",
        panes: &[Pane::Metrics],
        keys: &[],
        history: Some(Kind::Raft),
    },
    ScreenRow {
        screen: Screen::Access,
        key: '0',
        title: "Access",
        short_title: "Acc",
        panes: &[Pane::Sessions, Pane::Tokens, Pane::Policies, Pane::AuthMethods],
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom, KeySet::Access],
        history: None,
    },
];

/// Screens without a tab. The tab with the same key is marked.
pub const INNER_SCREENS: &[ScreenRow] = &[
    ScreenRow {
        screen: Screen::KeyHistory,
        key: '8',
        title: "Key history",
        short_title: "Key history",
        panes: &[Pane::Versions, Pane::Diff],
        keys: &[KeySet::Filter, KeySet::Tab, KeySet::Zoom, KeySet::FolderHistory, KeySet::Versions, KeySet::Restore],
        history: None,
    },
    ScreenRow {
        screen: Screen::Backup,
        key: 'b',
        title: "Backup",
        short_title: "Backup",
        panes: &[Pane::Backup, Pane::Diff],
        keys: &[KeySet::Filter, KeySet::Tab, KeySet::Zoom, KeySet::Restore],
        history: None,
    },
];

/// The row of a screen.
pub fn row(screen: Screen) -> &'static ScreenRow {
    SCREENS.iter().chain(INNER_SCREENS).find(|row| row.screen == screen).unwrap_or(&SCREENS[0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_screen_has_its_own_key_and_row() {
        for (at, screen) in SCREENS.iter().enumerate() {
            assert_eq!(row(screen.screen).title, screen.title);
            assert!(SCREENS[..at].iter().all(|other| other.key != screen.key), "{}", screen.title);
        }
    }
}
