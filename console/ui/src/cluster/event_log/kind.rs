//! The kinds and levels of events, and their words.

use serde::{Deserialize, Serialize};
use shared_api::changes;
use shared_events::Level;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    Raft,
    Gossip,
    Agent,
    Check,
    Session,
    Lock,
    Log,
    /// Operations started here, with their results
    Action,
    /// Messages of the console itself, such as connection changes
    Console,
    /// Changes of the catalog, of keys and of ACLs
    Change(changes::Kind),
}

impl Kind {
    pub fn word(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Gossip => "gossip",
            Self::Agent => "agent",
            Self::Check => "check",
            Self::Session => "session",
            Self::Lock => "lock",
            Self::Log => "log",
            Self::Action => "action",
            Self::Console => "link",
            Self::Change(kind) => object_word(kind),
        }
    }
}

/// The kinds of entries that the event log shows: all, a single one, or the changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kinds {
    #[default]
    All,
    Only(Kind),
    Changes,
}

impl Kinds {
    pub fn next(self) -> Self {
        match self {
            Self::All => Self::Only(Kind::Raft),
            Self::Only(Kind::Raft) => Self::Only(Kind::Gossip),
            Self::Only(Kind::Gossip) => Self::Only(Kind::Check),
            Self::Only(Kind::Check) => Self::Only(Kind::Session),
            Self::Only(Kind::Session) => Self::Only(Kind::Lock),
            Self::Only(Kind::Lock) => Self::Only(Kind::Agent),
            Self::Only(Kind::Agent) => Self::Only(Kind::Log),
            Self::Only(Kind::Log) => Self::Only(Kind::Action),
            Self::Only(Kind::Action) => Self::Changes,
            Self::Only(Kind::Console | Kind::Change(_)) | Self::Changes => Self::All,
        }
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Only(kind) => kind.word(),
            Self::Changes => "changes",
        }
    }
}

pub(crate) fn object_word(kind: changes::Kind) -> &'static str {
    match kind {
        changes::Kind::Node => "node",
        changes::Kind::Service => "service",
        changes::Kind::Check => "check",
        changes::Kind::Key => "key",
        changes::Kind::Token => "token",
        changes::Kind::Policy => "policy",
        changes::Kind::Role => "role",
    }
}

/// Level name in filters and titles.
pub fn level_word(level: Level) -> &'static str {
    match level {
        Level::Trace => "trace",
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
    }
}
