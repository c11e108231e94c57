//! The sizes of the panes of the Services screen.

use super::kind::SERVICES;
use crate::model::Model;
use crate::model::kind::groups::line_count;
use crate::model::pane_layout::bounded;
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::instances::kind::INSTANCES;

/// The width that the service table needs in addition to the name of a service.
const SERVICE_COLUMNS_WIDTH: usize = 24;
/// The borders and the header of a table.
const FRAME_HEIGHT: u16 = 3;
const DETAILS_HEIGHT: u16 = 4;
/// The rows that a long list of instances keeps beside the details of the selected one.
const INSTANCE_ROWS_MIN: u16 = 5;

/// Height of the checks below services and instances. Only tall terminals show them without the focus.
pub fn checks_height(model: &Model) -> u16 {
    match model.body_height() {
        body @ 36.. => body / 3,
        body @ 24.. if model.focused() == &CHECKS => body / 2,
        body if model.focused() == &CHECKS => body,
        _ => 0,
    }
}

/// Height of services and instances together, with their filter line.
pub fn services_body(model: &Model) -> u16 {
    model.body_height() - checks_height(model)
}

/// Width of the service table beside the instance table. Long names get up to half of the screen.
pub fn services_width(width: u16, name_width: usize) -> u16 {
    bounded(name_width + SERVICE_COLUMNS_WIDTH, (width * 7 / 20).clamp(46, 64), width / 2)
}

/// Detail lines about the selected instance. They give way to a list that would keep only a few of its rows.
pub fn instance_lines(model: &Model, height: u16) -> u16 {
    let rows = bounded(model.cluster.instances.shown(), 2, INSTANCE_ROWS_MIN);
    if height >= FRAME_HEIGHT + rows + DETAILS_HEIGHT { DETAILS_HEIGHT } else { 0 }
}

/// Height of the service table above the instances, without the filter line. It takes what its rows need, up to half of
/// the room, and gives way to instances that have the focus.
pub(crate) fn stacked_height(model: &Model) -> u16 {
    let body = services_body(model).saturating_sub(1);
    let mut most = body / 2;
    if model.focused() == &INSTANCES {
        let instances = line_count(model, &INSTANCES) + usize::from(FRAME_HEIGHT + DETAILS_HEIGHT);
        most = most.min(body - bounded(instances, 0, body));
    }
    bounded(line_count(model, &SERVICES) + usize::from(FRAME_HEIGHT), FRAME_HEIGHT + 2, most)
}
