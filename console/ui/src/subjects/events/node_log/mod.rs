//! The live log of one node, from that node's own agent. It is read while its screen is open, and never recorded.

mod view;

use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;

use super::kind::{EVENTS, LEVEL, LogRows, REPETITIONS, TEXT, TIME};
use crate::messages::node_agent::{NodeAgent, Purpose};
use crate::messages::node_log::LogWatch;
use crate::messages::object::ObjectRef;
use crate::messages::{Effect, KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::object::Scope;
use crate::model::kind::pane::PaneSpec;
use crate::model::offer::Offer;
use crate::model::place::StatusMessage;
use crate::panes::navigation;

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
    log.lines.view.settings = before.lines.view.settings;
    log.lines.view.settings.filter.wipe();
    log.lines.view.follow();
    log.lines.view.utc_offset_s = model.setup.utc_offset_s;
    node.clone_into(&mut log.node);
}

fn wanted(model: &Model) -> Option<LogWatch> {
    let log = &model.cluster.private.node_log;
    (!log.node.is_empty()).then(|| LogWatch {
        agent: NodeAgent::of(model, &log.node, Purpose::Read),
        level: log.lines.view.level.min(Level::Info),
        retries: log.retries,
    })
}

/// Whether the Log screen shows this offer among its notes, because a popup would cover the last lines of a node that
/// has just failed.
pub(crate) fn has_note_for(model: &Model, offer: &Offer) -> bool {
    let has_lines = !model.cluster.private.node_log.lines.store().is_empty();
    model.place.screen == Screen::Log && (has_lines || *offer != Offer::Consent)
}
