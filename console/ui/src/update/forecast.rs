//! Requests the forecast of a running sequence, the open dialog or the impact overlay, and keeps it current.

use shared_cluster::operation::OperationKind;

use super::{sequence, task};
use crate::messages::Effect;
use crate::messages::forecast::{Change, Forecast};
use crate::model::Model;
use crate::model::actions::forecast::Reading;
use crate::model::place::Overlay;
use crate::subjects::target;

fn wanted(model: &Model) -> Option<Change> {
    if model.place.overlay == Overlay::Impact && model.past.is_none() {
        let nodes = target::lost_nodes(model);
        return (!nodes.is_empty()).then(|| Change::loss_of(nodes));
    }
    model.form()?.action.get().change(model)
}

pub(super) fn request(model: &mut Model) -> Option<Effect> {
    let previous = model.activity.forecast.take();
    let of_sequence = sequence::next_change(model);
    // The forecast of a task is read from the agent that will also make the change.
    let is_task =
        of_sequence.is_none() && model.form().is_some_and(|form| matches!(form.kind(), OperationKind::Task(_)));
    let agent = if is_task { task::agent_with_token(model) } else { model.cluster.active };
    let change = of_sequence.or_else(|| wanted(model))?;
    let previous = previous.filter(|reading| reading.change == change);
    if previous.as_ref().is_some_and(|reading| reading.is_pending || reading.overdue_us(model.cluster.now).is_none()) {
        model.activity.forecast = previous;
        return None;
    }
    let result = previous.and_then(|reading| reading.result);
    model.activity.forecast = Some(Reading { change: change.clone(), result, is_pending: true });
    Some(Effect::Forecast { agent, change })
}

pub(super) fn received(model: &mut Model, change: &Change, forecast: Forecast) -> bool {
    let now = model.cluster.now;
    let must_be_read = forecast.is_severe() && model.forecast_of(change) != Some(&forecast);
    let Some(reading) = model.activity.forecast.take_if(|reading| reading.change == *change) else {
        return false;
    };
    if must_be_read && let Some(form) = model.form_mut() {
        form.unread_since = now;
    }
    model.activity.forecast = Some(Reading { result: Some((forecast, now)), is_pending: false, ..reading });
    true
}
