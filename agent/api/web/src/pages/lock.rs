//! The lock of a key: who holds it and since when, or why nobody does any more.

use std::sync::Arc;

use agent_backend::calls::session::SessionGet;
use agent_store::list::{ListOf, ListQuery, ListedLock};
use agent_store::query::{KvEntry, Session};
use agent_stream::Filter;
use maud::{Html, html};
use shared_cluster::locks::{LockChange, LockChangeKind, LockLog};
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_time::WallTime;
use uuid::Uuid;

use crate::elements::{Age, marked, shown};
use crate::failure::Failure;
use crate::reader::Reader;
use crate::request::{PageRequest, Scene};

/// The most reads of locks for one dialog. Each read returns up to 500 locks, the limit of the store.
const READS_MAX: usize = 200;

/// Reads from the leader all locks that match a filter, and that the reader may see.
pub(super) async fn all(reader: &Reader, filter: String) -> Result<Vec<ListedLock>, Failure> {
    let mut query = ListQuery { of: ListOf::Locks, filter, order: String::new(), skip: 0, rows_max: u32::MAX };
    let mut locks = Vec::new();
    for _ in 0..READS_MAX {
        let page = reader.read_current(query.clone()).await?;
        query.skip += page.rows.locks().len() as u32;
        locks.extend(page.rows.locks().iter().filter(|lock| !reader.web.blocked.key(&lock.key)).cloned());
        if query.skip >= page.matched {
            return Ok(locks);
        }
    }
    Err(Failure::TimedOut)
}

/// The last change of each lock that the reader may see, as far as the buffered events reach back.
pub(super) fn log(request: &PageRequest) -> LockLog {
    let filter = Filter { kinds: ["session", "lock"].into(), level: Level::Info, node: None, own_only: false };
    let newest = request.web.agent.events.newest(&filter);
    let mut events: Vec<_> = newest.filter_map(|event| request.reader.readable(event)).collect();
    events.reverse();
    let mut log = LockLog::default();
    events.iter().for_each(|event| log.record(event.time, &event.node, &event.body));
    log
}

pub(super) struct Lock {
    holder: Option<Uuid>,
    /// The session that holds the lock; `None` if that session has just ended, or the user may not read it.
    session: Option<Arc<Session>>,
    since: Option<WallTime>,
    /// The last change of the lock; set only if no session holds the key.
    change: Option<LockChange>,
}

pub(super) async fn load(request: &PageRequest, entry: &KvEntry) -> Result<Lock, Failure> {
    let log = log(request);
    let Some(id) = entry.session else {
        return Ok(Lock { holder: None, session: None, since: None, change: log.last(&entry.key).cloned() });
    };
    let session = match find_session(request, id).await {
        Err(Failure::Blocked) => None,
        found => found?,
    };
    let since = log.held_since(&entry.key, &id.to_string());
    Ok(Lock { holder: Some(id), session, since, change: None })
}

pub(super) async fn find_session(request: &PageRequest, id: Uuid) -> Result<Option<Arc<Session>>, Failure> {
    request.reader.read(SessionGet { id }).await
}

/// The name of a session, or its ID if it has none.
pub(super) fn name(session: &Session) -> String {
    let fields = &session.fields;
    if fields.name.is_empty() { fields.id.to_string() } else { fields.name.clone() }
}

/// A link to the session, with the node.
pub(super) fn holder(scene: &Scene<'_>, session: &Session) -> Html {
    let fields = &session.fields;
    html! {
        a href=(scene.links.session(&fields.id.to_string())) { (shown(&name(session))) } " · "
        a href=(scene.links.node(&fields.node)) { (shown(&fields.node)) }
    }
}

impl Lock {
    /// Draws the lock's rows in a key's list of facts. Draws nothing for a key that is not known to have been locked.
    pub(super) fn facts(&self, scene: &Scene<'_>) -> Html {
        let loss = self.change.as_ref().and_then(|change| Some((change, change.loss()?)));
        html! {
            @if let Some(id) = self.holder {
                dt { (t!("Locked by")) }
                dd {
                    @match &self.session {
                        Some(session) => (holder(scene, session)),
                        None => a href=(scene.links.session(&id.to_string())) { (id) },
                    }
                    @if let Some(since) = self.since { " " span .faint { (t!("for")) " " (Age { since, now: scene.cluster.now }) } }
                }
            }
            @if let Some((change, loss)) = loss {
                @let is_lost = matches!(change.kind, LockChangeKind::Lost { .. });
                dt { (t!("Lock")) }
                dd {
                    (marked(if is_lost { Mark::Warning } else { Mark::Quiet }, &loss)) " "
                    span .faint { (t!("{age} ago", age = shared_text::format::age_whole(scene.cluster.now.micros_since(change.at)))) }
                }
            }
        }
    }
}
