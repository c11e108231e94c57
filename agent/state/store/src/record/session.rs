//! Sessions, which hold the locks of keys.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use shared_api::session::{self as api, ServiceCheck};
use shared_go::duration;
use uuid::Uuid;

use super::invalid::{InvalidRecord, uuid};

/// The keys of a session that ended cannot be locked for this long at most, whatever its lock delay.
pub const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionFields {
    /// The session's ID, made by the server or agent that proposes it.
    pub id: Uuid,
    pub name: String,
    pub node: String,
    /// The lock-delay as it was given. [`LOCK_DELAY_MAX`] limits its effect.
    pub lock_delay: Duration,
    pub behavior: SessionBehavior,
    /// The TTL as it was given, such as `3600s`. Empty if the session does not expire.
    pub ttl: String,
    /// The IDs of the checks whose failure ends the session. `None` and an empty list have the same effect, but are
    /// shown as `null` and `[]`. The same holds for the next two fields.
    pub node_checks: Option<Vec<String>>,
    pub service_checks: Option<Vec<ServiceCheck>>,
    /// More check IDs, under Consul's old name for `node_checks`. The session depends on the checks of both lists.
    pub checks: Option<Vec<String>>,
}

impl SessionFields {
    /// The IDs of all checks that the session depends on.
    pub fn check_ids(&self) -> impl Iterator<Item = &str> {
        let of_node = self.checks.iter().chain(&self.node_checks).flatten().map(String::as_str);
        of_node.chain(self.service_checks.iter().flatten().map(|check| &*check.id))
    }

    /// The session's TTL. `None` if it does not expire.
    pub fn ttl(&self) -> Option<Duration> {
        duration::parse(&self.ttl).ok().filter(|ttl| !ttl.is_zero())
    }
}

/// The effect of a session's end on its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionBehavior {
    #[default]
    Release,
    Delete,
}

impl SessionBehavior {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Release => "release",
            Self::Delete => "delete",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub fields: SessionFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl From<&Session> for api::Session {
    fn from(stored: &Session) -> Self {
        let fields = &stored.fields;
        Self {
            id: fields.id.to_string(),
            name: fields.name.clone(),
            node: fields.node.clone(),
            lock_delay: duration::to_nanos(fields.lock_delay),
            behavior: fields.behavior.as_str().to_owned(),
            ttl: fields.ttl.clone(),
            node_checks: fields.node_checks.clone(),
            service_checks: fields.service_checks.clone(),
            checks: fields.checks.clone().unwrap_or_default(),
            create_index: stored.create_index,
            modify_index: stored.modify_index,
        }
    }
}

impl TryFrom<api::Session> for Session {
    type Error = InvalidRecord;

    fn try_from(session: api::Session) -> Result<Self, InvalidRecord> {
        let fields = SessionFields {
            id: uuid(&session.id, "session")?,
            name: session.name,
            node: session.node,
            lock_delay: duration::from_nanos(session.lock_delay),
            behavior: if session.behavior == "delete" { SessionBehavior::Delete } else { SessionBehavior::Release },
            ttl: session.ttl,
            node_checks: session.node_checks,
            service_checks: session.service_checks,
            checks: Some(session.checks).filter(|checks| !checks.is_empty()),
        };
        Ok(Self { fields, create_index: session.create_index, modify_index: session.modify_index })
    }
}
