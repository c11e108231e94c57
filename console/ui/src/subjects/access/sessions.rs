//! Sessions, and the keys that they hold. A session ID can release locks, so none is recorded.

use std::io::Read;
use std::time::Duration;

use console_plan::document::ObjectType;
use shared_api::session::Session;
use shared_cluster::deletion::{session_words, short_id};
use shared_cluster::locks;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::session::SessionRow;

use super::locks::keys_of;
use crate::cluster::locks::Lock;
use crate::messages::KindId;
use crate::messages::field::Field;
use crate::messages::object::Named;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::detail::{Detail, DetailRequest};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::object::Location;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::row_filter::Definition;
use crate::model::kind::verb::ListVerb;
use crate::model::kind::writable::Writable;
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::node_ref;

const LISTED: ObjectKind = super::definition::<Session>(KindId::Sessions, || t!("sessions and locks"));

pub static SESSIONS: ObjectKind = ObjectKind {
    // Finding the locks costs a read of all keys, so only a pane in focus or a filter asks for them.
    watch: |model, watch| {
        let is_shown = !model.setup.is_headless && model.focused() == &SESSIONS;
        if (is_shown || SESSIONS.is_filtered(model)) && !model.cluster.resources.rows::<Session>().is_empty() {
            watch.lists.push(KindId::Locks);
        }
    },
    // The details read the keys anew, because the list of locks may be some seconds old.
    detail_request: Some(DetailRequest {
        path: |_| "/v1/kv/".to_owned(),
        query: |_| Some(("recurse", "")),
        may_be_missing: true,
        decode: held_keys,
    }),
    // The link to the node is added here, because its target depends on whether the node is a member.
    detail: |model| {
        let node = &resource::selected::<Session>(model)?.node;
        let mut detail = (LISTED.detail)(model)?;
        detail.sections.first_mut()?.insert(0, Field::new(t!("node"), node).linked(node_ref(model, node)));
        Some(detail)
    },
    actions: &[KeySet::Sessions],
    location: |model| Location::of_node(&resource::selected::<Session>(model)?.node),
    writable: Some(Writable::of::<Session>(ObjectType::Session)),
    verb: Some(ListVerb {
        remark: |model| {
            let may_be_hidden =
                model.cluster.has_access_control() && model.cluster.resources.rows::<Session>().is_empty();
            may_be_hidden.then_some("there are no sessions, or the token lacks session:read")
        },
        ..ListVerb::new("sessions", "list the sessions")
    }),
    ..LISTED
};

impl Resource for Session {
    const PATH: &'static str = ObjectType::Session.list_path();
    const PERMISSION: &'static str = "session:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        shared_column!("NAME", SessionRow::NAME, (12, 32), listed).strong().shrinks(),
        shared_column!("NODE", SessionRow::NODE, (12, 32), listed).shrinks(),
        shared_column!("LOCKS", SessionRow::KEYS, (24, 24), listed)
            .title(|model| (!model.setup.is_headless).then_some("LOCKS".into()))
            .grows()
            .rank(1),
        shared_column!("TTL", SessionRow::TTL, (3, 8), listed).right().rank(2),
        shared_column!("BEHAVIOR", SessionRow::BEHAVIOR, (8, 8), listed).rank(3),
        shared_column!("CHECKS", SessionRow::CHECKS, (6, 32), listed).rank(4),
        shared_column!("ID", SessionRow::ID, (9, 36), listed).faint().shrinks().rank(1),
    ];
    const DEFINITION: Option<Definition<Self>> = Some(Definition {
        fields: SessionRow::fields,
        value: |model, row, at| listed(model, row).value(at),
        lacks: &[],
    });

    fn kind() -> &'static ObjectKind {
        &SESSIONS
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Sessions and locks"), t!("enter detail  :locks lists the keys"))
    }

    fn id(&self) -> &str {
        &self.id
    }

    fn detail(&self) -> Detail {
        let delay = Duration::from_nanos(self.lock_delay.try_into().unwrap_or(0));
        let mut fields = vec![
            Field::new("ID", &self.id),
            Field::new("TTL", &self.ttl),
            Field::new("behavior", &self.behavior),
            Field::new("lock delay", shared_go::duration::format(delay)),
        ];
        let of_services = self.service_checks.iter().flatten().map(|check| &check.id);
        let checks = self.node_checks.iter().flatten().chain(&self.checks).chain(of_services);
        fields.extend(checks.map(|id| Field::new(t!("checks"), id).linked(CHECKS.object((&self.node, id)))));
        Detail::new(&self.name, fields)
    }

    fn named(&self) -> Named {
        let word = session_words(&self.id, &self.name);
        Named { label: locks::holder(short_id(&self.id), &self.name, &self.node), ..Named::new(&self.id, word) }
    }

    fn copied(&self) -> Vec<String> {
        vec![self.id.clone(), self.name.clone(), self.node.clone()]
    }

    /// The sessions in the order of their IDs, by which [`find`] searches them.
    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        let mut sessions = resource::decode_list::<Self>(body)?;
        sessions.sort_by(|one, other| one.id.cmp(&other.id));
        Ok(sessions)
    }
}

pub(super) fn find<'a>(model: &'a Model, id: &str) -> Option<&'a Session> {
    let sessions = model.cluster.resources.rows::<Session>();
    sessions.binary_search_by(|session| session.id.as_str().cmp(id)).ok().map(|at| &sessions[at])
}

fn listed<'a>(model: &'a Model, session: &'a Session) -> SessionRow<'a> {
    let of_services = session.service_checks.iter().flatten().map(|check| &check.id);
    let checks = session.checks.iter().chain(session.node_checks.iter().flatten()).chain(of_services);
    SessionRow {
        id: &session.id,
        name: &session.name,
        node: &session.node,
        ttl: &session.ttl,
        behavior: &session.behavior,
        checks: checks.map(String::as_str).collect(),
        keys: keys_of(model, &session.id).map(|keys| keys.iter().map(String::as_str).collect()),
        create_index: session.create_index,
    }
}

fn held_keys(id: &str, mut body: &[u8]) -> serde_json::Result<Vec<Field>> {
    let all = Lock::decode(&mut body)?;
    let held = all.iter().filter(|it| it.session == id);
    Ok(Field::list(t!("holds"), held.map(|it| (it.key.clone(), Some(key_ref(&it.key))))))
}
