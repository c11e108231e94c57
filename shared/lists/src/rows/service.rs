//! The fields of a service.
//!
//! A filter's terms about nodes, zones and metadata select the instances that count, and the others test the service. So
//! `status=critical meta.rack=3` lists the services that fail in rack 3.

use shared_api::service_options::Locality;

use super::{Meta, meta};
use crate::field::{Field, Row, RowField};
use crate::filter::Filter;
use crate::health::{Health, HealthCounts};
use crate::locality;
use crate::value::{Now, Value};

#[derive(Clone, Copy, Debug, Default)]
pub struct ServiceRow<'a> {
    pub name: &'a str,
    /// Each tag of the service's instances once.
    pub tags: &'a [String],
    /// The instances by health. `None` if they are not known.
    pub counts: Option<HealthCounts>,
}

impl<'a> ServiceRow<'a> {
    pub const NAME: RowField<'a, Self> = RowField::new(Field::text(&["service", "name"]), |row| row.name.into());
    /// The status of the worst instance.
    pub const STATUS: RowField<'a, Self> =
        RowField::new(Field::text(&["status"]), |row| row.status(|counts| counts.worst().map(Health::word)));
    /// Whether the service as a whole is `down`, `degraded` or `passing`.
    pub const STATE: RowField<'a, Self> =
        RowField::new(Field::text(&["state"]), |row| row.status(|counts| counts.state().map(|it| it.word())));
    pub const INSTANCES: RowField<'a, Self> =
        RowField::new(Field::number(&["instances"]), |row| row.count(HealthCounts::total));
    pub const PASSING: RowField<'a, Self> =
        RowField::new(Field::number(&["passing"]), |row| row.count(|it| it.passing));
    pub const WARNING: RowField<'a, Self> =
        RowField::new(Field::number(&["warning"]), |row| row.count(|it| it.warning));
    pub const CRITICAL: RowField<'a, Self> =
        RowField::new(Field::number(&["critical"]), |row| row.count(|it| it.critical));
    pub const TAGS: RowField<'a, Self> = RowField::new(Field::text(&["tags", "tag"]), |row| Value::names(row.tags));

    fn status(&self, word: fn(&HealthCounts) -> Option<&'static str>) -> Value<'a> {
        let Some(counts) = self.counts else { return Value::Unknown };
        let rank = match counts.worst() {
            _ if counts.is_down() => 0,
            Some(Health::Critical) => 1,
            Some(Health::Warning) => 2,
            Some(Health::Other | Health::Passing) | None => 3,
        };
        word(&counts).map_or(Value::Inapplicable, |word| Value::Status(word, rank))
    }

    fn count(&self, of: fn(&HealthCounts) -> usize) -> Value<'a> {
        Value::known(self.counts.as_ref().map(of), Value::count)
    }
}

impl<'a> Row<'a> for ServiceRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        Self::NAME,
        Self::STATUS,
        Self::STATE,
        Self::INSTANCES,
        Self::PASSING,
        Self::WARNING,
        Self::CRITICAL,
        Self::TAGS,
        // `status=down` finds the state too.
        RowField::new(Field::text(&["status"]).unsearched(), |row| Self::STATE.of(row)),
    ];
    const ORDER: &'static str = "status";
}

/// Where an instance of a service runs.
#[derive(Clone, Copy, Debug)]
pub struct Placement<'a> {
    pub node: &'a str,
    pub node_meta: Meta<'a>,
    pub meta: Meta<'a>,
    /// The locality of the instance, or else that of its node.
    pub locality: Option<&'a Locality>,
    pub health: Health,
}

impl<'a> Placement<'a> {
    pub const ZONE: RowField<'a, Self> = RowField::new(Field::text(&["zone"]).unsearched(), |row| row.zone().into());
    pub const REGION: RowField<'a, Self> =
        RowField::new(Field::text(&["region"]).unsearched(), |row| row.region().into());

    pub fn zone(&self) -> &'a str {
        locality::zone(self.locality, self.node_meta)
    }

    pub fn region(&self) -> &'a str {
        locality::region(self.locality, self.node_meta)
    }
}

impl<'a> Row<'a> for Placement<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        RowField::new(Field::text(&["node"]).unsearched(), |row| row.node.into()),
        RowField::new(Field::text(&["meta."]).unsearched(), |row| meta(row.meta)),
        RowField::new(Field::text(&["meta."]).unsearched(), |row| meta(row.node_meta)),
        Self::ZONE,
        Self::REGION,
    ];
    const ORDER: &'static str = "node";
}

/// A filter of services, split into its terms about the service and about its instances.
pub struct Selection {
    alternatives: Vec<(Filter, Filter)>,
    /// The index of the first field of [`Placement`].
    first: usize,
}

impl Selection {
    /// The fields for which the filter must be parsed: those of the service, and then those of [`Placement`].
    pub fn fields(mut of_service: Vec<Field>) -> Vec<Field> {
        of_service.extend(Placement::fields());
        of_service
    }

    /// `fields` are those that [`Self::fields`] has returned.
    pub fn new(filter: &Filter, fields: &[Field]) -> Self {
        let first = fields.len().saturating_sub(Placement::FIELDS.len());
        Self { alternatives: filter.split(first), first }
    }

    /// Whether the filter selects instances.
    pub fn is_needed(filter: &Filter, fields: &[Field]) -> bool {
        (fields.len().saturating_sub(Placement::FIELDS.len())..fields.len()).any(|at| filter.names(at))
    }

    /// Whether a filter that selects no instances admits a service with these fields.
    pub fn admits<'a>(&self, now: Now, value: &dyn Fn(usize) -> Value<'a>) -> bool {
        self.alternatives.iter().any(|(of_service, _)| of_service.matches(now, value))
    }

    /// Counts the instances that any alternative selects and whose service it admits. `None` if there are none.
    /// `value` returns a field of the service, as it is with the given counts.
    pub fn counts<'a>(
        &self,
        instances: &[Placement<'_>],
        now: Now,
        value: &dyn Fn(HealthCounts, usize) -> Value<'a>,
    ) -> Option<HealthCounts> {
        let selects = |filter: &Filter, it: &Placement<'_>| filter.matches(now, &|at| it.value(at - self.first));
        let count = |is_selected: &dyn Fn(&Placement<'_>) -> bool| {
            let counts: HealthCounts = instances.iter().filter(|it| is_selected(it)).map(|it| it.health).collect();
            Some(counts).filter(|counts| counts.total() > 0)
        };
        let admits = |(of_service, of_instances): &&(Filter, Filter)| {
            let counts = count(&|it| selects(of_instances, it));
            counts.is_some_and(|counts| of_service.matches(now, &|at| value(counts, at)))
        };
        let admitting: Vec<_> = self.alternatives.iter().filter(admits).collect();
        count(&|it| admitting.iter().any(|(_, of_instances)| selects(of_instances, it)))
    }
}
