//! The locks, with their holders and handovers. All keys are read to find them, because Consul cannot list the keys of
//! a session.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_api::changes::WINDOW_US;
use shared_api::session::Session;
use shared_cluster::handovers::{LockHistory, LockStep};
use shared_cluster::locks::holder;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::session::LockRow;
use shared_lists::value::Value;
use shared_text::format;
use shared_time::WallTime;

use super::sessions::{self, SESSIONS};
use crate::cluster::event_log::change_entry::{holder_name, lock_mark, lock_text};
use crate::cluster::locks::Lock;
use crate::messages::field::{FIELDS_MAX, Field};
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, cell_text, shared_column};
use crate::model::kind::detail::Detail;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::row_filter::Definition;
use crate::model::kind::verb::ListVerb;
use crate::model::scene::Scene;
use crate::panes::resource_pane;
use crate::subjects::keys::kind::key_ref;
use crate::subjects::members::kind::node_ref;

/// The hour counts as covered if the known changes begin this much later, since the servers' clock may be ahead.
const CLOCK_ERROR_US: i64 = 60_000_000;

const LISTED: ObjectKind =
    ObjectKind::of_resource::<Lock>(KindId::Locks, Screen::List(KindId::Locks), || t!("locks and their handovers"));

pub static LOCKS: ObjectKind = ObjectKind {
    watch: |_, watch| watch.lists.extend([KindId::Sessions, KindId::Changes]),
    detail: |model| Some(detail(model, resource::selected(model)?)),
    verb: Some(ListVerb {
        remark: |model| {
            let is_partial = model.cluster.private.changes.locks_since().is_none() || covered_since(model).is_some();
            is_partial.then_some("the servers lack handovers of the last hour: the screen counts them while it is open")
        },
        extra_columns: &["session"],
        ..ListVerb::new("locks", "list the locks, with their holders and their handovers of the last hour")
    }),
    pane: PaneSpec { draw, ..LISTED.pane },
    ..LISTED
};

/// The keys that a session has locked, if the locks are known.
pub(super) fn keys_of<'a>(model: &'a Model, session: &str) -> Option<&'a [String]> {
    let resources = &model.cluster.resources;
    let locks = resources.rows::<Lock>();
    let found = locks.binary_search_by(|lock| lock.session.as_str().cmp(session));
    resources.is_known(KindId::Locks).then(|| found.map_or(&[][..], |at| &locks[at].session_keys))
}

fn history<'a>(model: &'a Model, lock: &Lock) -> Option<&'a LockHistory> {
    model.cluster.private.changes.locks.get(&lock.key)
}

fn acquisition<'a>(model: &'a Model, lock: &Lock) -> Option<&'a LockStep> {
    history(model, lock)?.acquisition(&lock.session)
}

fn listed<'a>(model: &'a Model, lock: &'a Lock) -> LockRow<'a> {
    let current = sessions::find(model, &lock.session).map(|session| (&*session.name, &*session.node));
    // The keys are read less often than the sessions, so the holder may have ended already.
    let ended = || {
        let known = acquisition(model, lock).filter(|step| !step.lock.node.is_empty());
        known.map(|step| (&*step.lock.session, &*step.lock.node))
    };
    let (session_name, node) = if lock.session.is_empty() { Some(("", "")) } else { current.or_else(ended) }.unzip();
    LockRow { key: &lock.key, session_id: &lock.session, session_name, node }
}

/// The start of the known handovers, if they cover less than the last hour.
fn covered_since(model: &Model) -> Option<WallTime> {
    let hour_before = model.cluster.now.micros() - WINDOW_US;
    model.cluster.private.changes.locks_since().filter(|since| since.micros() > hour_before + CLOCK_ERROR_US)
}

/// The time for which the lock has been held by its session, or free.
fn since<'a>(model: &'a Model, lock: &'a Lock) -> Value<'a> {
    let history = history(model, lock);
    let step =
        if lock.session.is_empty() { history.and_then(|it| it.steps().last()) } else { acquisition(model, lock) };
    // A lock that has changed may have a holder whose acquisition is not reported yet.
    let unchanged_since = model.cluster.private.changes.locks_since().filter(|_| history.is_none());
    Value::since(model.cluster.now, step.map(|step| step.at), unchanged_since).unwrap_or(Value::Unknown)
}

fn handovers<'a>(model: &'a Model, lock: &'a Lock) -> Value<'a> {
    let count = history(model, lock).map_or(0, LockHistory::handovers);
    let has_hour = model.cluster.private.changes.locks_since().is_some() && covered_since(model).is_none();
    if count > 0 || has_hour { Value::Count(count) } else { Value::Unknown }
}

fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let period = match covered_since(model) {
        Some(since) => t!("handovers since {time}", time = format::clock(since, model.setup.utc_offset_s)),
        None if model.cluster.private.changes.locks_since().is_none() => t!("handovers are unknown").to_owned(),
        None => t!("handovers of the last hour").to_owned(),
    };
    let (title, hint) = Lock::title_and_hint();
    resource_pane::draw(scene, &LOCKS, (title, &format!("{period}  {hint}")), area, buf);
}

/// The holder, and then the changes of the lock, newest first.
fn detail(model: &Model, lock: &Lock) -> Detail {
    let mut detail = lock.detail();
    if let LockRow { session_name: Some(name), node: Some(node), .. } = listed(model, lock)
        && !lock.session.is_empty()
    {
        detail.push(Field::new(t!("holder"), holder(&lock.session, name, node)).linked(node_ref(model, node)));
    }
    let label = if lock.session.is_empty() { t!("free for") } else { t!("held for") };
    detail.push(Field::new(label, cell_text(model, &since(model, lock))));
    detail.push(Field::new(t!("handovers"), cell_text(model, &handovers(model, lock))));
    detail.begin_section();
    let steps = history(model, lock).map_or(&[][..], LockHistory::steps);
    detail.extend(steps.iter().rev().take(FIELDS_MAX).map(|LockStep { at, lock, .. }| {
        let name =
            if lock.node.is_empty() { holder_name(lock).to_owned() } else { holder("", holder_name(lock), &lock.node) };
        let time = format::clock(*at, model.setup.utc_offset_s);
        Field::new(&time, lock_text(&name, lock.action)).marked(lock_mark(lock.action))
    }));
    let earlier = steps.len().saturating_sub(FIELDS_MAX);
    detail.extend((earlier > 0).then(|| Field::new("", t!("Events has {count} earlier ones", count = earlier))));
    detail
}

impl Resource for Lock {
    const PATH: &'static str = "/v1/kv/";
    const IS_KEY_SCAN: bool = true;
    const PERMISSION: &'static str = "key:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        shared_column!("KEY", LockRow::KEY, (16, 16), listed).strong().grows(),
        shared_column!("HOLDER", LockRow::SESSION_NAME, (8, 32), listed).shrinks(),
        shared_column!("NODE", LockRow::NODE, (8, 32), listed).shrinks(),
        Column::<Self>::new("SINCE", &["since"], (5, 7), since).age(),
        Column::<Self>::new("HANDOVERS", &["handovers"], (9, 9), handovers)
            .number()
            .mark(|model, lock| lock.mark(model).filter(|mark| *mark == Mark::Warning)),
        Column::<Self>::new("ACQUIRED", &["acquired"], (8, 12), |_, lock| match lock.session.as_str() {
            "" => Value::Inapplicable,
            _ => Value::Count(lock.lock_index),
        })
        .number()
        .rank(1),
        shared_column!("SESSION", LockRow::SESSION_ID, (36, 36), listed).faint().optional(),
    ];
    const DEFINITION: Option<Definition<Self>> =
        Some(Definition { fields: LockRow::fields, value: |model, row, at| listed(model, row).value(at), lacks: &[] });

    fn kind() -> &'static ObjectKind {
        &LOCKS
    }

    fn title_and_hint() -> (&'static str, &'static str) {
        (t!("Locks"), t!("enter detail"))
    }

    fn id(&self) -> &str {
        &self.key
    }

    fn detail(&self) -> Detail {
        let key = Field::new(t!("lock"), &self.key).linked(key_ref(&self.key));
        let session = Field::new(t!("session"), &self.session).linked(SESSIONS.object(&self.session));
        Detail::new(&self.key, if self.session.is_empty() { vec![key] } else { vec![key, session] })
    }

    fn mark(&self, model: &Model) -> Option<Mark> {
        let is_flapping = history(model, self).is_some_and(|it| it.recent(model.cluster.now).is_flapping());
        Some(match self.session.as_str() {
            _ if is_flapping => Mark::Warning,
            "" => Mark::Quiet,
            _ => Mark::Good,
        })
    }

    fn copied(&self) -> Vec<String> {
        vec![self.key.clone(), self.session.clone()]
    }

    /// The JSON view shows the session instead of the key, whose value may be a secret.
    fn json(&self) -> JsonRequest {
        JsonRequest::new(Session::PATH).with("ID", &self.session)
    }

    /// The locked keys, in the order of their sessions.
    fn decode(body: &mut dyn Read) -> serde_json::Result<Vec<Self>> {
        let mut by_session: BTreeMap<String, Vec<Self>> = BTreeMap::new();
        for lock in resource::decode_list::<Self>(body)?.into_iter().filter(|lock| !lock.session.is_empty()) {
            by_session.entry(lock.session.clone()).or_default().push(lock);
        }
        let mut locks = Vec::new();
        for held in by_session.into_values() {
            let keys: Arc<[String]> = held.iter().map(|lock| lock.key.clone()).collect();
            locks.extend(held.into_iter().map(|lock| Self { session_keys: Arc::clone(&keys), ..lock }));
        }
        Ok(locks)
    }
}
