//! A cluster and its history, as data.

use std::collections::BTreeMap;

/// The client that keeps running, and has the TTL checks.
pub(super) const STEADY_CLIENT: &str = "app-1";
pub(super) const CLIENTS: [&str; 3] = [STEADY_CLIENT, "app-2", "app-3"];
/// The descriptions of the tokens that write keys.
pub(super) const AUTHORS: [&str; 2] = ["deploy bot", "on-call"];
/// The limited token may read no node, service or key whose name begins with this.
pub(super) const HIDDEN: &str = "secret";
pub(super) const LOCK_VALUE: &str = "1";
/// The folder that has more keys than one page.
pub(super) const FULL_FOLDER: &str = "bulk/";

pub(super) struct Scenario {
    pub(super) servers: Vec<String>,
    /// The agent that consoles, verbs and the browser ask.
    pub(super) asked: String,
    /// The key of the screen that the console shows during the history.
    pub(super) screen: char,
    /// The steps before the console connects.
    pub(super) setup: Vec<Step>,
    pub(super) history: Vec<Step>,
}

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Registers at the node's agent if there is one, and otherwise in the catalog.
    Register {
        nodes: Vec<Node>,
        instances: Vec<Instance>,
        checks: Vec<Check>,
    },
    /// Sets the status of checks.
    Report(Vec<Check>),
    Write {
        keys: Vec<String>,
        author: &'static str,
        value: &'static str,
    },
    /// Creates a session that locks these keys.
    Lock {
        session: String,
        node: String,
        keys: Vec<String>,
    },
    Create(Object, String),
    Leave(&'static str),
    Crash(&'static str),
    Return(&'static str),
    /// Starts a program that keeps deregistering an instance at an agent that does not have it.
    Misdirect {
        agent: String,
        instance: Instance,
    },
    /// Cuts the console off.
    Disconnect,
    Reconnect,
    Pause {
        seconds: i64,
    },
    /// Compares what this token is shown with the truth.
    Look(Reader),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reader {
    Full,
    Limited,
}

/// The objects of which the truth knows only the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    Token,
    Policy,
    Role,
    Query,
}

/// Ordered from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Status {
    Critical,
    Warning,
    Passing,
}

impl Status {
    pub(super) const ALL: [Self; 3] = [Self::Critical, Self::Warning, Self::Passing];

    pub(super) fn word(self) -> &'static str {
        ["critical", "warning", "passing"][self as usize]
    }

    pub(super) fn glyph(self) -> &'static str {
        ["✖", "▲", "●"][self as usize]
    }
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) meta: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) node: String,
    pub(super) id: String,
    pub(super) service: String,
    /// Empty for the address of the node.
    pub(super) address: String,
    pub(super) port: u16,
    pub(super) tags: Vec<String>,
    pub(super) meta: BTreeMap<String, String>,
}

#[derive(Clone, Debug)]
pub(super) struct Check {
    pub(super) node: String,
    pub(super) id: String,
    /// The ID of the instance; empty for a check of the node.
    pub(super) instance: String,
    pub(super) status: Status,
    pub(super) note: &'static str,
}
