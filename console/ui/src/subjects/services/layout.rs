//! The sizes of the panes of the Services screen.

use crate::model::Model;
use crate::model::pane_layout::bounded;
use crate::subjects::checks::kind::CHECKS;

/// The width that the service table needs in addition to the name of a service.
const SERVICE_COLUMNS_WIDTH: usize = 24;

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

/// Height of the service table above the instance table.
pub fn services_height(body: u16, services: usize) -> u16 {
    bounded(services + 3, 5, (body / 2).max(5))
}

/// Detail lines about the selected instance, if there is room for them.
pub fn instance_lines(height: u16) -> u16 {
    if height >= 9 { 4 } else { 0 }
}

/// Height of the service table above the instances, without the filter line.
pub(crate) fn stacked_height(model: &Model) -> u16 {
    services_height(services_body(model).saturating_sub(1), model.cluster.services.count())
}
