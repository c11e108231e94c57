//! The definition of services.

use std::cmp::Ordering;
use std::collections::{BTreeSet, HashMap};

use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::field::{Field, Row};
use shared_lists::health::{Health, HealthCounts};
use shared_lists::rows::service::{Placement, ServiceRow};
use shared_lists::value::Value;

use super::{layout, selection, view};
use crate::cluster::services::{Localities, Service};
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::groups::Parts;
use crate::model::kind::lists::{List, Rows};
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::row_filter::Definition;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::{ObjectKind, Open};
use crate::model::pane_layout::Layout;
use crate::subjects::instances::kind::INSTANCES;
use crate::table::list::SelectionMode;
use crate::table::table_state::TableState;

/// The column with the service that a sidecar belongs to. Choosing it unfolds all sidecars into rows of their own.
const PROXY_FOR: &str = "proxy_for";
/// The number of zones in which a service has instances.
const ZONES: Field = Field::number(&["zones"]);

pub static SERVICES: ObjectKind = ObjectKind {
    sources: &[Source::Services, Source::Checks, Source::AllInstances],
    watch: |model, watch| {
        watch.all_instances = model.cluster.services.revision();
        watch.lists.extend(needs_instances(model).then_some(KindId::AllInstances));
    },
    depends_on: |_, listing| matches!(listing, Listing::Services | Listing::Kind(KindId::AllInstances)),
    list: Some(&ServiceRows),
    parts: Some(Parts {
        divide: |model, field| selection::divide(model, ServiceRows::COLUMNS, field),
        meta_keys: selection::meta_keys,
    }),
    // The details of a service are its instances.
    open: Open::List(&INSTANCES),
    json: |model| Some(JsonRequest::new(format!("/v1/catalog/service/{}", model.cluster.services.selected()?.name))),
    row: |model| {
        let row = model.cluster.services.selected()?;
        let count = row.counts.map_or("?".to_owned(), |counts| counts.total().to_string());
        let health = row.health.map_or("?", |health| health.word()).to_owned();
        Some(vec![row.name.clone(), count, health, row.tags.join(",")])
    },
    command: |model| Some(("catalog nodes", format!(" -service={}", quoted(&model.cluster.services.selected()?.name)))),
    verb: Some(ListVerb {
        exit_code: |model, _| {
            let services = &model.cluster.services;
            let mut printed = (0..services.shown()).filter_map(|at| services.shown_at(at));
            if printed.all(|row| counts(model, row).and_then(|it| it.worst()) == Some(Health::Passing)) { 0 } else { 2 }
        },
        missing_permission: |model| model.cluster.sees_no_services().then_some("service:read"),
        extra_columns: &[PROXY_FOR],
        ..ListVerb::new(
            "services",
            "list the services with their instances by status\n\
             Exit code: 0, 2 if a listed one is not known to pass, 1 on an error.",
        )
    }),
    pane: PaneSpec {
        draw: view::services_alone,
        height: |model| {
            if model.layout() == Layout::Wide {
                layout::services_body(model)
            } else {
                layout::stacked_height(model) + 1
            }
        },
        // The lines that hold no rows: the filter line, two borders and the header.
        overhead: |_, _| 4,
        has_filter_line: true,
        selection_mode: |model| if model.focused() == &INSTANCES { SelectionMode::Held } else { SelectionMode::Free },
        refreshed: |model, _, mode| {
            let selected = model.cluster.services.selected().map(|row| row.name.clone());
            // While the focus is on its instances, a removed service stays selected, because it may come back.
            if selected.is_some() || mode != SelectionMode::Held || model.playhead.is_some() {
                model.cluster.instances.select_service(&selected.unwrap_or_default());
            }
            if model.playhead.is_some()
                && let Some(service) = model.cluster.services.selected()
            {
                model.cluster.instances.rebuild(service, &model.cluster.checks);
            }
        },
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Services, Screen::Services, || t!("services"))
};

struct ServiceRows;

impl Rows for ServiceRows {
    type Row = Service;
    type Key = String;

    const COLUMNS: &'static [Column<Service>] = &[
        shared_column!("SERVICE", ServiceRow::NAME, (10, 64), listed).strong().grows(),
        // The glyph before the name shows the status too.
        shared_column!("STATUS", ServiceRow::STATUS, (8, 8), listed).mark(Self::mark).optional(),
        shared_column!("INST", ServiceRow::INSTANCES, (4, 6), listed).right(),
        shared_column!("", ServiceRow::PASSING, (2, 6), listed)
            .glyph(Mark::Good)
            .mark(|model, row| counts(model, row).filter(|counts| counts.passing > 0).map(|_| Mark::Good))
            .faint()
            .right(),
        shared_column!("", ServiceRow::WARNING, (2, 6), listed)
            .glyph(Mark::Warning)
            .mark(|model, row| counts(model, row).filter(|counts| counts.warning > 0).map(|_| Mark::Warning))
            .faint()
            .right(),
        shared_column!("", ServiceRow::CRITICAL, (2, 6), listed)
            .glyph(Mark::Failed)
            .mark(|model, row| counts(model, row).filter(|counts| counts.critical > 0).map(|_| Mark::Failed))
            .faint()
            .right(),
        shared_column!("TAGS", ServiceRow::TAGS, (6, 24), listed).shrinks().rank(1),
        Column::<Service>::new("PROXY", &["proxy"], (5, 5), |model, row| {
            let sidecar = model.cluster.services.sidecar_of(&row.name);
            sidecar.map_or(Value::Empty, |sidecar| ServiceRow::INSTANCES.of(&listed(model, sidecar)))
        })
        .mark(|model, row| Some(mark(model, model.cluster.services.sidecar_of(&row.name)?)))
        .title(|model| model.cluster.services.has_sidecars.then_some("PROXY".into()))
        .number(),
        Column::<Service>::new("PROXY FOR", &[PROXY_FOR], (9, 32), |model, row| {
            model.cluster.services.proxied_by(&row.name).map_or(Value::Empty, |service| service.name.as_str().into())
        })
        .title(|model| model.cluster.services.has_sidecars.then_some("PROXY FOR".into()))
        .optional()
        .rank(2),
        Column::<Service>::shared("ZONE", Placement::ZONE.field, (4, 32), |model, row| {
            Value::known(localities(model, row), |it| named(&it.zones))
        })
        .optional(),
        Column::<Service>::shared("REGION", Placement::REGION.field, (6, 32), |model, row| {
            Value::known(localities(model, row), |it| named(&it.regions))
        })
        .optional(),
        // An instance without a zone may be in any.
        Column::<Service>::new("ZONES", ZONES.names, (5, 5), |model, row| {
            Value::known(localities(model, row).filter(|it| !it.zones.contains("")), |it| Value::count(it.zones.len()))
        })
        .number()
        .optional(),
    ];
    const DEFINITION: Option<Definition<Service>> = Some(Definition {
        fields: selection::fields,
        value: |model, row, at| ServiceRow::FIELDS.get(at).map_or(Value::Empty, |field| field.of(&listed(model, row))),
        lacks: &[],
    });
    const SORT: Option<usize> = Some(1);

    fn table(model: &Model) -> &TableState<String> {
        &model.cluster.services.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.cluster.services.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.services.count()
    }

    fn row(model: &Model, at: usize) -> Option<&Service> {
        model.cluster.services.rows().get(at)
    }

    fn key(row: &Service) -> String {
        row.name.clone()
    }

    fn is(row: &Service, key: &String) -> bool {
        row.name == *key
    }

    fn mark(model: &Model, row: &Service) -> Option<Mark> {
        Some(mark(model, row))
    }

    fn prepare(model: &mut Model) {
        let services = &mut model.cluster.services;
        services.count_instances(&model.cluster.checks);
        let settings = &services.table.settings;
        let shows_proxies = settings.toggled.iter().any(|at| Self::COLUMNS[*at].heading.field.names == [PROXY_FOR]);
        let is_on_sidecar = services.table.list.selected.as_ref().is_some_and(|it| services.proxied_by(it).is_some());
        let are_folded = services.has_sidecars && !shows_proxies && !is_on_sidecar && !settings.is_queried();
        if std::mem::replace(&mut services.are_sidecars_folded, are_folded) != are_folded {
            services.table.invalidate();
        }
        let localities = if needs_instances(model) { selection::localities(model) } else { HashMap::new() };
        model.cluster.services.localities = localities;
        let selection = selection::is_needed(model).then(|| selection::counts(model, Self::COLUMNS));
        let services = &mut model.cluster.services;
        if services.selection != selection {
            services.selection = selection;
            services.table.invalidate();
        }
    }

    fn is_selected(model: &Model, row: &Service) -> Option<bool> {
        Some(model.cluster.services.selection.as_ref()?.contains_key(&row.name))
    }

    fn is_included(model: &Model, row: &Service) -> bool {
        let services = &model.cluster.services;
        let is_folded = services.are_sidecars_folded && services.proxied_by(&row.name).is_some();
        !is_folded || row.health.is_some_and(|health| health <= Health::Warning)
    }

    fn tie(one: &Service, other: &Service) -> Ordering {
        one.name.cmp(&other.name)
    }
}

/// Whether a chosen column, the filter or the grouping needs the list of all instances.
pub(super) fn needs_instances(model: &Model) -> bool {
    let mut fields = Placement::fields();
    fields.push(ZONES);
    let is_of_instances =
        |at: &usize| fields.iter().any(|it| it.names == ServiceRows::COLUMNS[*at].heading.field.names);
    model.cluster.services.table.settings.toggled.iter().any(is_of_instances) || ServiceRows.asks_for(model, &fields)
}

fn localities<'a>(model: &'a Model, service: &Service) -> Option<&'a Localities> {
    model.cluster.services.localities.get(&service.name)
}

fn named(names: &BTreeSet<String>) -> Value<'_> {
    Value::Names(names.iter().map(String::as_str).filter(|name| !name.is_empty()).collect())
}

fn mark(model: &Model, service: &Service) -> Mark {
    counts(model, service).map_or(Mark::Unknown, Mark::from)
}

/// The instances by health; with a filter about nodes, only those that it selects.
fn counts(model: &Model, service: &Service) -> Option<HealthCounts> {
    let selected = model.cluster.services.selection.as_ref().and_then(|selection| selection.get(&service.name));
    selected.copied().or_else(|| model.cluster.counts_of(service))
}

fn listed<'a>(model: &Model, service: &'a Service) -> ServiceRow<'a> {
    ServiceRow { name: &service.name, tags: &service.tags, counts: counts(model, service) }
}
