//! The definition of changes.

use shared_api::changes::{Action, Change, ChangeKey, Kind, Object};
use shared_api::kv_history::Author;
use shared_cluster::health::is_maintenance;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::view;
use crate::kind::ObjectKind;
use crate::kind::column::{Column, Value};
use crate::kind::detail::{Detail, Field};
use crate::kind::lists::{self, Rows};
use crate::kind::object::ObjectRef;
use crate::kind::pane::PaneSpec;
use crate::kind::verb::ListVerb;
use crate::model::Model;
use crate::model::table_state::TableState;
use crate::msg::{Screen, Source};
use crate::subjects::access::policies::POLICIES;
use crate::subjects::access::roles::ROLES;
use crate::subjects::access::tokens::TOKENS;
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::events::kind::EVENTS;
use crate::subjects::instances::kind::instance_ref;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::node_ref;
use crate::update::navigation;

pub static CHANGES: ObjectKind = ObjectKind {
    sources: &[Source::List(&CHANGES)],
    watch: |_, watch| watch.lists.push(&CHANGES),
    is_confidential: true,
    list: Some(&ChangeRows),
    detail,
    up: |model| {
        navigation::focus(model, &EVENTS);
        true
    },
    row: |model| {
        let change = lists::selected::<ChangeRows>(model)?;
        let object = &change.object;
        Some(vec![
            change.time.to_string(),
            kind_word(object.kind).to_owned(),
            label(object),
            action_word(change).to_owned(),
        ])
    },
    verb: Some(ListVerb {
        exit_code: |model, _| {
            if model.cluster.private.changes.coverage.is_none() || model.cluster.private.changes.is_compared() {
                2
            } else {
                0
            }
        },
        remark,
        extra_columns: &["id", "node", "index"],
        ..ListVerb::new("changes", "list the registrations, keys and ACLs that changed in the last hour")
    }),
    pane: PaneSpec { draw: view::draw, overhead: view::overhead, has_filter_line: true, ..PaneSpec::DEFAULT },
    ..ObjectKind::new("changes", Screen::Changes, || t!("Changes"))
};

struct ChangeRows;

impl Rows for ChangeRows {
    type Row = Change;
    type Key = ChangeKey;

    const COLUMNS: &'static [Column<Change>] = &[
        Column::<Change>::new("TIME", &["time"], (8, 12), |_, row| Value::Clock(row.time)).faint(),
        Column::<Change>::new("KIND", &["kind"], (4, 7), |_, row| kind_word(row.object.kind).into()).searched(),
        Column::<Change>::new("NAME", &["name", "object"], (22, 22), |_, row| label(&row.object).into())
            .more(|row, test| test(&row.object.name) || test(&row.object.id))
            .strong()
            .searched()
            .grows(),
        Column::<Change>::new("ACTION", &["what", "action"], (7, 12), |_, row| action_word(row).into())
            .mark(|_, row| (row.action == Action::Deleted).then_some(Mark::Warning))
            .searched(),
        Column::<Change>::new("COUNT", &["times", "count"], (5, 11), |_, row| Value::Count(row.count)).right(),
        Column::<Change>::new("AUTHOR", &["author"], (6, 28), |_, row| authors(row))
            .more(|row, test| row.authors().any(|author| test(&author.description) || test(&author.accessor_id)))
            .title(|model| (!model.cluster.private.changes.is_compared()).then_some("AUTHOR".into()))
            .searched()
            .shrinks()
            .rank(1),
        Column::<Change>::new("NODE", &["node"], (4, 32), |_, row| row.object.node.as_str().into()).optional(),
        Column::<Change>::new("ID", &["id"], (8, 36), |_, row| row.object.id.as_str().into()).optional(),
        Column::<Change>::new("INDEX", &["index"], (5, 14), |_, row| Value::Count(row.index)).right().optional(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<ChangeKey> {
        &model.cluster.private.changes.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<ChangeKey> {
        &mut model.cluster.private.changes.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.private.changes.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&Change> {
        model.cluster.private.changes.rows.get(at)
    }

    fn key(row: &Change) -> ChangeKey {
        row.key()
    }
}

fn kind_word(kind: Kind) -> &'static str {
    match kind {
        Kind::Node => "node",
        Kind::Service => "service",
        Kind::Check => "check",
        Kind::Key => "key",
        Kind::Token => "token",
        Kind::Policy => "policy",
        Kind::Role => "role",
    }
}

fn action_word(Change { object, action, .. }: &Change) -> &'static str {
    let is_maintenance = object.kind == Kind::Check && is_maintenance(&object.id);
    let is_in_catalog = !object.node.is_empty();
    match action {
        Action::Created if is_maintenance => "enabled",
        Action::Deleted if is_maintenance => "disabled",
        Action::Created if is_in_catalog => "registered",
        Action::Deleted if is_in_catalog => "deregistered",
        Action::Created => "created",
        Action::Updated => "updated",
        Action::Written => "written",
        Action::Deleted => "deleted",
    }
}

fn label(Object { kind, id, name, node }: &Object) -> String {
    match kind {
        Kind::Service | Kind::Check if id.contains(name) => t!("{id} on {node}", id, node),
        Kind::Service | Kind::Check => t!("{id} on {node}", id = format!("{name}/{id}"), node),
        _ if name.is_empty() => id.clone(),
        _ => name.clone(),
    }
}

fn authors(change: &Change) -> Value<'_> {
    let last = change.author.as_deref().map(author_name);
    match change.earlier_authors.len() {
        0 => Value::known(last, Value::from),
        others => format!("{} +{others}", last.unwrap_or("?")).into(),
    }
}

fn author_name(author: &Author) -> &str {
    if author.description.is_empty() { &author.accessor_id } else { &author.description }
}

/// The link to the object that a change is about. `None` if the newest change of that object has deleted it.
fn link(model: &Model, Object { kind, id, name, node }: &Object) -> Option<ObjectRef> {
    let is_same = |other: &&Change| other.object.kind == *kind && other.object.id == *id && other.object.node == *node;
    if model.cluster.private.changes.rows.iter().find(is_same).is_some_and(|newest| newest.action == Action::Deleted) {
        return None;
    }
    Some(match kind {
        Kind::Node => node_ref(model, node),
        Kind::Service => instance_ref(name, node, id),
        Kind::Check => CHECKS.object((node, id)),
        Kind::Key => key_ref(id),
        Kind::Token => TOKENS.object(id),
        Kind::Policy => POLICIES.object(id),
        Kind::Role => ROLES.object(id),
    })
}

fn detail(model: &Model) -> Option<Detail> {
    let change = lists::selected::<ChangeRows>(model)?;
    let object = &*change.object;
    let kind = kind_word(object.kind);
    let head = Field::new(kind, label(object)).linked(link(model, object));
    let mut detail = Detail::new(format!("{kind} {}", action_word(change)), vec![head]);
    match object.kind {
        Kind::Service | Kind::Check => {
            detail.push(Field::new(t!("node"), &object.node).linked(link(model, &Object::node(&object.node))));
        }
        Kind::Token | Kind::Policy | Kind::Role => detail.push(Field::new("ID", &object.id)),
        Kind::Node | Kind::Key => {}
    }
    let time = |at| format::when(at, model.now, model.setup.utc_offset_s);
    let time_label = if model.cluster.private.changes.is_compared() { t!("first seen") } else { t!("time") };
    detail.push(Field::new(time_label, time(change.time)));
    if change.count > 1 {
        let text =
            t!("{times} times since {time}", times = format::count(change.count), time = time(change.first_time));
        detail.push(Field::new(t!("repeated"), text));
    }
    let by = |label, author: &Author| {
        let token = Object::of_acl(Kind::Token, author.accessor_id.clone(), "");
        Field::new(label, format!("{}  {}", author.description, author.accessor_id).trim()).linked(link(model, &token))
    };
    detail.extend(change.author.iter().map(|author| by(t!("author"), author)));
    detail.extend(change.earlier_authors.iter().map(|author| by(t!("earlier author"), author)));
    Some(detail)
}

fn remark(model: &Model) -> Option<&'static str> {
    let Some(report) = &model.cluster.private.changes.coverage else { return Some("the changes could not be read") };
    if model.cluster.private.changes.is_compared() {
        Some("these servers keep no past changes: the screen collects them while it is open")
    } else if report.recent.dropped_until.is_some() {
        Some("the list is incomplete: the server had no room for all changes")
    } else {
        report.recent.filtered.then_some("the list has only the changes that the token may read")
    }
}
