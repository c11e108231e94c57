//! Follows all health checks. Quorate's servers send only those of the nodes on which one has changed; of others, each
//! change costs the whole list.

use std::convert::Infallible;
use std::time::Duration;

use console_ui::messages::connection::{AgentKind, ConnectionError};
use console_ui::messages::polled::{CheckRow, Polled};
use console_ui::messages::{CatalogPurpose, Source};
use futures_util::FutureExt;
use shared_api::changes::ChecksByNode;
use tokio::time::Instant;

use super::agent_session::AgentSession;
use super::blocking_query::{BlockingQuery, decoder};
use super::health_changes::HealthCursor;

/// The shortest pause between two answers of changed checks, so that a screen is not redrawn for each of many changes.
const CHANGES_PAUSE: Duration = Duration::from_millis(400);
/// All checks are read again after this time. A secondary datacenter may not notice that the token's permissions have
/// changed.
const WHOLE_PERIOD: Duration = Duration::from_secs(60);

/// A recorder does without the servers' changes of health, whose amount it cannot limit.
pub(super) async fn follow(session: &AgentSession, kind: AgentKind) -> ConnectionError {
    let Err(reason) = follow_checks(session, kind).await;
    reason
}

async fn follow_checks(session: &AgentSession, kind: AgentKind) -> Result<Infallible, ConnectionError> {
    let is_recorded = session.catalog_wanted().await == CatalogPurpose::Recording;
    let mut changes = HealthCursor::default();
    // The changes come first, so that the model knows whether they explain what is new in the first checks.
    if !is_recorded {
        changes.report(session).await?;
    }
    let mut whole = BlockingQuery::new(session, Source::Checks);
    let mut by_node = BlockingQuery::new(session, Source::Checks).with_pause(CHANGES_PAUSE).with_fallback();
    let mut whole_at = Instant::now();
    let mut is_first = true;
    loop {
        let (query, path, decode) = if is_recorded {
            (&mut whole, "/v1/health/state/any", decoder(Polled::Checks))
        } else if changes.is_missing || !by_node.is_offered {
            (&mut whole, "/v1/health/state/any", decoder::<Vec<CheckRow>>(Polled::check_rows))
        } else {
            if whole_at.elapsed() >= WHOLE_PERIOD {
                by_node.reset();
                whole_at = Instant::now();
            }
            (&mut by_node, "/v1/changes/checks-by-node", decoder(to_polled))
        };
        let report_past = async {
            if is_first && kind == AgentKind::Quorate {
                report_ages(session).await?;
            }
            if !is_recorded && (is_first || !changes.is_missing) {
                changes.report(session).await?;
            }
            is_first = false;
            Ok(())
        };
        query.poll_then(session, session.get(path), decode, report_past.boxed()).await?;
    }
}

fn to_polled(ChecksByNode { nodes, checks }: ChecksByNode<CheckRow>) -> Polled {
    let rows = checks.into_iter().map(|row| row.0).collect();
    match nodes {
        Some(nodes) => Polled::ChecksOfNodes { nodes, rows },
        None => Polled::CheckRows(rows),
    }
}

/// Reads how long each check has had its status. A failure is ignored, because HashiCorp's servers do not report these
/// ages. The screens then show lower bounds.
async fn report_ages(session: &AgentSession) -> Result<(), ConnectionError> {
    match session.fetch(session.get("/v1/changes/checks").query("stale", "")).await {
        Ok(ages) => session.report_polled(Polled::CheckAges(ages)).await,
        Err(_) => Ok(()),
    }
}
