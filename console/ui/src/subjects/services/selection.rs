//! A filter of services with terms about nodes or metadata. It selects among all instances, which are read for it.

use std::collections::HashMap;

use shared_lists::field::{Field, Row};
use shared_lists::filter::Filter;
use shared_lists::health::HealthCounts;
use shared_lists::rows::service::{Placement, Selection, ServiceRow};

use crate::cluster::services::Service;
use crate::model::Model;
use crate::model::kind::column::Column;
use crate::subjects::catalog::all_instances::InstanceRow;

pub(super) fn fields() -> Vec<Field> {
    Selection::fields(ServiceRow::fields())
}

/// Whether the filter of services needs the list of all instances.
pub(super) fn is_needed(model: &Model) -> bool {
    let text = &model.cluster.services.table.settings.filter.text;
    let fields = fields();
    !text.is_empty() && Selection::is_needed(&Filter::parse(text, &fields), &fields)
}

/// The services that the filter admits, with the instances that it selects.
pub(super) fn counts(model: &Model, columns: &[Column<Service>]) -> HashMap<String, HealthCounts> {
    let services = &model.cluster.services;
    let own: Vec<_> = columns.iter().filter(|column| !column.heading.is_shared).collect();
    let own_fields = own.iter().map(|column| column.heading.field.unsearched());
    let fields = Selection::fields(own_fields.chain(ServiceRow::fields()).collect());
    let selection = Selection::new(&Filter::parse(&services.table.settings.filter.text, &fields), &fields);
    let mut instances: HashMap<&str, Vec<Placement<'_>>> = HashMap::new();
    for instance in model.cluster.resources.rows::<InstanceRow>() {
        instances.entry(&instance.service).or_default().push(instance.placement());
    }
    let select = |service: &Service| {
        let value = |counts, at: usize| match own.get(at) {
            Some(column) => (column.value)(model, service),
            None => ServiceRow { name: &service.name, tags: &service.tags, counts: Some(counts) }.value(at - own.len()),
        };
        Some((service.name.clone(), selection.counts(instances.get(&*service.name)?, model.reader_now(), &value)?))
    };
    services.rows().iter().filter_map(select).collect()
}
