//! The timers of sessions with a TTL, shared by Raft's worker, which reports applied commands, by renewals, and by the
//! leader's task, which ends the expired ones.

mod deadlines;

use std::sync::Arc;

use agent_runtime::clock;
use agent_store::query::Session;
use agent_store::{Changes, Store};
use parking_lot::Mutex;
use shared_time::Moment;
use tokio::sync::Notify;
use uuid::Uuid;

use self::deadlines::SessionDeadlines;
use crate::requests::Consistency;
use crate::requests::operations::Attempted;
use crate::requests::operations::session::RenewSession;
use crate::server::{Handler, Invocation, LocalServer};

/// A handle to the deadlines of the sessions. Clones share them.
#[derive(Clone, Default)]
pub struct SessionTimers(Arc<Inner>);

#[derive(Default)]
struct Inner {
    deadlines: Mutex<SessionDeadlines>,
    /// Notified when the next deadline has moved to an earlier time.
    is_earlier: Notify,
}

impl SessionTimers {
    /// Lets a server report its sessions to these timers, and renew them.
    pub fn install(&self, server: &LocalServer) {
        let timers = self.clone();
        server.observe(Arc::new(move |store, changes| timers.on_applied(store, changes)));
        server.set_handler::<RenewSession>(self.clone());
    }

    fn on_applied(&self, store: &Store, changes: &Changes) {
        if changes.notices.is_empty() && !changes.everything {
            return;
        }
        let mut deadlines = self.0.deadlines.lock();
        let mut is_earlier = deadlines.apply(clock::now(), &changes.notices);
        if changes.everything && deadlines.is_active() {
            deadlines.begin();
            deadlines.add_existing(clock::now(), store.sessions().iter().map(|session| &**session));
            is_earlier = true;
        }
        drop(deadlines);
        if is_earlier {
            self.0.is_earlier.notify_one();
        }
    }

    /// Starts the TTL again. False when the session is being ended.
    fn renew(&self, session: &Session) -> bool {
        self.0.deadlines.lock().renew(clock::now(), session)
    }

    /// Returns the number of sessions with a running timer, which is 0 unless this server leads.
    pub fn count(&self) -> usize {
        self.0.deadlines.lock().count()
    }

    /// Starts the timers of a leadership. They stop when the value is dropped.
    pub fn begin(&self) -> ActiveTimers {
        self.0.deadlines.lock().begin();
        ActiveTimers(self.clone())
    }
}

impl Handler<RenewSession> for SessionTimers {
    async fn handle(&self, RenewSession(id): &RenewSession, invocation: Invocation<'_>) -> Attempted<RenewSession> {
        // A deposed leader must not acknowledge a renewal: its successor counts the TTL from its own election, and may
        // have ended the session. The lease does not rule out a successor, so a quorum confirms the leadership.
        invocation.until_consistent(Consistency::Consistent).await?;
        Ok(invocation.server.store().session(*id).filter(|session| self.renew(session)))
    }
}

/// The timers of one leadership.
pub struct ActiveTimers(SessionTimers);

impl ActiveTimers {
    /// Adds the sessions that existed before the leadership.
    pub fn add_existing(&self, sessions: &[Arc<Session>]) {
        let sessions = sessions.iter().map(|session| &**session);
        self.0.0.deadlines.lock().add_existing(clock::now(), sessions);
    }

    /// Waits for sessions that were not renewed in time. From now on they cannot be renewed. The caller ends them, and
    /// calls [`Self::finish`] or [`Self::retry`].
    pub async fn expired(&self) -> Vec<Uuid> {
        let inner = &self.0.0;
        loop {
            let (expired, next) = {
                let mut deadlines = inner.deadlines.lock();
                (deadlines.take_expired(clock::now()), deadlines.next())
            };
            if !expired.is_empty() {
                return expired;
            }
            let deadline = async {
                match next {
                    Some(next) => tokio::time::sleep(next.since(clock::now())).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = deadline => {}
                () = inner.is_earlier.notified() => {}
            }
        }
    }

    /// Forgets the expired sessions that the caller has destroyed.
    pub fn finish(&self, ids: &[Uuid]) {
        self.0.0.deadlines.lock().finish(ids);
    }

    /// The sessions could not be ended: [`Self::expired`] returns them again after `at`.
    pub fn retry(&self, at: Moment, ids: &[Uuid]) {
        self.0.0.deadlines.lock().retry(at, ids);
    }
}

impl Drop for ActiveTimers {
    fn drop(&mut self) {
        self.0.0.deadlines.lock().end();
    }
}
