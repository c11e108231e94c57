//! Opens the history of keys and a backup, and requests what they show.
//!
//! These reads can be large, so they are not polled: they are repeated for `r`, a new connection and a restore.

use std::sync::Arc;

use shared_cluster::operation::Task;
use shared_i18n::t;
use shared_time::WallTime;

use crate::cluster::keys::Reading;
use crate::cluster::keys::versions::KeyHistory;
use crate::messages::backup::Backup;
use crate::messages::key_query::{Query, Reply, Selection};
use crate::messages::{Effect, Screen};
use crate::model::Model;
use crate::model::place::Overlay;
use crate::panes::{navigation, status};
use crate::subjects::keys::versions::kind::VERSIONS;
use crate::update::task;

pub fn open_backup(model: &mut Model, backup: Arc<Backup>) {
    model.cluster.private.keys.browser.backup = Some(backup);
    model.place.screen = Screen::Backup;
}

/// Opens the history of a folder: on the Keys screen that of the open folder, and within a history that of the folder
/// above, which need not exist any more.
pub(crate) fn open_folder_history(model: &mut Model) {
    let is_in_history = model.place.screen == Screen::KeyHistory;
    let folder = if is_in_history {
        model.cluster.private.keys.history.keys.parent()
    } else {
        Selection::prefix(&model.cluster.private.keys.folder)
    };
    open_history(model, folder);
}

pub(crate) fn open_selected_history(model: &mut Model) {
    match model.cluster.private.keys.selected() {
        Some(name) => open_history(model, Selection { name: name.to_owned(), is_prefix: name.ends_with('/') }),
        None => open_folder_history(model),
    }
}

fn open_history(model: &mut Model, keys: Selection) {
    model.cluster.private.keys.history = KeyHistory::of(keys);
    model.cluster.private.keys.reading = None;
    if model.place.screen != Screen::KeyHistory {
        navigation::push(model, &VERSIONS.whole_list());
    }
    model.place.overlay = Overlay::None;
    navigation::focus(model, &VERSIONS);
}

pub(crate) fn next_list(model: &mut Model) -> Vec<Effect> {
    if model.place.screen == Screen::Backup {
        model.cluster.private.keys.browser.next_section();
    } else if model.cluster.private.keys.history.keys.is_prefix {
        model.cluster.private.keys.history.next_view();
    } else {
        return status::reject(model, t!("a single key has no other list: H opens its folder's history").to_owned());
    }
    model.cluster.private.keys.reading = None;
    Vec::new()
}

pub(crate) fn effects(model: &mut Model) -> Option<Effect> {
    let wanted = wanted(model);
    if wanted.as_ref() == model.cluster.private.keys.reading.as_ref().map(|reading| &reading.query) {
        return None;
    }
    model.cluster.private.keys.reading =
        wanted.clone().map(|query| Reading { query, answered_at: None, failure: None });
    Some(Effect::Query { agent: task::agent_with_token(model), query: wanted? })
}

fn wanted(model: &Model) -> Option<Query> {
    let keys = &model.cluster.private.keys;
    let task = model.activity.task.as_ref();
    let is_restoring = task.is_some_and(|run| run.task == Task::RestoreSnapshot && !run.has_ended());
    let is_applying = keys.application.is_some() || is_restoring;
    match model.place.screen {
        _ if is_applying || !model.cluster.is_live() => None,
        Screen::KeyHistory => Some(Query::History { keys: keys.history.keys.clone(), view: keys.history.view }),
        Screen::Backup => Some(Query::Live { section: keys.browser.section, folder: keys.browser.live_folder.clone() }),
        _ => None,
    }
}

pub(crate) fn replied(model: &mut Model, at: WallTime, query: &Query, reply: Reply) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    if wanted(model).as_ref() != Some(query) {
        return false;
    }
    let keys = &mut model.cluster.private.keys;
    let Some(reading) = &mut keys.reading else { return false };
    reading.answered_at = Some(at);
    match (reply, query) {
        (Reply::History(history), _) => keys.history.set(history),
        (Reply::Live(entries), _) => keys.browser.set_live(Some(entries)),
        (Reply::Failed(why), Query::Live { .. }) => {
            keys.browser.set_live(None);
            reading.failure = Some(why);
        }
        (Reply::Failed(why), Query::History { .. }) => {
            keys.history.set(Default::default());
            keys.history.status = None;
            reading.failure = Some(why);
        }
    }
    true
}
