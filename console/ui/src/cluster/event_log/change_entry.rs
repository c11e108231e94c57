//! A change as an entry of the event log, and its words.

use std::sync::Arc;

use shared_api::changes::{Action, Change, Kind, LockAction, LockChange, Object};
use shared_api::kv_history::Author;
use shared_cluster::deletion::short_id;
use shared_cluster::handovers::loss_reason;
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_lists::health::is_maintenance;
use shared_lists::shown;

use super::difference;
use super::entry::{Clock, Entry, NewEntry, Subject, Topic};
use super::kind::{self as events, object_word};

/// The entry of a change. It is from the object's node, or from the author if the object has no node.
pub(super) fn of(change: &Change) -> Entry {
    let entry = change.lock.as_ref().map_or_else(|| of_object(change), |lock| of_lock(change, lock));
    Entry { times: change.count, change: Some(Arc::new(change.clone())), ..entry.detail() }
}

fn of_object(change: &Change) -> Entry {
    let object = &*change.object;
    let text = match difference::summary(change) {
        Some(summary) => format!("{}: {summary}", text(change)),
        None => text(change),
    };
    let (node, text) = match authors(change) {
        author if object.node.is_empty() => (author.unwrap_or_default(), text),
        Some(author) => (object.node.clone(), t!("{text}, by {author}", text, author)),
        None => (object.node.clone(), text),
    };
    let loss = if is_of_maintenance(object) { Action::Created } else { Action::Deleted };
    let mark = if change.action == loss { Mark::Warning } else { Mark::Good };
    let kind = events::Kind::Change(object.kind);
    let new = NewEntry { at: change.time, node, kind, level: Level::Info, mark, text };
    let topic = match object.kind {
        Kind::Service => Topic::Instance { is_removed: change.action == Action::Deleted },
        kind => Topic::Change(kind, action_word(change)),
    };
    // A token has the index of the list in which the console has found it, which differs at each connection.
    let is_dated_by_list = object.kind == Kind::Token && change.action == Action::Created;
    let clock = Clock::Servers(if is_dated_by_list { 0 } else { change.index });
    new.about(Subject::new(topic, &object.node, &object.id), clock)
}

/// The entry of a key that was locked or unlocked. It is from the node of the session.
fn of_lock(change: &Change, lock: &LockChange) -> Entry {
    let mark = lock_mark(lock.action);
    let level = if mark == Mark::Warning { Level::Warn } else { Level::Info };
    let key = shown::name(&change.object.id);
    let text = lock_text(&t!("{key} by {name}", key, name = holder_name(lock)), lock.action);
    let text = if change.action == Action::Deleted { t!("{text}; key deleted", text) } else { text };
    let new = NewEntry { at: change.time, node: lock.node.clone(), kind: events::Kind::Lock, level, mark, text };
    let topic = Topic::Lock { is_acquired: lock.action == LockAction::Acquired };
    let identity = if lock.session_id.is_empty() { &change.object.id } else { &lock.session_id };
    new.about(Subject::new(topic, "", identity), Clock::Servers(change.index))
}

pub(crate) fn lock_mark(action: LockAction) -> Mark {
    match action {
        LockAction::Acquired => Mark::Good,
        _ if loss_reason(action).is_some() => Mark::Warning,
        _ => Mark::Quiet,
    }
}

/// Says what has happened to a lock. `what` names its key or its session.
pub(crate) fn lock_text(what: &str, action: LockAction) -> String {
    match (action, loss_reason(action)) {
        (_, Some(reason)) => t!("lock lost: {what}: {reason}", what, reason),
        (LockAction::Acquired, None) => t!("lock acquired: {what}", what),
        (LockAction::Released, None) => t!("lock released: {what}", what),
        (_, None) => t!("lock released or lost: {what}", what),
    }
}

/// The name of the session, or else the start of its ID, or else `?`.
pub(crate) fn holder_name(lock: &LockChange) -> &str {
    [&*lock.session, short_id(&lock.session_id)].into_iter().find(|name| !name.is_empty()).unwrap_or("?")
}

/// The order of changes. Within one command, a node comes before its services, and these before their checks.
/// A lock is given up before it is acquired.
pub(super) fn order(change: &Change) -> impl Ord {
    let is_acquisition = change.lock.as_ref().is_some_and(|lock| lock.action == LockAction::Acquired);
    (change.time, change.index, change.object.kind, &change.object.id, &change.object.node, is_acquisition)
}

fn text(change: &Change) -> String {
    let object = &*change.object;
    let kind = object_word(object.kind);
    let name = match object {
        Object { name, id, .. } if name.is_empty() || name == id => shown::name(id),
        Object { kind: Kind::Service | Kind::Check, name, id, .. } => {
            format!("{} ({})", shown::name(name), shown::name(id)).into()
        }
        Object { name, .. } => shown::name(name),
    };
    let is_in_catalog = !object.node.is_empty();
    let drained = if object.name.is_empty() { &object.node } else { &object.name };
    match change.action {
        Action::Created if is_of_maintenance(object) => t!("maintenance enabled: {name}", name = drained),
        Action::Deleted if is_of_maintenance(object) => t!("maintenance disabled: {name}", name = drained),
        Action::Created if object.kind == Kind::Service => t!("service registered: {name}", name),
        Action::Deleted if object.kind == Kind::Service => t!("service deregistered: {name}", name),
        Action::Created if is_in_catalog => t!("{kind} registered: {name}", kind, name),
        Action::Deleted if is_in_catalog => t!("{kind} deregistered: {name}", kind, name),
        Action::Created => t!("{kind} created: {name}", kind, name),
        Action::Updated => t!("{kind} updated: {name}", kind, name),
        Action::Written => t!("{kind} written: {name}", kind, name),
        Action::Deleted => t!("{kind} deleted: {name}", kind, name),
    }
}

/// The description and the accessor ID of each author.
pub(crate) fn author_names(change: &Change) -> Vec<&str> {
    change.authors().flat_map(|author| [&*author.description, &*author.accessor_id]).collect()
}

fn is_of_maintenance(object: &Object) -> bool {
    object.kind == Kind::Check && is_maintenance(&object.id)
}

pub(crate) fn action_word(Change { object, action, .. }: &Change) -> &'static str {
    let is_in_catalog = !object.node.is_empty();
    match action {
        Action::Created if is_of_maintenance(object) => "enabled",
        Action::Deleted if is_of_maintenance(object) => "disabled",
        Action::Created if is_in_catalog => "registered",
        Action::Deleted if is_in_catalog => "deregistered",
        Action::Created => "created",
        Action::Updated => "updated",
        Action::Written => "written",
        Action::Deleted => "deleted",
    }
}

pub(crate) fn label(Object { kind, id, name, node }: &Object) -> String {
    match kind {
        Kind::Service | Kind::Check if id.contains(name) => t!("{id} on {node}", id, node),
        Kind::Service | Kind::Check => t!("{id} on {node}", id = format!("{name}/{id}"), node),
        _ if name.is_empty() => id.clone(),
        _ => name.clone(),
    }
}

/// The last author, with the number of other authors: `deploy bot +2`.
pub(crate) fn authors(change: &Change) -> Option<String> {
    let last = change.author.as_deref().map(author_name);
    match change.earlier_authors.len() {
        0 => last.map(str::to_owned),
        others => Some(format!("{} +{others}", last.unwrap_or("?"))),
    }
}

fn author_name(author: &Author) -> &str {
    if author.description.is_empty() { &author.accessor_id } else { &author.description }
}
