//! Starts the doctor for its screen, and takes the findings.

use shared_time::WallTime;

use super::state::Diagnosis;
use crate::model::Model;
use crate::msg::{Effect, Screen};

/// Opening the screen repeats an examination of this age. None runs unasked, since it queries all members.
const OUTDATED_US: u64 = 30_000_000;

pub(crate) fn opened(model: &mut Model) {
    model.cluster.doctor.is_wanted =
        model.cluster.doctor.last.as_ref().is_none_or(|(at, _)| model.now.micros_since(*at) > OUTDATED_US);
}

pub(crate) fn examine(model: &mut Model) -> Option<Effect> {
    let is_due = std::mem::take(&mut model.cluster.doctor.is_wanted) && model.place.screen == Screen::Doctor;
    if !is_due || model.cluster.doctor.is_running {
        return None;
    }
    model.cluster.doctor.is_running = true;
    Some(Effect::Examine { agent: model.cluster.active, discover: model.setup.discover })
}

pub(crate) fn examined(model: &mut Model, at: WallTime, diagnosis: Diagnosis) -> bool {
    model.cluster.doctor.last = Some((at, diagnosis));
    model.cluster.doctor.is_running = false;
    model.cluster.doctor.table.invalidate();
    true
}
