//! The panes of the Overview: the problems that need attention, and the newest events.

use shared_cluster::attention::Concern;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::attention::ConcernKey;
use super::view;
use crate::keymap::KeySet;
use crate::kind::column::{Column, Value};
use crate::kind::detail::{Detail, Field, age_text};
use crate::kind::lists::Rows;
use crate::kind::object::Location;
use crate::kind::pane::PaneSpec;
use crate::kind::{ObjectKind, Open};
use crate::model::table_state::TableState;
use crate::model::{Model, panes};
use crate::msg::Screen;
use crate::subjects::checks::state::Check;
use crate::subjects::events::kind::EVENTS;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::services::catalog;
use crate::subjects::{checks, events};

pub static ATTENTION: ObjectKind = ObjectKind {
    watch: |model, watch| {
        if catalog::offers_instances(model) {
            watch.counted = model.cluster.services.troubled_to_count(&model.cluster.checks);
        }
    },
    list: Some(&AttentionRows),
    detail,
    actions: &[KeySet::Nodes, KeySet::Maintenance],
    location: |model| Location::of_node(model.cluster.attention.selected()?.member.as_ref()?),
    row: |model| {
        let row = model.cluster.attention.selected()?;
        Some(vec![row.what.clone(), row.subject.clone(), row.text.clone()])
    },
    pane: PaneSpec {
        draw: view::attention,
        height: |model| heights(model).attention,
        has_header: false,
        keeps_selection: false,
        is_refreshed_while_hidden: true,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new("attention", Screen::Overview, || t!("attention"))
};

pub static RECENT_EVENTS: ObjectKind = ObjectKind {
    mirrors: Some(&EVENTS),
    open: Open::List(&EVENTS),
    pane: PaneSpec { draw: events::view::recent, height: |model| heights(model).events, ..PaneSpec::DEFAULT },
    ..ObjectKind::new("recent-events", Screen::Overview, || t!("recent events"))
};

struct AttentionRows;

impl Rows for AttentionRows {
    type Row = Concern;
    type Key = ConcernKey;

    const COLUMNS: &'static [Column<Concern>] = &[
        Column::<Concern>::new("KIND", &["kind"], (8, 8), |_, row| row.what.as_str().into())
            .mark(|_, row| Some(row.mark))
            .searched(),
        Column::<Concern>::new("SUBJECT", &["subject"], (6, 36), |_, row| row.subject.as_str().into())
            .strong()
            .searched(),
        Column::<Concern>::new("PROBLEM", &["problem"], (10, 10), |_, row| row.text.as_str().into()).searched().grows(),
        Column::<Concern>::new("SINCE", &["since"], (0, 6), |_, row| row.since.map_or(Value::Empty, Value::Age))
            .right()
            .faint(),
    ];
    const SORT: Option<usize> = None;
    const CHANGES_OFTEN: bool = true;

    fn table(model: &Model) -> &TableState<ConcernKey> {
        &model.cluster.attention.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<ConcernKey> {
        &mut model.cluster.attention.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.attention.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&Concern> {
        model.cluster.attention.rows.get(at)
    }

    fn key(row: &Concern) -> ConcernKey {
        (row.what.clone(), row.subject.clone(), row.member.clone())
    }

    fn mark(_: &Model, row: &Concern) -> Option<Mark> {
        Some(row.mark)
    }
}

fn detail(model: &Model) -> Option<Detail> {
    let problem = model.cluster.attention.selected()?;
    let mut detail = Detail::new(t!("Needs attention: {subject}", subject = problem.subject), Vec::new());
    for check in model.cluster.checks.failing().filter(|check| is_about(problem, check)) {
        detail.extend(checks::detail::excerpt(model, &check.node, &checks::detail::completed(model, check)));
        detail.extend(checks::detail::owners(model, check));
        detail.begin_section();
    }
    if detail.fields().next().is_none() {
        detail.extend([
            Field::new(t!("problem"), &problem.what).marked(problem.mark),
            Field::new("", &problem.text),
            Field::new(t!("for"), age_text(model, problem.since)),
        ]);
        detail.extend(problem.member.as_ref().map(|node| Field::new(t!("node"), node).linked(MEMBERS.object(node))));
    }
    if !problem.fix.is_empty() {
        detail.push(Field::new(t!("fix"), problem.fix.clone()));
    }
    Some(detail)
}

/// The problem of a check has its service as the subject, and a text that begins with its node.
fn is_about(problem: &Concern, check: &Check) -> bool {
    let is_on_node = problem.text.strip_prefix(&check.node).is_some_and(|rest| rest.starts_with("  "));
    problem.what == "check" && problem.subject == check.subject() && is_on_node
}

pub(crate) fn heights(model: &Model) -> panes::Overview {
    panes::overview(model.body_height(), model.layout(), model.row_counts())
}
