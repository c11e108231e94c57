//! Polls the key-value store: the names in the folder on screen, the value of the selected key, and who holds its lock.

use std::time::Duration;

use console_ui::messages::Source;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::{Polled, SessionEntry};
use shared_api::kv::KvPair;

use super::agent_session::AgentSession;
use super::blocking_query::BlockingQuery;
use super::poll_timer::PollTimer;
use super::selection;

pub(crate) async fn names(session: &AgentSession) -> ConnectionError {
    selection::follow(
        session,
        BlockingQuery::of_optional(session, Source::Keys),
        |watch| watch.keys.as_ref().map(|keys| (keys.folder.clone(), keys.is_deep)),
        |(folder, is_deep)| {
            session.get(&path(folder)).query("keys", "").query_some("separator", (!is_deep).then_some("/"))
        },
        |(folder, _), names| Polled::Keys { folder: folder.clone(), names },
    )
    .await
}

pub(crate) async fn value(session: &AgentSession) -> ConnectionError {
    selection::follow(
        session,
        BlockingQuery::of_optional(session, Source::KeyValue),
        |watch| watch.keys.as_ref().and_then(|keys| keys.key.clone()),
        |key| session.get(&path(key)),
        |key, pairs: Vec<KvPair>| Polled::KeyValue { key: key.clone(), pair: pairs.into_iter().next() },
    )
    .await
}

/// Requests the session that holds the lock of the selected key. One response is enough: a session never changes, and
/// its end shows as a change of the key.
pub(crate) async fn holder(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Session, Duration::ZERO);
    let mut interest = session.interest();
    loop {
        let wanted = interest.borrow_and_update().keys.as_ref().and_then(|keys| keys.session.clone());
        if let Some(id) = wanted {
            let outcome = async {
                let request = session.get(&format!("/v1/session/info/{id}")).query("stale", "");
                let entries: Option<Vec<SessionEntry>> = session.fetch_shared(request).await?;
                let entry = entries.unwrap_or_default().into_iter().next();
                Ok(session.report_polled(Polled::Session { id, entry }).await?)
            };
            let outcome = outcome.await;
            let has_failed = outcome.is_err();
            if let Err(reason) = timer.finish(session, outcome).await {
                return reason;
            }
            if has_failed {
                continue;
            }
        }
        if interest.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

fn path(name: &str) -> String {
    format!("/v1/kv/{name}")
}
