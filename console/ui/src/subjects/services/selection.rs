//! Filters, groups and columns of services that are about nodes, zones or metadata. All instances are read for them.

use std::collections::{BTreeSet, HashMap, HashSet};

use shared_lists::field::{Field, Row};
use shared_lists::filter::{Filter, Selector, group_label};
use shared_lists::health::HealthCounts;
use shared_lists::rows::service::{Placement, Selection, ServiceRow};
use shared_lists::value::Value;

use crate::cluster::services::{Localities, Service};
use crate::model::Model;
use crate::model::kind::column::Column;
use crate::model::kind::groups::{Division, Membership};
use crate::subjects::catalog::all_instances::InstanceRow;

pub(super) fn fields() -> Vec<Field> {
    Selection::fields(ServiceRow::fields())
}

/// Whether the filter of services selects among their instances.
pub(super) fn is_needed(model: &Model) -> bool {
    let text = &model.cluster.services.table.settings.filter.text;
    let fields = fields();
    !text.is_empty() && Selection::is_needed(&Filter::parse(text, &fields), &fields)
}

/// The services that the filter admits, with the instances that it selects.
pub(super) fn counts(model: &Model, columns: &[Column<Service>]) -> HashMap<String, HealthCounts> {
    let count = counter(model, columns);
    let instances = placements(model);
    let select = |service: &Service| Some((service.name.clone(), count(service, instances.get(&*service.name)?)?));
    model.cluster.services.rows().iter().filter_map(select).collect()
}

/// Puts each service into the group of each of its instances, with the status that it has there.
pub(super) fn divide<'a>(model: &'a Model, columns: &[Column<Service>], field: &str) -> Option<Division<'a>> {
    let by = Selector::parse(field, &Placement::fields(), &|_, _| false)?;
    let services = &model.cluster.services;
    let shown = (0..services.shown()).filter_map(|at| Some((services.shown_at(at)?.name.as_str(), at)));
    let positions: HashMap<&str, usize> = shown.collect();
    let count = counter(model, columns);
    let mut members = Vec::new();
    let mut names = HashSet::new();
    for (name, instances) in placements(model) {
        let Some(service) = services.find(name) else { continue };
        let mut parts: HashMap<_, (Value<'a>, Vec<Placement<'a>>)> = HashMap::new();
        for instance in instances {
            for value in by.groups(&|at| instance.value(at)) {
                let label = group_label(&value, model.reader_now());
                parts.entry(label).or_insert((value, Vec::new())).1.push(instance);
            }
        }
        for (value, part) in parts.into_values() {
            let Some(counts) = count(service, &part) else { continue };
            let status = Some(ServiceRow::STATUS.of(&ServiceRow { counts: Some(counts), ..ServiceRow::default() }));
            members.push(Membership {
                value,
                position: positions.get(name).copied(),
                status,
                mark: Some(counts.into()),
            });
            names.insert(name);
        }
    }
    Some((members, names.len()))
}

pub(super) fn meta_keys(model: &Model) -> BTreeSet<&str> {
    let registered = model.cluster.services.rows().iter().filter_map(|service| service.registrations.as_deref());
    registered.flatten().flat_map(|instance| instance.meta.keys()).map(String::as_str).collect()
}

pub(super) fn localities(model: &Model) -> HashMap<String, Localities> {
    let of_service = |(name, instances): (&str, Vec<Placement<'_>>)| {
        let zones = instances.iter().map(|it| it.zone().to_owned()).collect();
        let regions = instances.iter().map(|it| it.region().to_owned()).collect();
        (name.to_owned(), Localities { zones, regions })
    };
    placements(model).into_iter().map(of_service).collect()
}

/// The instances of each service.
fn placements(model: &Model) -> HashMap<&str, Vec<Placement<'_>>> {
    let mut instances: HashMap<&str, Vec<Placement<'_>>> = HashMap::new();
    for instance in model.cluster.resources.rows::<InstanceRow>() {
        instances.entry(&instance.service).or_default().push(instance.placement());
    }
    instances
}

/// Returns a function that counts those of a service's instances which the filter selects, if it admits the service.
fn counter(model: &Model, columns: &[Column<Service>]) -> impl Fn(&Service, &[Placement<'_>]) -> Option<HealthCounts> {
    let own: Vec<_> = columns.iter().filter(|column| !column.heading.is_shared).collect();
    let own_fields = own.iter().map(|column| column.heading.field.unsearched());
    let fields = Selection::fields(own_fields.chain(ServiceRow::fields()).collect());
    let filter = Filter::parse(&model.cluster.services.table.settings.filter.text, &fields);
    let selection = Selection::new(&filter, &fields);
    move |service, instances| {
        let value = |counts, at: usize| match own.get(at) {
            Some(column) => (column.value)(model, service),
            None => ServiceRow { name: &service.name, tags: &service.tags, counts: Some(counts) }.value(at - own.len()),
        };
        selection.counts(instances, model.reader_now(), &value)
    }
}
