//! The sizes of the panes of the Network screen.

use super::kind::ROUND_TRIPS;
use crate::model::Model;
use crate::model::pane_heights::{self, Content};
use crate::model::pane_layout::bounded;
use crate::subjects::compare::kind::COMPARE;

/// Heights of the panes of the Network screen. A pane of height 0 is not drawn; the focused one always is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Network {
    pub compare: u16,
    pub suspicions: u16,
    pub round_trips: u16,
}

pub fn network(model: &Model) -> Network {
    let body = model.body_height();
    let focus = model.focused();
    // While the agents agree, their comparison is one line.
    let compare = if focus == &COMPARE {
        if body < 30 { body } else { body * 3 / 5 }
    } else if model.cluster.compare.has_difference(model.cluster.active) {
        (body / 2).clamp(6, 16)
    } else {
        3
    };
    let rest = body.saturating_sub(compare);
    let suspicions = if rest >= 12 {
        bounded(model.cluster.network.nodes.len() + 4, 5, rest / 2)
    } else if focus == &ROUND_TRIPS {
        0
    } else {
        rest
    };
    let network = &model.cluster.network;
    // A line with the conclusion follows the nodes.
    let lines = network.nodes.len() + 1;
    let [suspicions, round_trips] = pane_heights::fit([
        (suspicions, Content::Rows(lines)),
        (rest - suspicions, Content::Rows(if network.has_coordinates() { lines } else { 0 })),
    ]);
    Network { compare: compare.min(body), suspicions, round_trips }
}
