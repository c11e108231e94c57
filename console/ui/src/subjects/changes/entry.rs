//! The details of a change, with links to its object and its authors.

use shared_api::changes::{Action, Change, Kind, Object};
use shared_api::kv_history::Author;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use crate::cluster::event_log::change_entry::{action_word, holder_name, label, lock_mark, lock_text};
use crate::cluster::event_log::difference::{self, DiffLine};
use crate::cluster::event_log::object_word;
use crate::messages::field::Field;
use crate::messages::object::ObjectRef;
use crate::model::Model;
use crate::model::kind::detail::Detail;
use crate::subjects::access::locks::LOCKS;
use crate::subjects::access::policies::POLICIES;
use crate::subjects::access::roles::ROLES;
use crate::subjects::access::tokens::TOKENS;
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::instances::kind::instance_ref;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::node_ref;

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

pub(crate) fn detail(model: &Model, change: &Change) -> Detail {
    let object = &*change.object;
    let kind = object_word(object.kind);
    let head = Field::new(kind, label(object)).linked(link(model, object));
    let mut detail = Detail::new(format!("{kind} {}", action_word(change)), vec![head]);
    match object.kind {
        Kind::Service | Kind::Check => {
            detail.push(Field::new(t!("node"), &object.node).linked(link(model, &Object::node(&object.node))));
        }
        Kind::Token | Kind::Policy | Kind::Role => detail.push(Field::new("ID", &object.id)),
        Kind::Node | Kind::Key => {}
    }
    let time = |at| format::when(at, model.cluster.now, model.setup.utc_offset_s);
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
    if let Some(lock) = &change.lock {
        let text = lock_text(holder_name(lock), lock.action);
        detail.push(Field::new(t!("lock"), text).marked(lock_mark(lock.action)).linked(LOCKS.object(&object.id)));
    }
    detail.begin_section();
    detail.extend(difference_fields(change));
    detail
}

fn difference_fields(change: &Change) -> Vec<Field> {
    let has_versions = matches!(change.object.kind, Kind::Service | Kind::Policy | Kind::Role);
    if has_versions && change.action == Action::Updated && change.difference.is_none() {
        return vec![
            Field::new(t!("difference"), t!("unknown: the earlier version was not kept")).marked(Mark::Unknown),
        ];
    }
    let lines = difference::lines(change);
    let mut fields = Vec::new();
    // The name of a field is no label, since a label may be cut.
    for of_field in lines.chunk_by(|a, b| a.field == b.field) {
        fields.push(Field::new(t!("changed"), of_field[0].field));
        fields.extend(of_field.iter().map(|DiffLine { sign, text, .. }| Field::new(&format!("{sign:>12}"), &**text)));
    }
    fields
}
