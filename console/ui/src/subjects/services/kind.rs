//! The definition of services.

use std::cmp::Ordering;

use shared_cluster::change_request::quoted;
use shared_cluster::health::{Health, HealthCounts};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::{layout, view};
use crate::cluster::services::Service;
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::kind::column::{Column, Value};
use crate::model::kind::lists::Rows;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::{ObjectKind, Open};
use crate::model::pane_layout::Layout;
use crate::subjects::instances::kind::INSTANCES;
use crate::table::list::SelectionMode;
use crate::table::table_state::TableState;

/// The column with the service that a sidecar belongs to. Choosing it unfolds all sidecars into rows of their own.
const PROXY_FOR: &str = "proxy_for";

pub static SERVICES: ObjectKind = ObjectKind {
    sources: &[Source::Services, Source::Checks, Source::Instances],
    watch: |model, watch| watch.all_instances = model.cluster.services.revision(),
    depends_on: |_, listing| matches!(listing, Listing::Services | Listing::Kind(KindId::AllInstances)),
    list: Some(&ServiceRows),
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
            if printed.all(|row| row.health == Some(Health::Passing)) { 0 } else { 2 }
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
        Column::<Service>::new("SERVICE", &["service", "name"], (10, 64), |_, row| row.name.as_str().into())
            .strong()
            .searched()
            .grows(),
        // The glyph before the name shows the status too.
        Column::<Service>::new("STATUS", &["status"], (8, 8), |_, row| {
            Value::known(row.health, |health| health.word().into())
        })
        .mark(|model, row| Some(mark(model, row)))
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
        Column::<Service>::new("PROXY", &["proxy"], (5, 5), |model, row| {
            let sidecar = model.cluster.services.sidecar_of(&row.name);
            sidecar.map_or(Value::Empty, |sidecar| count(model, sidecar, HealthCounts::total))
        })
        .mark(|model, row| Some(mark(model, model.cluster.services.sidecar_of(&row.name)?)))
        .title(|model| model.cluster.services.has_sidecars.then_some("PROXY".into()))
        .right(),
        Column::<Service>::new("PROXY FOR", &[PROXY_FOR], (9, 32), |model, row| {
            model.cluster.services.proxied_by(&row.name).map_or(Value::Empty, |service| service.name.as_str().into())
        })
        .title(|model| model.cluster.services.has_sidecars.then_some("PROXY FOR".into()))
        .optional()
        .rank(2),
    ];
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
        let shows_proxies = settings.toggled.iter().any(|at| Self::COLUMNS[*at].heading.names == [PROXY_FOR]);
        let is_on_sidecar = services.table.list.selected.as_ref().is_some_and(|it| services.proxied_by(it).is_some());
        let are_folded = services.has_sidecars && !shows_proxies && !is_on_sidecar && !settings.filter.is_active();
        if std::mem::replace(&mut services.are_sidecars_folded, are_folded) != are_folded {
            services.table.invalidate();
        }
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

fn mark(model: &Model, service: &Service) -> Mark {
    model.cluster.counts_of(service).map_or(Mark::Unknown, |counts| counts.mark())
}

fn count(model: &Model, service: &Service, of: fn(&HealthCounts) -> usize) -> Value<'static> {
    Value::known(model.cluster.counts_of(service).as_ref().map(of), |count| {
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
