//! Columns of the list of services.

use std::cmp::Ordering;

use shared_cluster::health::Health;
use shared_cluster::mark::Mark;
use shared_cluster::wording;

use super::state::{HealthCounts, Service};
use crate::kind::column::{Column, Value};
use crate::kind::lists::Rows;
use crate::model::Model;
use crate::model::table_state::TableState;

pub struct ServiceRows;

impl Rows for ServiceRows {
    type Row = Service;
    type Key = String;

    const COLUMNS: &'static [Column<Service>] = &[
        Column::<Service>::new("SERVICE", &["service", "name"], (10, 64), |_, row| row.name.as_str().into())
            .strong()
            .searched()
            .grows(),
        // The glyph before the name shows it too.
        Column::<Service>::new("STATUS", &["status"], (8, 8), |_, row| {
            Value::known(row.health, |health| health.word().into())
        })
        .mark(|_, row| row.health.map(wording::health_mark))
        .order(|_, row| urgency(row))
        .searched()
        .optional(),
        Column::<Service>::new("INST", &["instances"], (4, 6), |model, row| count(model, row, HealthCounts::total))
            .right(),
        Column::<Service>::new("", &["passing"], (2, 6), |model, row| count(model, row, |counts| counts.passing))
            .glyph(Mark::Good)
            .mark(|_, row| row.counts.filter(|counts| counts.passing > 0).map(|_| Mark::Good))
            .faint()
            .right(),
        Column::<Service>::new("", &["warning"], (2, 6), |model, row| count(model, row, |counts| counts.warning))
            .glyph(Mark::Warning)
            .mark(|_, row| row.counts.filter(|counts| counts.warning > 0).map(|_| Mark::Warning))
            .faint()
            .right(),
        Column::<Service>::new("", &["critical"], (2, 6), |model, row| count(model, row, |counts| counts.critical))
            .glyph(Mark::Failed)
            .mark(|_, row| row.counts.filter(|counts| counts.critical > 0).map(|_| Mark::Failed))
            .faint()
            .right(),
        Column::<Service>::new("TAGS", &["tags", "tag"], (6, 24), |_, row| Value::Texts(&row.tags))
            .searched()
            .shrinks()
            .rank(1),
    ];
    const SORT: Option<usize> = Some(1);

    fn table(model: &Model) -> &TableState<String> {
        &model.services.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.services.table
    }

    fn count(model: &Model) -> usize {
        model.services.count()
    }

    fn row(model: &Model, at: usize) -> Option<&Service> {
        model.services.rows().get(at)
    }

    fn key(row: &Service) -> String {
        row.name.clone()
    }

    fn is(row: &Service, key: &String) -> bool {
        row.name == *key
    }

    fn mark(model: &Model, row: &Service) -> Option<Mark> {
        Some(match (row.health, model.counts_of(row)) {
            (Some(health), _) => wording::health_mark(health),
            // A service without instances: it disappears from the catalog soon.
            (None, Some(_)) => Mark::Quiet,
            (None, None) => Mark::Unknown,
        })
    }

    fn prepare(model: &mut Model) {
        let Model { services, checks, .. } = model;
        services.count_instances(checks);
    }

    fn tie(one: &Service, other: &Service) -> Ordering {
        one.name.cmp(&other.name)
    }
}

fn count(model: &Model, service: &Service, of: fn(&HealthCounts) -> usize) -> Value<'static> {
    Value::known(model.counts_of(service).as_ref().map(of), |count| {
        Value::Count(u64::try_from(count).unwrap_or(u64::MAX))
    })
}

fn urgency(service: &Service) -> u64 {
    match service.health {
        _ if service.is_down() => 0,
        Some(Health::Critical) => 1,
        Some(Health::Warning) => 2,
        Some(Health::Passing | Health::Other) | None => 3,
    }
}
