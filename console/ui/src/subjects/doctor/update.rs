//! Starts the doctor for its screen, takes the findings, and leads from one to its subject.

use shared_events::Pool;
use shared_time::WallTime;

use super::state::Diagnosis;
use crate::model::{Model, Overlay};
use crate::msg::{Effect, Screen};
use crate::update::palette;

/// Opening the screen repeats an examination of this age. None runs unasked, since it queries all members.
const OUTDATED_US: u64 = 30_000_000;

pub(crate) fn opened(model: &mut Model) {
    model.doctor.is_wanted = model.doctor.last.as_ref().is_none_or(|(at, _)| model.now.micros_since(*at) > OUTDATED_US);
}

pub(crate) fn examine(model: &mut Model) -> Option<Effect> {
    let is_due = std::mem::take(&mut model.doctor.is_wanted) && model.screen == Screen::Doctor;
    if !is_due || model.doctor.is_running {
        return None;
    }
    model.doctor.is_running = true;
    Some(Effect::Examine { agent: model.active, discover: model.setup.discover })
}

pub(crate) fn examined(model: &mut Model, at: WallTime, diagnosis: Diagnosis) -> bool {
    model.doctor.last = Some((at, diagnosis));
    model.doctor.is_running = false;
    model.doctor.table.invalidate();
    true
}

/// Selects the node, service or key of the selected finding on its screen. A finding without one is shown whole.
pub(crate) fn open_subject(model: &mut Model) -> Vec<Effect> {
    let Some(finding) = model.doctor.selected().cloned() else { return Vec::new() };
    let subject = &finding.subject;
    let is_member = |name: &&str| model.members.find(Pool::Lan, name).is_some();
    let node = finding.member.as_deref().into_iter().chain(subject.split([',', '/', ' '])).find(is_member);
    let effects = match node {
        _ if finding.id == "large-value" => palette::select_key(model, subject),
        _ if node != Some(subject) && model.services.find(subject).is_some() => palette::select_service(model, subject),
        Some(node) => palette::select_node(model, Screen::Members, node),
        None => {
            model.overlay = Overlay::Detail;
            model.overlay_top = 0;
            return Vec::new();
        }
    };
    model.opened_from = Some(Screen::Doctor);
    effects
}
