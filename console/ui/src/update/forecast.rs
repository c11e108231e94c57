//! Requests the forecast of the open dialog or impact overlay, and keeps it current.

use shared_time::WallTime;

use crate::actions::forecast::{Change, Forecast, Reading};
use crate::actions::target;
use crate::model::Model;
use crate::model::place::Overlay;
use crate::msg::Effect;

/// A forecast is read again after this time, since a dialog can stay open for long.
const PERIOD_US: u64 = 10_000_000;
/// Finding the locks of a session takes a read of all keys.
const PERIOD_WITH_SESSIONS_US: u64 = 60_000_000;

fn wanted(model: &Model) -> Option<Change> {
    if model.place.overlay == Overlay::Impact && model.past.is_none() {
        let nodes = target::nodes(model);
        return (!nodes.is_empty()).then(|| Change::loss_of(nodes));
    }
    model.form()?.action.get().change(model)
}

pub(super) fn request(model: &mut Model) -> Option<Effect> {
    let previous = model.cluster.forecast.take();
    let change = wanted(model)?;
    let previous = previous.filter(|reading| reading.change == change);
    if previous.as_ref().is_some_and(|reading| !is_outdated(reading, model.now)) {
        model.cluster.forecast = previous;
        return None;
    }
    let result = previous.and_then(|reading| reading.result);
    model.cluster.forecast = Some(Reading { change: change.clone(), result, answered_at: None });
    Some(Effect::Forecast { agent: model.cluster.active, change })
}

fn is_outdated(reading: &Reading, now: WallTime) -> bool {
    let period_us = match &reading.result {
        // A deletion refers to the keys as they were shown.
        Some(Forecast::Keys(_)) => return false,
        Some(Forecast::Services(impact)) if impact.sessions > 0 => PERIOD_WITH_SESSIONS_US,
        _ => PERIOD_US,
    };
    reading.answered_at.is_some_and(|at| now.micros_since(at) >= period_us)
}

pub(super) fn received(model: &mut Model, change: &Change, forecast: Forecast) -> bool {
    let Some(mut reading) = model.cluster.forecast.take_if(|reading| reading.change == *change) else { return false };
    if let Some(form) = model.form_mut() {
        form.action.get_mut().receive(&forecast);
    }
    reading.result = Some(forecast);
    reading.answered_at = Some(model.now);
    model.cluster.forecast = Some(reading);
    true
}
