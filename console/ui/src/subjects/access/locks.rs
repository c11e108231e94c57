//! The keys that sessions have locked. All keys are read to find them, because Consul cannot list the keys of a
//! session.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::session::Session;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::rows::session::LockRow;

use super::sessions::{self, SESSIONS};
use crate::messages::field::Field;
use crate::messages::json_request::JsonRequest;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::detail::Detail;
use crate::model::kind::resource::{self, Resource};
use crate::model::kind::row_filter::Definition;
use crate::subjects::keys::kind::key_ref;

pub static LOCKS: ObjectKind = ObjectKind {
    // A filter also searches the holder's name and node.
    watch: |model, watch| watch.lists.extend(LOCKS.is_filtered(model).then_some(KindId::Sessions)),
    ..ObjectKind::of_resource::<Lock>(KindId::Locks, Screen::List(KindId::Locks), || t!("locked keys"))
};

/// A key without its value.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Lock {
    pub(super) key: String,
    pub(super) session: String,
    /// All keys that the session of this lock holds.
    #[serde(skip)]
    session_keys: Arc<[String]>,
}

/// The keys that a session has locked, if the locks are known.
pub(super) fn keys_of<'a>(model: &'a Model, session: &str) -> Option<&'a [String]> {
    let resources = &model.cluster.resources;
    let locks = resources.rows::<Lock>();
    let found = locks.binary_search_by(|lock| lock.session.as_str().cmp(session));
    resources.is_known(KindId::Locks).then(|| found.map_or(&[][..], |at| &locks[at].session_keys))
}

fn listed<'a>(model: &'a Model, lock: &'a Lock) -> LockRow<'a> {
    let holder = sessions::find(model, &lock.session);
    let session_name = holder.map(|session| &*session.name);
    LockRow { key: &lock.key, session_id: &lock.session, session_name, node: holder.map(|session| &*session.node) }
}

impl Resource for Lock {
    const PATH: &'static str = "/v1/kv/";
    const IS_KEY_SCAN: bool = true;
    const PERMISSION: &'static str = "key:read";
    const NEEDS_ACLS: bool = false;
    const COLUMNS: &'static [Column<Self>] = &[
        shared_column!("KEY", LockRow::KEY, (16, 16), listed).strong().grows(),
        shared_column!("SESSION", LockRow::SESSION_ID, (36, 36), listed),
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
        Detail::new(&self.key, vec![key, session])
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
        let mut by_session: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for lock in resource::decode_list::<Self>(body)?.into_iter().filter(|lock| !lock.session.is_empty()) {
            by_session.entry(lock.session).or_default().push(lock.key);
        }
        let mut locks = Vec::new();
        for (session, keys) in by_session {
            let keys: Arc<[String]> = keys.into();
            let lock = |key: &String| Self { key: key.clone(), session: session.clone(), session_keys: keys.clone() };
            locks.extend(keys.iter().map(lock));
        }
        Ok(locks)
    }
}
