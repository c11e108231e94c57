//! The tags of each service, and its instances counted by health.
//!
//! A service's row keeps both from their first read until it changes. A list of all services therefore visits only the
//! instances of those that have changed, and a write visits none.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, OnceLock};

use shared_acl::ReadFilter;
use shared_lists::health::{Health, HealthCounts, is_maintenance};

use super::Store;
use super::catalog::{Catalog, NodeRow, ServiceRow};
use super::record::{CheckStatus, Service};
use super::viewer::Viewer;

/// A value for each spelling of a service's name: its instances may differ in case.
pub(super) type BySpelling<T> = BTreeMap<String, T>;

/// The instances of a service, by the worst status among their own checks and those of their node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InstanceCounts {
    pub in_service: HealthCounts,
    pub in_maintenance: HealthCounts,
}

impl InstanceCounts {
    pub(super) fn all(self) -> HealthCounts {
        self.in_service + self.in_maintenance
    }

    fn merged(self, more: Self) -> Self {
        Self {
            in_service: self.in_service + more.in_service,
            in_maintenance: self.in_maintenance + more.in_maintenance,
        }
    }
}

/// A value that is computed when it is first read. It is no part of the state, so all are equal.
#[derive(Clone, Debug, Default)]
pub(super) struct Memo<T>(OnceLock<Arc<T>>);

impl<T> PartialEq for Memo<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T: Clone> Memo<T> {
    pub(super) fn clear(&mut self) {
        self.0.take();
    }

    /// The kept value, unless the viewer needs one of its own.
    fn get(&self, viewer: Viewer<'_>, compute: impl Fn(Viewer<'_>) -> T) -> Cow<'_, T> {
        if viewer.reads_all_nodes() {
            Cow::Borrowed(self.0.get_or_init(|| Arc::new(compute(Viewer::ALL))))
        } else {
            Cow::Owned(compute(viewer))
        }
    }
}

impl Store {
    /// The instances of each service that the token may read. A service has the name of the first of them.
    pub fn instance_counts(&self, token: &ReadFilter<'_>) -> Vec<(String, InstanceCounts)> {
        let viewer = Viewer::of(token);
        let of_service = |row: &Arc<ServiceRow>| {
            let spellings = self.catalog.counts_of(row, viewer);
            let readable = spellings.iter().filter(|(name, _)| viewer.reads_service(name));
            let counts = readable.map(|(_, counts)| *counts).reduce(InstanceCounts::merged)?;
            let is_readable = |it: &&Arc<Service>| viewer.reads_node(&it.node) && viewer.reads_service(&it.fields.name);
            Some((row.instances.values().find(is_readable)?.fields.name.clone(), counts))
        };
        self.catalog.services.values().filter_map(of_service).collect()
    }
}

impl Catalog {
    /// The tags of the instances on the nodes that the viewer may read.
    pub(super) fn tags_of<'a>(&self, row: &'a ServiceRow, viewer: Viewer<'_>) -> Cow<'a, BySpelling<Vec<String>>> {
        row.tags.get(viewer, |viewer| {
            tags_by_name(row.instances.values().filter(|it| viewer.reads_node(&it.node)).map(Arc::as_ref))
        })
    }

    /// Counts the instances on the nodes that the viewer may read.
    pub(super) fn counts_of<'a>(&self, row: &'a ServiceRow, viewer: Viewer<'_>) -> Cow<'a, BySpelling<InstanceCounts>> {
        row.counts.get(viewer, |viewer| self.count(row, viewer))
    }

    fn count(&self, row: &ServiceRow, viewer: Viewer<'_>) -> BySpelling<InstanceCounts> {
        let mut by_name = BTreeMap::<&str, InstanceCounts>::new();
        for (node, service) in self.instances_of(row).filter(|(row, _)| viewer.reads_node(&row.node.fields.name)) {
            let counts = by_name.entry(&service.fields.name).or_default();
            let (health, is_in_maintenance) = node.health_of(&service.fields.id);
            if is_in_maintenance { &mut counts.in_maintenance } else { &mut counts.in_service }.count(health);
        }
        by_name.into_iter().map(|(name, counts)| (name.to_owned(), counts)).collect()
    }

    /// Compares the kept values with fresh ones. It also fills them, so that the next call finds one that is outdated.
    pub(super) fn assert_summaries(&self) {
        for (name, row) in &self.services {
            let tags = tags_by_name(row.instances.values().map(Arc::as_ref));
            assert_eq!(*self.tags_of(row, Viewer::ALL), tags, "the kept tags of {name:?} are outdated");
            let counts = self.count(row, Viewer::ALL);
            assert_eq!(*self.counts_of(row, Viewer::ALL), counts, "the kept counts of {name:?} are outdated");
        }
    }
}

impl NodeRow {
    /// The health of the instance with this ID, and whether it is in maintenance.
    pub(super) fn health_of(&self, service_id: &str) -> (Health, bool) {
        if self.checks.all_pass() {
            return (Health::Passing, false);
        }
        let checks = self.checks.of("").chain(self.checks.of(service_id)).map(|check| &check.fields);
        let failing = checks.filter(|check| check.status != CheckStatus::Passing);
        failing.fold((Health::Passing, false), |(worst, is_in_maintenance), check| {
            (worst.min(Health::parse(check.status_text())), is_in_maintenance || is_maintenance(&check.id))
        })
    }
}

/// The names of these instances, each with the union of its tags in the order of the instances.
pub(super) fn tags_by_name<'a>(instances: impl Iterator<Item = &'a Service>) -> BySpelling<Vec<String>> {
    let mut names = BTreeMap::<&str, Vec<String>>::new();
    let mut seen = HashSet::new();
    for Service { fields, .. } in instances {
        let new_tags = fields.tags.iter().filter(|tag| seen.insert((&fields.name, *tag)));
        names.entry(&fields.name).or_default().extend(new_tags.cloned());
    }
    names.into_iter().map(|(name, tags)| (name.to_owned(), tags)).collect()
}
