//! Direct changes of the model by the main loop and the recorder. None is recorded, or replayed in the past.

use std::convert::Infallible;

use super::history;
use crate::messages::{CatalogPurpose, DemoFault, Effect, Screen, Seek};
use crate::model::Model;
use crate::model::history::{History, LoadedSegment, Retention};
use crate::widget::capabilities::TerminalCapabilities;

/// Takes the faults that the demo's nodes have when the screen opens.
pub fn set_demo_faults(model: &mut Model, faults: Vec<DemoFault>) {
    model.demo.faults = faults;
}

/// Takes what the terminal has replied about itself, which may arrive at any time.
pub fn set_capabilities(model: &mut Model, capabilities: TerminalCapabilities) {
    model.setup.capabilities = capabilities;
    model.shown_mut().setup.capabilities = capabilities;
}

/// Shows the first part of a replay, which was read before the screen opened.
pub fn open_replay(model: &mut Model, seek: Seek, loaded: Box<LoadedSegment>) -> Vec<Effect> {
    model.seeking = Some(seek);
    history::sought(model, seek, Ok::<_, Infallible>(loaded))
}

/// Makes the model ask for all that a recording needs. It shows the Services screen, so that all instances are requested.
pub fn begin_recording(model: &mut Model) {
    model.place.screen = Screen::Services;
    model.cluster.catalog_watch.purpose = CatalogPurpose::Recording;
    model.history = History::new(Retention::Steps);
}

/// Notes that the rows of Events are printed. From now on, only events that arrive later have rows.
pub fn dismiss_events(model: &mut Model) {
    model.cluster.event_log.view.dismiss();
}

/// Notes that a frame is being drawn. Any change from now on needs another one.
pub fn begin_frame(model: &mut Model) {
    model.dirty = false;
}

/// Limits the scroll offset of the overlay to its hidden lines, which are known only after drawing.
pub fn end_frame(model: &mut Model, hidden_lines: usize) {
    let top = &mut model.shown_mut().place.overlay_top;
    *top = hidden_lines.min(*top);
}
