//! The table of screens: one row per screen, with its key, its title and the keys that work on it.

use std::sync::LazyLock;

use super::kind::ObjectKind;
use super::kind::key_set::KeySet;
use crate::cluster::event_log::Kind;
use crate::messages::Screen;

/// One screen.
#[derive(Clone, Copy, Debug)]
pub struct ScreenRow {
    pub screen: Screen,
    /// The key that opens this screen from any other.
    pub key: char,
    pub title: &'static str,
    /// Title on narrow terminals.
    pub short_title: &'static str,
    /// The optional groups of keys that work on this screen, in addition to the actions of the kinds that it shows.
    pub keys: &'static [KeySet],
    /// The kind of events at which the keys `[` and `]` stop when they step through the history on this screen. `None`
    /// stops at all events.
    pub history: Option<Kind>,
}

impl ScreenRow {
    pub fn has(&self, keys: KeySet) -> bool {
        self.keys.contains(&keys) || ObjectKind::on(self.screen).any(|kind| kind.has_keys(keys))
    }
}

/// All screens, in the order of the tabs.
pub const SCREENS: &[ScreenRow] = &[
    ScreenRow {
        screen: Screen::Overview,
        key: '1',
        title: "Overview",
        short_title: "Over",
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom],
        history: None,
    },
    ScreenRow {
        screen: Screen::Members,
        key: '2',
        title: "Members",
        short_title: "Memb",
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab],
        history: Some(Kind::Gossip),
    },
    ScreenRow {
        screen: Screen::Raft,
        key: '3',
        title: "Raft",
        short_title: "Raft",
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom, KeySet::Timeline],
        history: Some(Kind::Raft),
    },
    ScreenRow {
        screen: Screen::Services,
        key: '4',
        title: "Services",
        short_title: "Svc",
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom],
        history: Some(Kind::Check),
    },
    ScreenRow {
        screen: Screen::Events,
        key: '5',
        title: "Events",
        short_title: "Events",
        keys: &[KeySet::Filter, KeySet::Sort],
        history: None,
    },
    ScreenRow {
        screen: Screen::Network,
        key: '6',
        title: "Network",
        short_title: "Net",
        keys: &[KeySet::Tab, KeySet::Zoom],
        history: Some(Kind::Gossip),
    },
    ScreenRow {
        screen: Screen::Doctor,
        key: '7',
        title: "Doctor",
        short_title: "Doctor",
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Zoom],
        history: None,
    },
    ScreenRow {
        screen: Screen::Keys,
        key: '8',
        title: "Keys",
        short_title: "Keys",
        keys: &[KeySet::Filter, KeySet::Tab, KeySet::Zoom],
        history: None,
    },
    ScreenRow {
        screen: Screen::Metrics,
        key: '9',
        title: "Metrics",
        short_title: "Metr",
        keys: &[],
        history: Some(Kind::Raft),
    },
    ScreenRow {
        screen: Screen::Access,
        key: '0',
        title: "Access",
        short_title: "Acc",
        keys: &[KeySet::Filter, KeySet::Sort, KeySet::Tab, KeySet::Zoom],
        history: None,
    },
];

/// The screens that have no tab of their own. While one is open, the tab with the same key is highlighted.
pub const INNER_SCREENS: &[ScreenRow] = &[
    ScreenRow {
        screen: Screen::KeyHistory,
        key: '8',
        title: "Key history",
        short_title: "Key history",
        keys: &[KeySet::Filter, KeySet::Tab, KeySet::Zoom],
        history: None,
    },
    ScreenRow {
        screen: Screen::Changes,
        key: '5',
        title: "Changes",
        short_title: "Changes",
        keys: &[KeySet::Filter, KeySet::Sort],
        history: None,
    },
    ScreenRow {
        screen: Screen::Log,
        key: '5',
        title: "Log",
        short_title: "Log",
        keys: &[KeySet::Filter, KeySet::Sort],
        history: None,
    },
    ScreenRow {
        screen: Screen::Backup,
        key: 'b',
        title: "Backup",
        short_title: "Backup",
        keys: &[KeySet::Filter, KeySet::Tab, KeySet::Zoom],
        history: None,
    },
];

/// The rows of [`Screen::List`]. The palette opens them.
static LIST_SCREENS: LazyLock<Vec<ScreenRow>> = LazyLock::new(|| {
    let row = |kind: &ObjectKind| ScreenRow {
        screen: kind.screen,
        key: ':',
        title: kind.name(),
        short_title: kind.name(),
        keys: &[KeySet::Filter, KeySet::Sort],
        history: None,
    };
    ObjectKind::all().filter(|kind| matches!(kind.screen, Screen::List(_))).map(row).collect()
});

/// The row of a screen.
pub fn row(screen: Screen) -> &'static ScreenRow {
    SCREENS.iter().chain(INNER_SCREENS).chain(&*LIST_SCREENS).find(|row| row.screen == screen).unwrap_or(&SCREENS[0])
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
