//! Columns of the instances of a service.

use std::cmp::Ordering;
use std::sync::Arc;

use shared_cluster::mark::Mark;
use shared_cluster::wording;

use super::state::Instance;
use crate::kind::column::{Column, Value};
use crate::kind::lists::Rows;
use crate::model::Model;
use crate::model::table_state::TableState;
use crate::subjects::checks::check_history::{CELLS, cells};
use crate::subjects::services::state::InstanceKey;

pub struct InstanceRows;

impl Rows for InstanceRows {
    type Row = Instance;
    type Key = InstanceKey;

    const COLUMNS: &'static [Column<Instance>] = &[
        Column::<Instance>::new("", &[], (1, 1), |model, row| {
            if model.instances.marked.contains(&row.key()) { "*" } else { "" }.into()
        })
        .title(|model| (!model.instances.marked.is_empty()).then_some("".into()))
        .strong(),
        Column::<Instance>::new("NODE", &["node"], (6, 32), |_, row| row.node.as_str().into()).strong().searched(),
        // An ID that equals the service name adds nothing. If a node has several instances, only the ID tells them
        // apart.
        Column::<Instance>::new("ID", &["id"], (4, 40), |_, row| row.id.as_str().into())
            .title(|model| model.instances.has_ids.then_some("ID".into()))
            .ranked(|model| if model.instances.shares_nodes { 1 } else { 4 })
            .searched(),
        Column::<Instance>::new("ADDRESS", &["address"], (8, 26), |_, row| {
            if row.has_registration() { Value::Address(&row.address, row.port) } else { Value::Unknown }
        })
        .searched()
        .rank(2),
        Column::<Instance>::new("STATUS", &["status"], (8, 8), |_, row| row.status().into())
            .mark(|_, row| Some(mark(row)))
            .order(|_, row| row.health() as u64)
            .searched(),
        Column::<Instance>::new("CHECK", &["check"], (6, 14), |_, row| match row.deciding_check() {
            Some(check) => check.name.as_str().into(),
            None => "none".into(),
        })
        .more(|row, test| {
            row.checks.iter().any(|check| test(&check.id)) || row.checks.iter().skip(1).any(|check| test(&check.name))
        })
        .searched()
        .grows()
        .rank(6),
        Column::<Instance>::new("CHANGED", &["changed"], (7, 7), |model, row| {
            Value::known(row.since(&model.checks), Value::Age)
        })
        .right()
        .rank(3),
        Column::<Instance>::new("LAST 10m", &["history"], (CELLS as u16, CELLS as u16), |model, row| {
            let histories = row.checks.iter().filter_map(|check| model.checks.find(&row.node, &check.id));
            Value::History(cells(histories.map(|check| &check.history), &model.checks.gaps, model.now).to_vec())
        })
        .rank(5),
        Column::<Instance>::new("TAGS", &["tags", "tag"], (6, 24), |_, row| Value::Texts(&row.tags))
            .searched()
            .optional()
            .rank(6),
    ];
    const SORT: Option<usize> = Some(4);

    fn prepare(model: &mut Model) {
        if model.instances.texts.len() != model.instances.count() {
            model.instances.texts = Arc::new(crate::kind::lists::search_texts::<Self>(model));
        }
    }

    fn search_text(model: &Model, at: usize) -> Option<&str> {
        model.instances.texts.row(at)
    }

    fn table(model: &Model) -> &TableState<InstanceKey> {
        &model.instances.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<InstanceKey> {
        &mut model.instances.table
    }

    fn count(model: &Model) -> usize {
        model.instances.count()
    }

    fn row(model: &Model, at: usize) -> Option<&Instance> {
        model.instances.rows().get(at)
    }

    fn key(row: &Instance) -> InstanceKey {
        row.key()
    }

    fn is(row: &Instance, (node, id): &InstanceKey) -> bool {
        row.node == *node && row.id == *id
    }

    fn mark(_: &Model, row: &Instance) -> Option<Mark> {
        Some(mark(row))
    }

    fn tie(one: &Instance, other: &Instance) -> Ordering {
        (&one.node, &one.id).cmp(&(&other.node, &other.id))
    }
}

pub fn mark(instance: &Instance) -> Mark {
    // Maintenance is no failure.
    if instance.is_in_maintenance() { Mark::Suspect } else { wording::health_mark(instance.health()) }
}
