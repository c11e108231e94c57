//! The panes of the Overview: the problems that need attention, and the newest events.

use shared_cluster::mark::Mark;
use shared_diagnosis::attention::Concern;
use shared_events::Pool;
use shared_i18n::t;
use shared_lists::rows::node::status_word;
use shared_lists::value::Value;
use shared_time::WallTime;

use super::{focus, view};
use crate::cluster::attention::ConcernKey;
use crate::messages::check::Check;
use crate::messages::connection::Listing;
use crate::messages::field::Field;
use crate::messages::{KindId, Screen};
use crate::model::kind::column::Column;
use crate::model::kind::detail::{Detail, duration_text};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::object::Location;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::{ObjectKind, Open};
use crate::model::{Model, pane_layout};
use crate::subjects::access::locks::LOCKS;
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::events::kind::EVENTS;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::{checks, events};
use crate::table::table_state::TableState;

pub static ATTENTION: ObjectKind = ObjectKind {
    watch: |model, watch| {
        // A healthy catalog costs no request.
        if model.cluster.checks.failing().next().is_some() {
            watch.all_instances = model.cluster.services.revision();
        }
        // The handovers of locks are cheap only from the servers' list: a comparison would read all values.
        let has_list = model.cluster.members.has_quorate_servers && !model.cluster.private.changes.is_compared();
        if has_list && !model.setup.is_headless {
            watch.lists.push(KindId::Changes);
        }
    },
    depends_on: |_, listing| matches!(listing, Listing::Members | Listing::Checks),
    list: Some(&AttentionRows),
    detail,
    lookup: |model| checks::detail::output_lookup(model, only_check(model, model.cluster.attention.selected()?)?),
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
        opened: focus::release,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Attention, Screen::Overview, || t!("attention"))
};

pub static RECENT_EVENTS: ObjectKind = ObjectKind {
    mirrors: Some(&EVENTS),
    open: Open::List(&EVENTS),
    pane: PaneSpec { draw: events::view::recent, height: |model| heights(model).events, ..PaneSpec::DEFAULT },
    ..ObjectKind::new(KindId::RecentEvents, Screen::Overview, || t!("recent events"))
};

struct AttentionRows;

impl Rows for AttentionRows {
    type Row = Concern;
    type Key = ConcernKey;

    const COLUMNS: &'static [Column<Concern>] = &[
        Column::<Concern>::new("KIND", &["kind"], (5, 8), |_, row| row.what.as_str().into())
            .mark(|_, row| Some(row.mark)),
        Column::<Concern>::new("SUBJECT", &["subject"], (14, 32), |_, row| row.subject.as_str().into())
            .shrinks()
            .more(|row| Value::Names(row.parts.iter().map(|part| &*part.subject).collect()))
            .strong(),
        Column::<Concern>::new("PROBLEM", &["problem"], (40, 40), |_, row| Value::prose(&row.text)).grows(),
        Column::<Concern>::new("PARTS", &["parts"], (0, 5), |_, row| match row.parts.len() {
            // Show no count for a single part, which is mostly the check that the row already quotes.
            0 | 1 => Value::Empty,
            count => format!("({count})").into(),
        })
        .order(|_, row| u64::MAX - row.parts.len() as u64)
        .right(),
        Column::<Concern>::new("SINCE", &["since"], (0, 7), |model, row| {
            Value::since(model.cluster.now, row.since, known_since(model, row)).unwrap_or(Value::Empty)
        })
        .age()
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
        (row.what.clone(), row.subject.clone(), row.member.clone(), row.ordinal)
    }

    fn mark(_: &Model, row: &Concern) -> Option<Mark> {
        Some(row.mark)
    }
}

/// The details of the selected problem: its cause and fix, then the whole report of its only check, or else a link to
/// each part.
fn detail(model: &Model) -> Option<Detail> {
    let problem = model.cluster.attention.selected()?;
    let mut detail = Detail::new(t!("Needs attention: {subject}", subject = problem.subject), Vec::new());
    let only_check = only_check(model, problem);
    detail.extend([Field::new(t!("problem"), &problem.what).marked(problem.mark), Field::new("", &problem.text)]);
    if only_check.is_none() {
        let duration = duration_text(model, problem.since, known_since(model, problem));
        detail.extend(duration.map(|duration| Field::new(t!("for"), duration)));
        detail.extend(problem.member.as_ref().map(|node| Field::new(t!("node"), node).linked(MEMBERS.object(node))));
    }
    if problem.what == "lock" && model.cluster.private.changes.locks.contains_key(&problem.subject) {
        detail.push(Field::new(t!("lock"), &problem.subject).linked(LOCKS.object(&problem.subject)));
    }
    if !problem.fix.is_empty() {
        detail.push(Field::new(t!("fix"), problem.fix.clone()));
    }
    if let Some(check) = only_check {
        detail.begin_section();
        detail.extend(checks::detail::excerpt(model, &check.node, &checks::detail::completed(model, check)));
        detail.extend(checks::detail::owners(model, check));
    } else if !problem.parts.is_empty() {
        detail.begin_section();
        detail.extend(problem.parts.iter().map(part_field));
    }
    Some(detail)
}

/// The check of a problem that has no other part.
fn only_check<'a>(model: &'a Model, problem: &Concern) -> Option<&'a Check> {
    let has_one_part = problem.parts.len() + usize::from(problem.check.is_some()) == 1;
    let (node, id) = problem.checks().next().filter(|_| has_one_part)?;
    model.cluster.checks.find(node, id)
}

fn part_field(part: &Concern) -> Field {
    let check = part.check.as_ref().map(|(node, id)| CHECKS.object((node, id)));
    let link = check.or_else(|| Some(MEMBERS.object(part.member.as_ref()?)));
    Field::new(&part.what, format!("{}  {}", part.subject, part.text)).marked(part.mark).linked(link)
}

/// The time at which the problem is known to have existed already, for a row without the time of its start.
fn known_since(model: &Model, problem: &Concern) -> Option<WallTime> {
    let checks = problem.checks().filter_map(|(node, id)| model.cluster.checks.find(node, id));
    let of_member = || {
        let member = model.cluster.members.find(Pool::Lan, problem.member.as_ref()?)?;
        if problem.what == status_word(member.state.status) { member.known_since } else { None }
    };
    checks.map(|check| check.history.latest().at).min().or_else(of_member)
}

pub(crate) fn heights(model: &Model) -> pane_layout::Overview {
    pane_layout::overview(model.body_height(), model.layout(), model.row_counts())
}
