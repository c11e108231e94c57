//! Polls the service catalog: all names, the instances of the selected service, and the instance counts of the other
//! services on screen.
//!
//! The counts are requested one after the other, so that a catalog of thousands of services does not load the agent.

use std::collections::BTreeMap;
use std::time::Duration;

use console_ui::messages::Source;
use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use tokio::time::timeout;

use super::agent_session::AgentSession;
use super::blocking_query::BlockingQuery;
use super::poll_timer::PollTimer;
use super::selection;

/// Pause between the requests for two counts.
const COUNT_PAUSE: Duration = Duration::from_millis(20);
/// Pause before counts that are still missing are requested again.
const RETRY: Duration = Duration::from_secs(5);

/// Watches all service names and their tags.
pub(crate) async fn names(session: &AgentSession) -> ConnectionError {
    session.catalog_wanted().await;
    let mut query = BlockingQuery::new(session, Source::Services);
    loop {
        let to_polled = |services: BTreeMap<String, Option<Vec<String>>>| {
            Polled::Services(services.into_iter().map(|(name, tags)| (name, tags.unwrap_or_default())).collect())
        };
        if let Err(reason) = query.poll(session, session.get("/v1/catalog/services"), to_polled).await {
            return reason;
        }
    }
}

/// Watches the instances of the selected service.
pub(crate) async fn selected_instances(session: &AgentSession) -> ConnectionError {
    let query = BlockingQuery::new(session, Source::Instances);
    let to_polled = |service: &String, entries| Polled::Instances { service: service.clone(), entries };
    selection::follow(session, query, |watch| watch.service.clone(), |service| session.get(&path(service)), to_polled)
        .await
}

fn path(service: &str) -> String {
    format!("/v1/health/service/{service}")
}

/// Requests the instances of each service whose count is missing on screen.
pub(crate) async fn instance_counts(session: &AgentSession) -> ConnectionError {
    let mut timer = PollTimer::new(session, Source::Instances, COUNT_PAUSE);
    let mut interest = session.interest();
    loop {
        let names = interest.borrow_and_update().counted.clone();
        for name in &names {
            let outcome = async {
                let request = session.get(&path(name)).query("stale", "");
                let _permit = session.shared_connection().await;
                let rows = session.fetch_rows(request).await?;
                Ok(session
                    .report_rows(rows.map(|entries| Polled::Instances { service: name.clone(), entries }))
                    .await?)
            };
            if let Err(reason) = timer.finish(session, outcome.await).await {
                return reason;
            }
        }
        let changed = interest.changed();
        let is_closed = if names.is_empty() {
            changed.await.is_err()
        } else {
            timeout(RETRY, changed).await.is_ok_and(|changed| changed.is_err())
        };
        if is_closed {
            return std::future::pending().await;
        }
    }
}
