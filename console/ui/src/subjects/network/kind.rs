//! Suspicions and round trips. Both panes have the same rows, one for each node.

use shared_events::Pool;
use shared_i18n::t;

use super::{layout, view};
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::pane::PaneSpec;
use crate::subjects::members::detail::{member_detail, node_lookup};

/// The most pairs of nodes that are exported. A cluster of thousands of nodes has millions.
const ROWS_MAX: usize = 50_000;

pub static SUSPICIONS: ObjectKind = ObjectKind {
    sheet: |model| Some((&["accuser", "suspected", "refuted", "confirmed", "open_since"], suspicions(model))),
    detail: |model| Some(member_detail(model, model.cluster.members.find(Pool::Lan, selected(model)?)?)),
    lookup: node_lookup,
    actions: &[KeySet::Nodes],
    location: |model| Location::of_node(selected(model)?),
    row: |model| Some(vec![selected(model)?.clone()]),
    command: |_| Some(("rtt", String::new())),
    pane: PaneSpec {
        draw: view::suspicions,
        // The selected row must be visible in both panes, so the height of the shorter pane counts.
        height: |model| {
            let heights = layout::network(model);
            [heights.suspicions, heights.round_trips].into_iter().filter(|height| *height > 0).min().unwrap_or(0)
        },
        // The lines that hold no rows: two borders, the header and the line with the finding.
        overhead: |_, _| 4,
        select: |model, motion| {
            let network = &mut model.cluster.network;
            network.list.go(motion, network.nodes.len(), |at| network.nodes.get(at).cloned());
        },
        refreshed: |model, page, mode| {
            model.cluster.network.list.mode = mode;
            model.cluster.network.refresh(&model.cluster.members, model.cluster.now, page);
        },
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Suspicions, Screen::Network, || t!("suspicions"))
};

pub static ROUND_TRIPS: ObjectKind = ObjectKind {
    id: KindId::RoundTrips,
    words: || t!("round trips"),
    screen: Screen::Network,
    sheet: |model| Some((&["from", "to", "round_trip_ms"], round_trips(model))),
    pane: PaneSpec { draw: view::round_trips, ..SUSPICIONS.pane },
    ..SUSPICIONS
};

fn selected(model: &Model) -> Option<&String> {
    model.cluster.network.nodes.get(model.cluster.network.list.selected_index()?)
}

fn suspicions(model: &Model) -> Vec<Vec<String>> {
    let network = &model.cluster.network;
    let nodes = &model.cluster.network.nodes;
    let pairs = nodes.iter().flat_map(|accuser| nodes.iter().map(move |target| (accuser, target)));
    let rows = pairs.filter_map(|(accuser, target)| {
        let known = network.between(accuser, target);
        let open = known.open.map_or(String::new(), |at| at.to_string());
        let counts = [known.refuted.to_string(), known.confirmed.to_string(), open];
        (known.total() > 0 || known.open.is_some())
            .then(|| [accuser.clone(), target.clone()].into_iter().chain(counts).collect())
    });
    rows.take(ROWS_MAX).collect()
}

fn round_trips(model: &Model) -> Vec<Vec<String>> {
    let network = &model.cluster.network;
    let nodes = &model.cluster.network.nodes;
    let pairs = nodes.iter().enumerate().flat_map(|(at, one)| nodes[at + 1..].iter().map(move |other| (one, other)));
    let row = |(one, other): (&String, &String)| {
        let rtt = network.rtt_us(one, other).map_or(String::new(), |us| format!("{}.{:03}", us / 1_000, us % 1_000));
        vec![one.clone(), other.clone(), rtt]
    };
    pairs.take(ROWS_MAX).map(row).collect()
}
