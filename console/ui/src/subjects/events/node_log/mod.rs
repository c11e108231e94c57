//! The live log of one node, from that node's own agent. It is read while its screen is open, and never recorded.

mod view;

use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;
use shared_events::{Body, Event, Level, LogEvent};
use shared_i18n::t;
use shared_time::WallTime;

use super::kind::{EVENTS, LEVEL, LogRows, REPETITIONS, TEXT, TIME};
use super::log_parser::{self, Line};
use super::monitor_log::classify;
use super::state::{EventLog, NewEntry};
use crate::kind::ObjectKind;
use crate::kind::object::{ObjectRef, Scope};
use crate::kind::pane::PaneSpec;
use crate::model::Model;
use crate::model::place::StatusMessage;
use crate::msg::KindId;
use crate::msg::{Effect, Screen};
use crate::node_agent::{Attempt, NodeAgent, Purpose};
use crate::update::navigation;
use crate::update::reach::Offer;

/// The kind of a node's log lines. Its scope is the name of the node.
pub static NODE_LOG: ObjectKind = ObjectKind {
    watch: |model, watch| watch.log = wanted(model).map(Box::new),
    is_confidential: true,
    list: Some(&LogRows {
        log: |model| &model.cluster.private.node_log.lines,
        log_mut: |model| &mut model.cluster.private.node_log.lines,
        columns: &[TIME, LEVEL.mark(|_, row| Some(row.mark)), TEXT, REPETITIONS],
    }),
    scope: Scope {
        // Each visit starts with an empty log, since the lines between two visits are unknown.
        is_watched: |model| model.cluster.catalog_watch.log.is_some(),
        ..Scope::new(|model| &model.cluster.private.node_log.node, set_scope)
    },
    detail: EVENTS.detail,
    actions: EVENTS.actions,
    open: EVENTS.open,
    row: EVENTS.row,
    pane: PaneSpec { draw: view::draw, overhead: view::overhead, has_filter_line: true, ..PaneSpec::DEFAULT },
    ..ObjectKind::new(KindId::Log, Screen::Log, || t!("Log"))
};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeLog {
    node: String,
    pub(super) lines: EventLog,
    link: Link,
    /// Counts the operator's requests to try again.
    retries: u32,
}

/// The log that the client follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogWatch {
    pub agent: NodeAgent,
    pub level: Level,
    /// A new value makes the client try all ways again at once.
    pub retries: u32,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Link {
    #[default]
    Connecting,
    Open {
        address: String,
    },
    Failed(Vec<Attempt>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum LogReport {
    Link(Link),
    /// The lines that a Quorate agent has kept.
    Past(Vec<Event>),
    Lines(Vec<String>),
}

pub(crate) fn log_ref(node: &str) -> ObjectRef {
    ObjectRef { scope: node.to_owned(), ..NODE_LOG.whole_list() }
}

/// Opens the log of the selected node.
pub(crate) fn open(model: &mut Model) -> Vec<Effect> {
    let Some(node) = model.selected_node() else {
        let text = t!("no member is selected").to_owned();
        model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Unknown, text });
        return Vec::new();
    };
    navigation::follow(model, &log_ref(&node))
}

fn set_scope(model: &mut Model, node: &str) {
    let before = std::mem::take(&mut model.cluster.private.node_log);
    let log = &mut model.cluster.private.node_log;
    log.lines.settings = before.lines.settings;
    log.lines.settings.filter.wipe();
    log.lines.follow();
    log.lines.utc_offset_s = model.setup.utc_offset_s;
    node.clone_into(&mut log.node);
}

fn wanted(model: &Model) -> Option<LogWatch> {
    let log = &model.cluster.private.node_log;
    (!log.node.is_empty()).then(|| LogWatch {
        agent: NodeAgent::of(model, &log.node, Purpose::Read),
        level: log.lines.level.min(Level::Info),
        retries: log.retries,
    })
}

/// Whether the Log screen shows this offer among its notes, because a popup would cover the last lines of a node that
/// has just failed.
pub(crate) fn has_note_for(model: &Model, offer: &Offer) -> bool {
    let has_lines = !model.cluster.private.node_log.lines.is_empty();
    model.place.screen == Screen::Log && (has_lines || *offer != Offer::Consent)
}

impl NodeLog {
    pub(crate) fn node(&self) -> &str {
        &self.node
    }

    /// The ways to the node's agent, if all have failed.
    pub(crate) fn attempts(&self) -> &[Attempt] {
        if let Link::Failed(attempts) = &self.link { attempts } else { &[] }
    }

    pub(crate) fn reconnect(&mut self) {
        self.link = Link::Connecting;
        self.retries = self.retries.wrapping_add(1);
    }

    /// Returns whether the report is about the open log.
    pub(crate) fn apply(&mut self, node: &str, at: WallTime, report: LogReport) -> bool {
        if node != self.node {
            return false;
        }
        match report {
            LogReport::Link(link) => self.link = link,
            LogReport::Past(events) => {
                // Compare times in whole milliseconds, which is the precision of the monitor's lines.
                let newest_ms = self.lines.newest().next().map(|entry| entry.at.micros() / 1_000);
                for event in events.iter().filter(|event| Some(event.time.micros() / 1_000) > newest_ms) {
                    if let Body::Log(LogEvent::Line { level, logger, message }) = &event.body {
                        self.push(event.time, Line { at: None, level: *level, logger, message });
                    }
                }
            }
            LogReport::Lines(lines) => {
                for message in &lines {
                    let unparsed = Line { at: None, level: Level::Info, logger: "", message };
                    self.push(at, log_parser::parse(message).unwrap_or(unparsed));
                }
            }
        }
        true
    }

    fn push(&mut self, received: WallTime, line: Line<'_>) {
        let (kind, mark) = classify(&line);
        let Line { at, level, logger, message } = line;
        let text = if logger.is_empty() { message.to_owned() } else { format!("{logger}: {message}") };
        self.lines.push(NewEntry { at: at.unwrap_or(received), node: self.node.clone(), kind, level, mark, text });
    }
}
