//! Follows the changes of health that Quorate's servers keep, which have the true times and what a poll misses.

use console_ui::messages::connection::ConnectionError;
use console_ui::messages::polled::Polled;
use shared_api::changes::HealthChanges;
use shared_client::Error;
use shared_time::WallTime;

use super::agent_session::AgentSession;
use crate::base::settings::REQUEST_TIMEOUT;

#[derive(Debug, Default)]
pub(super) struct HealthCursor {
    /// The time of the newest change. It is requested again, since a later change may have the same time.
    from: Option<WallTime>,
    /// Whether the agent or its servers lack the list.
    pub(super) is_missing: bool,
}

impl HealthCursor {
    /// Reports the changes since the last call, or that they cannot be read. Any agent is asked, because one of Quorate
    /// cannot be told from Consul by a token without `agent:read`.
    pub(super) async fn report(&mut self, session: &AgentSession) -> Result<(), ConnectionError> {
        let list = if self.is_missing { None } else { self.read(session).await };
        session.report_polled(Polled::HealthChanges(list)).await
    }

    async fn read(&mut self, session: &AgentSession) -> Option<HealthChanges> {
        let mut request = session.get("/v1/changes/health").query("stale", "").within(REQUEST_TIMEOUT);
        if let Some(from) = self.from {
            request = request.query("from", from);
        }
        let response = async { request.send().await?.large_json::<HealthChanges>().await }.await;
        self.is_missing = matches!(response, Err(Error::Decode { .. } | Error::Status { code: 400..429 | 501, .. }));
        let mut list = response.ok()?;
        // An agent of 0.7.0 ignores the parameter.
        list.changes.retain(|change| Some(change.time) >= self.from);
        self.from = list.changes.last().map(|change| change.time).or(self.from);
        Some(list)
    }
}
