//! Ends the sessions that were not renewed within their TTL.

use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::session::{SessionGet, SessionList};
use agent_backend::server::session_timers::SessionTimers;
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_runtime::clock;
use agent_store::command::{Command, SessionCommand};
use agent_store::query::Session;
use tracing::{debug, info, warn};

/// The pause after a failed attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Destroys sessions as their TTLs expire. Runs while this server leads.
pub(super) async fn expire_sessions(backend: &Backend, timers: &SessionTimers) {
    // Start the timers before reading the sessions, so that a session created in between also gets a timer.
    let timers = timers.begin();
    loop {
        match backend.call(SessionList, ReadOptions::default()).await {
            Ok(reply) => {
                timers.add_existing(&reply.answer);
                break;
            }
            Err(error) => {
                debug!(target: "agent.server", %error, "failed to read the sessions, trying again");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
    loop {
        let ids = timers.expired().await;
        let sample = match ids.first() {
            Some(&id) => read(backend, SessionGet { id }).await,
            None => None,
        };
        let start = clock::now();
        let command = Command::Session(SessionCommand::Expire { ids: ids.clone() });
        match backend.write(command).await {
            Ok(_) => {
                timers.finish(&ids);
                let took = clock::now().since(start);
                metrics::histogram!("consul.session_ttl.invalidate").record(took.as_secs_f64() * 1_000.0);
                if let Some(Session { fields, .. }) = sample.as_deref() {
                    info!(target: "agent.server", name = %fields.name, node = %fields.node, ttl = %fields.ttl,
                        others = ids.len() - 1, "ended a session that was not renewed in time, and released its locks");
                }
                for session in ids {
                    debug!(target: "agent.server", %session, "Session TTL expired");
                }
            }
            Err(error) => {
                warn!(target: "agent.server", %error, sessions = ids.len(), "failed to end expired sessions, trying again");
                timers.retry(clock::now() + RETRY_INTERVAL, &ids);
            }
        }
    }
}

/// Reads this server's own state, which needs no answer from the other servers.
async fn read(backend: &Backend, call: SessionGet) -> Option<Arc<Session>> {
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    backend.call(call, options).await.ok()?.answer
}
