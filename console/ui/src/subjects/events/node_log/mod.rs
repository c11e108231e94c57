//! The live log of one node, from that node's own agent. It is read while its screen is open, and never recorded.

mod view;

use serde::{Deserialize, Serialize};
use shared_cluster::mark::Mark;
use shared_events::{Body, Event, Level, LogEvent, Pool};
use shared_i18n::t;
use shared_time::WallTime;

use super::kind::{EVENTS, LEVEL, LogRows, REPETITIONS, TEXT, TIME};
use super::log_parser::{self, Line};
use super::monitor_log::classify;
use super::state::{EventLog, NewEntry};
use crate::connection::{AgentId, ConnectionError};
use crate::kind::ObjectKind;
use crate::kind::object::{ObjectRef, Scope};
use crate::kind::pane::PaneSpec;
use crate::model::Model;
use crate::model::discovery::Discover;
use crate::model::place::StatusMessage;
use crate::msg::{Effect, Screen};
use crate::update::navigation;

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
    ..ObjectKind::new("log", Screen::Log, || t!("Log"))
};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeLog {
    node: String,
    pub(super) lines: EventLog,
    link: Link,
    /// The host for which the operator has allowed the token and ssh. The consent is tied to the host, because the node
    /// may move to another one.
    allowed_host: Option<String>,
}

/// The log that the client follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogWatch {
    /// The agent whose address and settings lead to the node.
    pub agent: AgentId,
    pub node: String,
    pub datacenter: String,
    /// The node's address in the member list.
    pub host: Option<String>,
    pub level: Level,
    pub consent: Consent,
}

/// The credentials that the node's host may get. An address of the member list may be anybody's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consent {
    None,
    /// The host may get the credentials of the agent in use.
    Token,
    /// The host may get the credentials, and also a login by ssh, however the agent in use is reached.
    TokenAndSsh,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Link {
    #[default]
    Connecting,
    Open {
        address: String,
    },
    /// The addresses that were tried, with their errors.
    Failed(Vec<(String, ConnectionError)>),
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
        model.place.status_message = Some(StatusMessage { at: model.now, mark: Mark::Unknown, text });
        return Vec::new();
    };
    navigation::follow(model, &log_ref(&node))
}

fn set_scope(model: &mut Model, node: &str) {
    let before = std::mem::take(&mut model.cluster.private.node_log);
    let log = &mut model.cluster.private.node_log;
    log.allowed_host = before.allowed_host;
    log.lines.settings = before.lines.settings;
    log.lines.settings.filter.wipe();
    log.lines.follow();
    log.lines.utc_offset_s = model.setup.utc_offset_s;
    node.clone_into(&mut log.node);
}

fn host(model: &Model) -> Option<&str> {
    Some(&model.cluster.members.find(Pool::Lan, &model.cluster.private.node_log.node)?.state.address)
}

fn wanted(model: &Model) -> Option<LogWatch> {
    let log = &model.cluster.private.node_log;
    let own = (0..=u8::MAX)
        .zip(&model.cluster.agents)
        .find(|(_, agent)| agent.gets_token() && agent.is_node(&log.node) && agent.can_be_used());
    // `--send-token` is consent only for servers, not for clients.
    let is_server = model.cluster.members.find(Pool::Lan, &log.node).is_some_and(|member| member.is_server());
    let consent = match model.setup.discover {
        _ if is_allowed(model) => Consent::TokenAndSsh,
        Discover::WithToken if is_server => Consent::Token,
        Discover::WithToken | Discover::WithoutToken | Discover::Off => Consent::None,
    };
    (!log.node.is_empty()).then(|| LogWatch {
        agent: own.map_or(model.cluster.active, |(id, _)| AgentId(id)),
        node: log.node.clone(),
        datacenter: model.cluster.datacenter.clone().unwrap_or_default(),
        host: host(model).map(str::to_owned),
        level: log.lines.level.min(Level::Info),
        consent,
    })
}

/// Whether the Log screen offers the key `D`, with which the operator allows the token and an ssh login for the node's
/// host.
pub(crate) fn asks_for_consent(model: &Model) -> bool {
    let log = &model.cluster.private.node_log;
    model.place.screen == Screen::Log
        && matches!(log.link, Link::Failed(_))
        && !is_allowed(model)
        && host(model).is_some()
}

pub(crate) fn allow(model: &mut Model) {
    model.cluster.private.node_log.allowed_host = host(model).map(str::to_owned);
    model.cluster.private.node_log.link = Link::Connecting;
}

fn is_allowed(model: &Model) -> bool {
    host(model).is_some_and(|host| model.cluster.private.node_log.allowed_host.as_deref() == Some(host))
}

impl NodeLog {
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
