//! The comparison of two agents, which scrolls.

use shared_i18n::t;

use super::view;
use crate::cluster::compare::View;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::pane::PaneSpec;
use crate::panes::navigation;
use crate::table::list::scrolled;

const FIELDS: &[&str] =
    &["node", "datacenter", "role", "leader", "term", "commit", "last_log", "catalog_index", "members_alive"];

pub static COMPARE: ObjectKind = ObjectKind {
    sheet: |model| Some((FIELDS, agents(model))),
    actions: &[KeySet::Nodes],
    location: |model| Location::of_node(model.cluster.node_of(model.cluster.compare.other?)),
    pane: PaneSpec {
        draw: view::draw,
        select: |model, motion| {
            let page = usize::from(model.body_height()) / 2;
            let most = model.cluster.members.counts.total() + 9;
            model.cluster.compare.top = scrolled(model.cluster.compare.top, motion, page).min(most);
        },
        opened: |model| {
            // Move the focus from the comparison to the first pane when the screen is opened, because another key opens
            // the screen with the focus on the comparison.
            if model.focused() == &COMPARE {
                navigation::focus_first(model);
            }
        },
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Compare, Screen::Network, || t!("compare"))
};

/// One row for each of the two compared agents that has answered.
fn agents(model: &Model) -> Vec<Vec<String>> {
    let shown = std::iter::once(model.cluster.active).chain(model.cluster.compare.other);
    let views = shown.filter_map(|agent| model.cluster.compare.views.get(&agent)?.view.as_ref().ok());
    let number = |n: Option<u64>| n.map_or(String::new(), |n| n.to_string());
    let row = |view: &View| {
        vec![
            view.node.clone(),
            view.datacenter.clone(),
            view.role.clone(),
            view.leader.clone().unwrap_or_default(),
            number(view.term),
            number(view.commit),
            number(view.last_log),
            number(view.catalog_index),
            view.alive().to_string(),
        ]
    };
    views.map(row).collect()
}
