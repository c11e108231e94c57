//! Publishes the events of sessions and locks, from the commands that this server applies while it leads.

use std::sync::Arc;

use agent_raft::{OnApplied, Raft};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::notice::{EndCause, SessionNotice};
use agent_store::query::Session;
use shared_events::{Body, LockEvent, Role, SessionEnd, SessionEvent, SessionIdentity};
use shared_time::millis;
use tokio::sync::mpsc;

use super::Bus;

/// The most batches of notices that may wait. Further ones are dropped and counted.
const BATCHES_MAX: usize = 1_024;

/// Notices of applied commands, in order.
pub type SessionNotices = mpsc::Receiver<Vec<SessionNotice>>;

/// Wraps Raft's `on_applied` callback so that it also sends the notices of sessions and locks to the returned channel.
pub fn observe(on_applied: OnApplied) -> (OnApplied, SessionNotices) {
    let (sender, receiver) = mpsc::channel(BATCHES_MAX);
    let observed: OnApplied = Arc::new(move |store, changes| {
        on_applied(store, changes);
        if !changes.notices.is_empty() && sender.try_send(changes.notices.clone()).is_err() {
            metrics::counter!("quorate.events.session_notices_dropped").increment(changes.notices.len() as u64);
        }
    });
    (observed, receiver)
}

/// Publishes until the task group ends. Every server applies the same commands, so only the leader publishes them. A
/// client agent applies none.
pub fn start(bus: Bus, mut notices: SessionNotices, raft: Option<&Raft>, tasks: &Tasks) {
    let Some(state) = raft.map(Raft::state) else { return };
    let end = tasks.token();
    tasks.spawn("session events", async move {
        let run = async {
            while let Some(batch) = notices.recv().await {
                if state.borrow().role != Role::Leader {
                    continue;
                }
                for notice in batch {
                    let (node, body) = to_event(notice);
                    bus.publish_about(clock::wall(), node, body);
                }
            }
        };
        end.run_until_cancelled(run).await;
    });
}

/// Converts a notice to an event. Also returns the node of the notice's session.
fn to_event(notice: SessionNotice) -> (String, Body) {
    let identity = |session: &Session| SessionIdentity {
        session_id: session.fields.id.to_string(),
        session: session.fields.name.clone(),
    };
    match notice {
        SessionNotice::Created(session) => {
            let ttl = session.fields.ttl.clone();
            let lock_delay_ms = millis(session.fields.lock_delay);
            let event = SessionEvent::Created { session: identity(&session), ttl, lock_delay_ms };
            (session.fields.node.clone(), Body::Session(event))
        }
        SessionNotice::Ended { session, cause } => {
            let (cause, check) = match cause {
                EndCause::Destroyed => (SessionEnd::Destroyed, None),
                EndCause::Expired => (SessionEnd::Expired, None),
                EndCause::CheckCritical(id) => (SessionEnd::CheckCritical, Some(id)),
                EndCause::CheckDeregistered(id) => (SessionEnd::CheckDeregistered, Some(id)),
                EndCause::NodeDeregistered => (SessionEnd::NodeDeregistered, None),
            };
            let event = SessionEvent::Ended { session: identity(&session), cause, check };
            (session.fields.node.clone(), Body::Session(event))
        }
        SessionNotice::Locked { key, session } => {
            (session.fields.node.clone(), Body::Lock(LockEvent::Acquired { key, session: identity(&session) }))
        }
        SessionNotice::Unlocked { key, session, is_deleted: deleted } => {
            let event = LockEvent::Released { key, session: identity(&session), deleted };
            (session.fields.node.clone(), Body::Lock(event))
        }
        SessionNotice::Invalidated { key, session, is_deleted: deleted, delay } => {
            let event = LockEvent::Invalidated { key, session: identity(&session), deleted, delay_ms: millis(delay) };
            (session.fields.node.clone(), Body::Lock(event))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use agent_store::command::SessionFields;
    use uuid::Uuid;

    use super::*;

    #[track_caller]
    fn check(notice: SessionNotice, expected: &str) {
        let (node, body) = to_event(notice);
        assert_eq!((&*node, serde_json::to_string(&body).expect("JSON").as_str()), ("n", expected));
    }

    #[test]
    fn events_name_the_session_and_the_cause() {
        let fields = SessionFields {
            id: Uuid::from_u128(7),
            name: "s".to_owned(),
            node: "n".to_owned(),
            lock_delay: Duration::from_secs(15),
            ..SessionFields::default()
        };
        let session = Arc::new(Session { fields, ..Session::default() });
        let session = || Arc::clone(&session);
        let key = || "k".to_owned();
        let id = r#""SessionID":"00000000-0000-0000-0000-000000000007","Session":"s""#;
        let text = |kind: &str, rest: &str| format!(r#"{{"Kind":"{kind}",{}}}"#, rest.replace("ID", id));
        check(
            SessionNotice::Created(session()),
            &text("session", r#""Type":"created",ID,"TTL":"","LockDelayMs":15000"#),
        );
        let cause = EndCause::CheckCritical("serfHealth".to_owned());
        check(
            SessionNotice::Ended { session: session(), cause },
            &text("session", r#""Type":"ended",ID,"Cause":"check-critical","Check":"serfHealth""#),
        );
        check(
            SessionNotice::Locked { key: key(), session: session() },
            &text("lock", r#""Type":"acquired","Key":"k",ID"#),
        );
        let delay = Duration::from_secs(15);
        check(
            SessionNotice::Invalidated { key: key(), session: session(), is_deleted: false, delay },
            &text("lock", r#""Type":"invalidated","Key":"k",ID,"Deleted":false,"DelayMs":15000"#),
        );
    }
}
