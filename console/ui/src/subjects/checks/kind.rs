//! The definition of health checks.

use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::check::CheckRow;
use shared_lists::value::Value;

use crate::messages::check::{Check, CheckKey};
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::object::Location;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::row_filter::Definition;
use crate::panes::navigation;
use crate::subjects::services::{self, layout};
use crate::table::table_state::TableState;

pub static CHECKS: ObjectKind = ObjectKind {
    sources: &[Source::Checks],
    depends_on: |_, listing| *listing == Listing::Checks,
    list: Some(&CheckRows),
    detail: super::detail::of_selected,
    lookup: |model| super::detail::output_lookup(model, model.cluster.checks.selected()?),
    detail_request: Some(super::detail::OUTPUT_AT_AGENT),
    json: |model| {
        let check = model.cluster.checks.selected()?;
        Some(JsonRequest::new(format!("/v1/health/node/{}", check.node)).with("CheckID", &check.id))
    },
    actions: &[KeySet::Maintenance],
    location: |model| {
        let check = model.cluster.checks.selected()?;
        Location::of_instance(&check.node, &check.service_id, &check.service)
    },
    up: navigation::focus_first,
    row: |model| {
        let check = model.cluster.checks.selected()?;
        Some(vec![check.node.clone(), check.id.clone(), check.status.clone(), check.output.clone()])
    },
    command: |model| Some(("catalog services", format!(" -node={}", quoted(&model.cluster.checks.selected()?.node)))),
    pane: PaneSpec {
        draw: services::view::checks,
        height: layout::checks_height,
        has_header: false,
        keeps_selection: false,
        is_refreshed_while_hidden: true,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Checks, Screen::Services, || t!("checks"))
};

struct CheckRows;

impl Rows for CheckRows {
    type Row = Check;
    type Key = CheckKey;

    const COLUMNS: &'static [Column<Check>] = &[
        shared_column!("SERVICE", CheckRow::SERVICE, (6, 36), listed).strong(),
        shared_column!("NODE", CheckRow::NODE, (5, 24), listed),
        shared_column!("CHECK", CheckRow::NAME, (6, 24), listed).optional(),
        shared_column!("STATUS", CheckRow::STATUS, (8, 8), listed).mark(Self::mark).optional(),
        // The status word comes first: the glyph alone may be unclear.
        Column::<Check>::new("OUTPUT", &["output"], (10, 10), |model, row| {
            let flaps =
                row.flaps(model.cluster.now).map_or(String::new(), |count| format!(", flapped {count}x in 10m"));
            Value::prose(format!("{}{flaps}{}", row.status, row.words()))
        })
        .grows(),
        Column::<Check>::new("SINCE", &["since"], (0, 7), |model, row| {
            Value::since(model.cluster.now, row.since, Some(row.history.latest().at)).unwrap_or(Value::Empty)
        })
        .age()
        .faint(),
    ];
    const DEFINITION: Option<Definition<Check>> =
        Some(Definition { fields: CheckRow::fields, value: |model, row, at| listed(model, row).value(at), lacks: &[] });
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<CheckKey> {
        &model.cluster.checks.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<CheckKey> {
        &mut model.cluster.checks.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.checks.rows().len()
    }

    fn row(model: &Model, at: usize) -> Option<&Check> {
        model.cluster.checks.rows().get(at).map(AsRef::as_ref)
    }

    fn key(row: &Check) -> CheckKey {
        (row.node.clone(), row.id.clone())
    }

    fn is(row: &Check, (node, id): &CheckKey) -> bool {
        row.node == *node && row.id == *id
    }

    fn mark(_: &Model, row: &Check) -> Option<Mark> {
        Some(wording::check_mark(&row.id, row.health))
    }
}

fn listed<'a>(_: &Model, check: &'a Check) -> CheckRow<'a> {
    let Check { node, id, name, service, status, output, .. } = check;
    CheckRow { node, id, name, service, status, output }
}
