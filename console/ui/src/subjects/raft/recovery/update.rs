//! Saves the `peers.json` of the recovery pane.

use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_time::WallTime;

use super::state::{FILE, Plan};
use crate::cluster::event_log::{Kind, NewEntry};
use crate::messages::Effect;
use crate::model::Model;
use crate::model::place::StatusMessage;

pub(crate) fn save(model: &mut Model) -> Vec<Effect> {
    match Plan::of(model).file() {
        // The file has no secret, and the server that must read it may run as another user.
        Some(text) => vec![Effect::Save { name: FILE.to_owned(), text, is_public: true }],
        None => {
            let text = t!("there is no peers.json to save: no live voter with a known ID").to_owned();
            model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Warning, text });
            Vec::new()
        }
    }
}

/// Reports the result of [`Effect::Save`] in the status line and the event log.
pub(crate) fn saved(model: &mut Model, at: WallTime, result: Result<String, String>) -> bool {
    model.cluster.now = model.cluster.now.max(at);
    let (mark, level, text) = match result {
        Ok(place) => (Mark::Good, Level::Info, t!("saved as {place}", place)),
        Err(why) => (Mark::Failed, Level::Warn, t!("not saved: {why}", why)),
    };
    model.place.status_message = Some(StatusMessage { at, mark, text: text.clone() });
    model.cluster.event_log.push(NewEntry { at, node: "you".into(), kind: Kind::Action, level, mark, text });
    true
}
