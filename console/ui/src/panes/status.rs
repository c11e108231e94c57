//! Tells the operator why a key did nothing.

use shared_cluster::mark::Mark;

use crate::messages::Effect;
use crate::model::Model;
use crate::model::place::StatusMessage;

pub(crate) fn reject(model: &mut Model, text: String) -> Vec<Effect> {
    model.place.status_message = Some(StatusMessage { at: model.cluster.now, mark: Mark::Warning, text });
    Vec::new()
}
