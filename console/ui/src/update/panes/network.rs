//! Key handling of the Network screen's panes. Both have the same rows.

use super::PaneHandler;
use crate::model::panes;

pub(super) static NETWORK: PaneHandler = PaneHandler {
    select: |model, motion| {
        let network = &mut model.network;
        network.list.go(motion, network.nodes.len(), |at| network.nodes.get(at).cloned());
    },
    open: |model| !model.network.nodes.is_empty(),
    refreshed: |model, page, mode| {
        model.network.list.mode = mode;
        model.network.refresh(&model.members, model.now, page);
    },
    // The selected row must be visible in both panes, so the lower one counts.
    height: |model| {
        let heights = panes::network(model);
        [heights.suspicions, heights.round_trips].into_iter().filter(|height| *height > 0).min().unwrap_or(0)
    },
    // Borders, header and the line with the finding.
    overhead: |_, _| 4,
    row: |model| Some(vec![model.network.nodes.get(model.network.list.selected_index()?)?.clone()]),
    command: |_| Some(("rtt", String::new())),
};
